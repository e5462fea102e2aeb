"""Kills and stalls programs, and takes the repository away."""

import contextlib
import signal
import threading
import time

from backups.bucket import DROP, error
from model.lives.deployment import leader_of
from model.lives.plan import LATE_BACKUP, LOST_REPOSITORY

#: The longest fault outlasts an election timeout and a backup interval.
DURATIONS = [0.1, 0.5, 2.5]
#: A late backup resumes this long after the start of the next step.
LATE_SECONDS = 4
UNAVAILABLE, NO_BUCKET = error(503, "ServiceUnavailable"), error(404, "NoSuchBucket")


class Faults:
    def __init__(self, deployment, counts):
        self.deployment, self.counts = deployment, counts
        self.due = self.rng = self.late_agent = None

    def begin_step(self, fault, rng):
        self.due, self.rng = fault, rng
        if self.late_agent:
            threading.Timer(LATE_SECONDS, self.late_agent.send_signal, [signal.SIGCONT]).start()
            self.late_agent = None
        if self.take(LATE_BACKUP):
            self.late_agent = self.deployment.running_agent
            self.late_agent.send_signal(signal.SIGSTOP)

    def take(self, fault):
        """Returns whether this is the step's fault, and counts it."""
        if self.due != fault:
            return False
        self.due = None
        self.counts[f"fault: {fault}"] += 1
        return True

    def lost_repository(self):
        return self.absent_repository() if self.take(LOST_REPOSITORY) else contextlib.nullcontext()

    def inject(self, command=None):
        """Applies the step's fault once, and returns after its repair. The caller repeats a killed command."""
        if not self.due:
            return
        if command:
            self.wait_for_progress(command)
        if fault := self.prepare(*self.due.split(), command):
            self.take(self.due)
            with fault:
                time.sleep(self.rng.choice(DURATIONS))

    def wait_for_progress(self, command):
        """A command may take only milliseconds, so its log sets the moment of the fault. The mover logs each of its steps."""
        lines, deadline = self.rng.randint(1, 7 if command.process.args[1] == "move" else 1), time.monotonic() + 2
        while command.process.poll() is None and command.log.read_text().count("\n") < lines and time.monotonic() < deadline:
            time.sleep(0.002)
        is_promotion = "--standby=promote" in command.process.args
        time.sleep(self.rng.random() ** 2 * (4 if is_promotion else 0.05))

    def prepare(self, action, victim, command):
        """Returns the fault as a context manager, or None if its victim does not run."""
        deployment = self.deployment
        if victim == "repository":
            return self.absent_repository()
        if victim in ("primary", "standby"):
            shard = self.rng.choice(getattr(deployment, victim).shards)
            if not shard.members[0].process:
                return None
            members = self.rng.choice([[leader_of(shard)]] * 2 + [[self.rng.choice(shard.members)], shard.members])
            return self.killed_members(shard, members) if action == "kill" else stalled(*(member.process for member in members))
        follower = deployment.running_follower
        process, stop, start = {
            "agent": (deployment.running_agent, deployment.stop_agent, deployment.restart_agent),
            "follower": (follower and follower.process, deployment.stop_follower, deployment.restart_follower),
            "command": (command and command.process, command and command.kill, lambda: None),
        }[victim]
        if not process or process.poll() is not None:
            return None
        return between(stop, start) if action == "kill" else stalled(process)

    @contextlib.contextmanager
    def killed_members(self, shard, members):
        for member in members:
            self.deployment.stop_member(member)
        yield
        shard.resume(*members)

    @contextlib.contextmanager
    def absent_repository(self, responses=(DROP, UNAVAILABLE, NO_BUCKET)):
        response = self.rng.choice(responses)
        self.deployment.bucket.rule = lambda _: response
        yield
        self.deployment.bucket.rule = lambda _: None


@contextlib.contextmanager
def between(stop, start):
    stop()
    yield
    start()


@contextlib.contextmanager
def stalled(*processes):
    for process in processes:
        process.send_signal(signal.SIGSTOP)
    yield
    for process in processes:
        process.send_signal(signal.SIGCONT)
