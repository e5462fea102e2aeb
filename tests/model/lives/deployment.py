"""The processes of a life: both clusters, the bucket, the agent and the standby's follower."""

import contextlib
import signal
import socket
import subprocess

import httpx
from backups.standby.follower import Follower
from backups.standby.regions import Regions
from harness.programs import built, wait_for
from harness.shards import Shards, checked
from model.thresholds import PAGE_ABOVE

FLAGS = [f"--redis-page-above={PAGE_ABOVE}", "--memory-limit=512Mi"]


class Mover:
    """A process of `kvbackup move`, which has no report."""

    kill, log_tail = Follower.kill, Follower.log_tail

    def __init__(self, command, log):
        with log.open("w") as file:
            self.log, self.process = log, subprocess.Popen(command, env={}, stdout=file, stderr=file)


class Deployment(Regions):
    def __init__(self, directory, size, previous):
        """`previous` is the directory of the previous release's programs. They run for as long as it is set."""
        super().__init__(directory)
        self.size, self.previous, self.bucket = size, previous, self.use_bucket()
        self.running_agent = self.running_follower = None

    def program(self, name):
        return self.previous / name if self.previous else built(name)

    def command(self, *arguments, **options):
        return [self.program("kvbackup"), *super().command(*arguments, **options)[1:]]

    def new_cluster(self, count):
        directory = self.directory / f"cluster-{next(self.numbers)}"
        return self.enter_context(Shards(directory, count, self.size, FLAGS, [self.program("kvnode")]))

    def shards(self):
        """Returns those of the standby first, which is the order of an upgrade."""
        return [shard for cluster in (self.standby, self.primary) if cluster for shard in cluster.shards]

    def start_restore(self, cluster, source, flags, variables=None):
        # The last argument names the current primary as the source.
        command = self.command("restore", f"--temp-dir={self.directory}", *flags, cluster=cluster)[:-1]
        log = self.directory / f"restore-{next(self.numbers)}.log"
        started = Follower([*command, f"--cluster-id={source}"], self.variables | (variables or {}), log, self.http)
        self.callback(started.kill)
        return started

    def start_move(self, name, to):
        flags = [f"--to={to}", "--linger=0s", "--freeze=10s", *self.primary.backup_flags()]
        started = Mover([self.program("kvbackup"), "move", name, *flags], self.directory / f"move-{next(self.numbers)}.log")
        self.callback(started.kill)
        return started

    def stop_agent(self):
        if self.running_agent:
            assert self.running_agent.poll() is None, "the agent has exited; see agent.log"
            self.running_agent.kill()
            self.running_agent.wait()
        self.running_agent = None

    def restart_agent(self):
        self.stop_agent()
        self.running_agent = self.agent()

    def stop_follower(self):
        if self.running_follower:
            assert self.running_follower.process.poll() is None, f"the follower has exited\n{self.running_follower.log_tail()}"
            self.running_follower.kill()
        self.running_follower = None

    def restart_follower(self):
        self.stop_follower()
        self.running_follower = self.follower()

    def stop_member(self, member, number=signal.SIGKILL):
        """Keeps its ports bound, so that the kernel does not give them to a concurrent life."""
        assert_running(member)
        member.kill(number)
        for port in (member.health, member.metrics, member.admin, member.peer):
            reservation = self.enter_context(socket.socket())
            reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            # If the port is taken already, the member reports that at its start.
            with contextlib.suppress(OSError):
                reservation.bind(("", port))

    def wait_for_newest_level(self, shard):
        def has_level(member):
            report = checked(shard.call("GET", "members", member=member))
            return report["level"] == report["supportedLevels"]["highest"]

        wait_for("the feature level", lambda: all(map(has_level, shard.members)))

    def scrub(self):
        """Returns the number of scrubbed members."""
        count = 0
        for shard in self.shards():
            for member in shard.members:
                assert_running(member)
                response = shard.call("POST", "scrub", member=member)
                count += 1
                assert (checked(response)["clean"], response.json()["correctedAtMs"]) == (True, 0), f"failed scrub: {member.log_tail()}"
                assert "hold different data" not in member.log.read_text(), member.log_tail()
        return count


def assert_running(member):
    assert member.process.poll() is None, f"member {member.name} has exited with {member.process.returncode}\n{member.log_tail()}"


def leader_of(shard):
    return shard.members[0] if len(shard.members) == 1 else wait_for("a leader", shard.leader, retry_on=httpx.TransportError)
