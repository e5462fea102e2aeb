"""One order explains every reply and message across a leader change, also those of a leader that does not know that it was deposed."""

import contextlib
import os
import signal
import time

import pytest
from harness.group import STABLE_LEADER
from harness.leader_faults import FaultyGroup
from harness.programs import wait_for
from harness.redis_group import RedisGroup
from harness.redis_server import redis_server
from harness.redis_wire import Wire
from harness.sizes import seeds

from .client import PAGE_ABOVE
from .episode import checked_episode
from .workloads import MIXES, Program, prepare

FAULTS = [FaultyGroup.cut_off, FaultyGroup.paused, FaultyGroup.transferred, FaultyGroup.killed]
#: In seconds. It usually ends after the election.
POP_TIMEOUT = 0.8


def fault_of(seed):
    return FAULTS[seed % len(FAULTS)]


@pytest.fixture(scope="module")
def group(tmp_path_factory):
    with FaultyGroup(tmp_path_factory.mktemp("leaders"), flags=["--election-timeout=450ms", f"--redis-page-above={PAGE_ABOVE}"]) as started:
        yield started


@pytest.fixture(scope="module")
def tenant(group):
    return group.new_tenant()


class Probes:
    """Connections that stay on the old leader, and ask it about what the new leader has changed.

    Each has one request, because a request that needs a quorum would delay the others. They have their own keys and channel.
    """

    def __init__(self, episode):
        self.episode = episode
        self.key, self.queue, self.channel = (f"probe{episode.prefix}{name}" for name in ("key", "queue", "channel"))
        subscriber, self.waiter = self.connect(), self.connect()
        subscriber.call(f"SUBSCRIBE {self.channel}")
        requests = [f"GET {self.key}", f"EVAL GET {self.key}", f"BLPOP {self.queue} 0.01", f"PUBLISH {self.channel} old", "TIME"]
        self.requests = {self.connect(): request for request in episode.rng.sample(requests, 3)}
        self.requests[self.connect()] = episode.rng.choice([f"MGET {self.key}", f"LLEN {self.queue}", f"TYPE {self.key}"])
        self.requests[subscriber] = episode.rng.choice(["PING", f"SUBSCRIBE {self.channel}2", f"UNSUBSCRIBE {self.channel}"])
        self.late_subscriber = self.connect()
        self.requests[self.late_subscriber] = f"SUBSCRIBE {self.channel}"

    def connect(self):
        return self.episode.connect(self.episode.rng.choice(["leader"] * 3 + ["follower"]))

    def start_waiting(self):
        self.waiter.send(f"BLPOP {self.queue} {POP_TIMEOUT}")

    def ask_old_leader(self):
        writer, subscriber = self.episode.connect(), self.episode.connect()
        subscriber.call(f"SUBSCRIBE {self.channel}")
        writer.call(f"RPUSH {self.queue} a b c", f"SET {self.key} new", f"PUBLISH {self.channel} new", "TIME")
        for client, request in self.requests.items():
            client.send(request)
        self.late_subscriber.is_idle(within=0.02)
        writer.call(f"PUBLISH {self.channel} newer", "TIME")
        self.late_subscriber.send("PING")


def run_across(episode, change):
    """`change` is a context manager that replaces the leader, and yields the routes of new connections."""
    mix = episode.rng.choice(list(MIXES.values()))
    prepare(mix, episode)
    probes = Probes(episode)
    # Few and short pipelines, because each command with an unknown outcome multiplies the orders.
    for program in [Program(episode, mix) for _ in range(3)]:
        episode.start(program.run, pipelines=8, max_length=2)
    probes.start_waiting()
    pop_deadline = time.monotonic() + POP_TIMEOUT
    time.sleep(episode.rng.uniform(0, 0.06))
    with change as episode.routes:
        probes.ask_old_leader()
        programs = [Program(episode, mix) for _ in range(3)]
        episode.join([episode.start(one.run, pipelines=3, max_length=2) for one in programs], [one.client for one in programs])
        probes.waiter.is_idle(within=pop_deadline + 0.1 - time.monotonic())
    episode.finish()


@pytest.mark.parametrize("seed", seeds(quick=2, full=24), ids=lambda seed: f"{seed}-{fault_of(seed).__name__}")
def test_one_order_explains_a_leader_change(group, tenant, seed, tmp_path):
    group.wait_until_serving()
    old = group.leader()
    others = [member for member in group.members if member is not old]

    @contextlib.contextmanager
    def change():
        with fault_of(seed)(group, old) as new:
            yield {"new leader" if member is new else "new follower": tenant.through(member) for member in others}

    with checked_episode(seed, {"leader": tenant.through(old), "follower": tenant.through(others[0])}, tmp_path) as episode:
        run_across(episode, change())


def test_timeout_of_a_pop_needs_a_majority(tmp_path):
    """Another leader may have received a push."""
    with RedisGroup(tmp_path, flags=[STABLE_LEADER]) as group, contextlib.ExitStack() as stack:
        tenant, followers = group.new_tenant().through(group.leader()), group.followers()
        client, pops = tenant.client(), {2**number: Wire(tenant) for number in range(6)}
        started = time.monotonic()
        for timeout, wire in pops.items():
            wire.send(f"BLPOP queue {timeout}")

        def pending():
            """On a slow machine, the shortest pops end before the followers stop."""
            return [wire for timeout, wire in pops.items() if started + timeout > time.monotonic()]

        wait_for("the blocked pops", lambda: client.info("clients")["blocked_clients"] >= len(pending()))
        for follower in followers:
            stack.callback(follower.process.send_signal, signal.SIGCONT)
            follower.process.send_signal(signal.SIGSTOP)
            os.waitpid(follower.process.pid, os.WUNTRACED)
        assert pending()[0].read()[:1] in ("-", ""), "expected an error or a closed connection"


@pytest.mark.interop
def test_one_order_explains_connections_that_redis_closes(tmp_path):
    with redis_server(tmp_path) as server:

        @contextlib.contextmanager
        def change():
            Wire(server, login=False).pipeline("CLIENT KILL TYPE normal", "CLIENT KILL TYPE pubsub")
            yield {"Redis": server}

        for seed in seeds(quick=2, full=24):
            with checked_episode(seed, {"leader": server, "follower": server}, tmp_path) as episode:
                run_across(episode, change())
