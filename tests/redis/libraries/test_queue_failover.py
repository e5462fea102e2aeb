"""Every accepted job runs, unless the library has removed it from the server when its connection breaks. Redis behaves the same."""

import contextlib
import re
import time
from typing import NamedTuple

import httpx
import pytest
from harness.programs import wait_for
from harness.redis_group import RedisGroup
from harness.redis_server import redis_server
from harness.sizes import scaled

from .application import DURABLE, Application, Job, numbered, once_each
from .reply_cutter import cutting_reply

#: BullMQ requeues the job of a lost reply when its lock has expired, by default after 30 to 60 s. Each kill may stall the same job.
SHORT_LOCKS = {"lockDuration": 10_000, "stalledInterval": 2000, "maxStalledCount": 5}


class Workers(NamedTuple):
    processes: int
    concurrency: int
    #: The number of jobs that one process can be removing from the server at a time, without a copy there.
    jobs_at_risk: int


WORKERS = {
    "bullmq": Workers(3, 32, jobs_at_risk=0),
    "celery": Workers(6, 1, jobs_at_risk=1),
    # A job takes several writes in turn, so only many workers fill a commit.
    "rq": Workers(12, 1, jobs_at_risk=0),
    # One for each thread, and one for the scheduler.
    "sidekiq8": Workers(3, 4, jobs_at_risk=5),
}


class Kvnodes:
    """Workers use all members, so a kill breaks some connections, and fails the forwarded commands of others."""

    def __init__(self, stack, directory):
        self.group = stack.enter_context(RedisGroup(directory))
        tenant = self.group.new_tenant()
        self.routes = [tenant.through(member) for member in self.group.members]
        self.first_term = self.term()

    def term(self):
        metrics = self.group.http.get(f"http://127.0.0.1:{self.group.leader().metrics}/metrics").text
        return int(re.search(r"^kvfleet_raft_term (\d+)", metrics, re.MULTILINE)[1])

    def kill_and_restart(self):
        """Does not wait for the member, because the workers could drain a small backlog in that time."""
        leader = wait_for("a leader", self.group.leader, retry_on=httpx.TransportError)
        leader.kill()
        self.group.start(leader)

    def wait_until_serving(self):
        self.group.wait_until_serving()

    @property
    def outages(self):
        """Includes the elections that an overloaded machine causes."""
        return self.term() - self.first_term


class DurableRedis:
    def __init__(self, stack, directory):
        self.directory, self.outages = directory, 0
        self.process = stack.enter_context(contextlib.ExitStack())
        self.routes = [self.process.enter_context(redis_server(directory, *DURABLE))]

    def kill_and_restart(self):
        self.process.close()
        self.outages += 1
        self.process.enter_context(redis_server(self.directory, *DURABLE, port=self.routes[0].address[1]))

    def wait_until_serving(self):
        assert self.routes[0].client().ping()


@pytest.mark.parametrize("library", WORKERS)
@pytest.mark.parametrize("backend", [DurableRedis, Kvnodes], ids=["reference", "kvnode"])
def test_backlog_drains_across_two_kills(backend, library, tmp_path, capsys):
    # The scheduled jobs become due over `last_delay` seconds.
    waiting, last_delay = scaled(quick=1000, full=5000), scaled(quick=5, full=10)
    scheduled = [Job(f"scheduled-{number}", 1 + 10 * number * last_delay // waiting) for number in range(waiting // 10)]
    jobs, workers = scheduled + numbered("waiting", waiting), WORKERS[library]
    with contextlib.ExitStack() as stack:
        servers = backend(stack, tmp_path)
        settings = {"concurrency": workers.concurrency, "worker_options": SHORT_LOCKS, "rare_heartbeats": True}
        app = stack.enter_context(Application(library, servers.routes[0], tmp_path, **settings))
        started_at = time.monotonic()
        app.enqueue(jobs, batch_size=250)
        enqueued_at = time.monotonic()

        app.start_workers(*(servers.routes * workers.processes)[: workers.processes])
        kills = []
        for _ in range(2):
            app.wait_for_jobs(len(app.attempts()) + waiting // 10)
            kills.append(len(app.attempts()))
            servers.kill_and_restart()
        servers.wait_until_serving()
        dropped = app.drain(jobs, due_at=enqueued_at + last_delay)

        with capsys.disabled():
            print(
                f"\n{library} on {backend.__name__}: {len(jobs)} jobs added in {enqueued_at - started_at:.0f} s "
                f"and drained in {time.monotonic() - enqueued_at:.0f} s; kills after {kills} jobs, {servers.outages} outages, "
                f"{app.restarts} restarts of workers, {len(app.attempts() - once_each(jobs))} jobs repeated, {len(dropped)} dropped"
            )
        assert kills[-1] < waiting
        assert len(dropped) <= servers.outages * workers.processes * workers.jobs_at_risk, dropped


@pytest.mark.parametrize(
    ("library", "delay", "settings", "dropped"),
    [
        pytest.param("bullmq", 0, {"worker_options": SHORT_LOCKS}, [], id="bullmq-requeues-a-stalled-job"),
        pytest.param("celery", 0, {}, ["victim"], id="celery-drops-the-task-of-a-BRPOP"),
        pytest.param("rq", 0, {}, [], id="rq-with-one-queue-keeps-the-job-of-a-BLMOVE"),
        pytest.param("rq", 0, {"other_queues": ["low"]}, ["victim"], id="rq-with-two-queues-drops-the-job-of-a-BLPOP"),
        pytest.param("sidekiq8", 0, {}, ["victim"], id="sidekiq8-drops-the-job-of-a-BRPOP"),
        pytest.param("sidekiq8", 1, {}, ["victim"], id="sidekiq8-drops-the-job-that-its-scheduler-takes"),
    ],
)
@pytest.mark.parametrize("server", ["reference", "follower"], indirect=True)
def test_lost_reply(server, library, delay, settings, dropped, tmp_path):
    jobs = [Job("before"), Job("victim", delay), Job("after")]
    with cutting_reply(server, b"victim") as proxy, Application(library, server, tmp_path, **settings) as app:
        app.enqueue(jobs)
        app.start_workers(proxy)
        assert app.drain(jobs) == dropped
