"""A group with Redis ports whose leader can be replaced in several ways, without root."""

import contextlib
import os
import shutil
import signal
from collections.abc import Iterator
from pathlib import Path

from harness import preload
from harness.group import Kvnode
from harness.programs import wait_for
from harness.redis_group import RedisGroup


class FaultyGroup(RedisGroup):
    """Each fault is a context manager that gets the leader and yields its successor. The fault ends with the block."""

    def start(self, member: Kvnode, command: list[str] | None = None) -> None:
        variables = {"LD_PRELOAD": f"{self.resolver} {preload.library('cut_ports')}", "KVFLEET_CUT_PORTS": str(self.cut_ports(member))}
        member.start(command or self.command(member), env=os.environ | variables)

    def cut_ports(self, member: Kvnode) -> Path:
        return Path(self.directory, f"{member.name}.cut")

    def successor(self, old: Kvnode) -> Kvnode | None:
        return next((member for member in self.members if member is not old and self.is_leader(member)), None)

    @contextlib.contextmanager
    def transferred(self, leader: Kvnode) -> Iterator[Kvnode]:
        def transfer() -> Kvnode | None:
            self.admin("POST", "leadership/transfer", member=leader)
            return self.successor(leader)

        yield wait_for("a leadership transfer", transfer)

    @contextlib.contextmanager
    def killed(self, leader: Kvnode) -> Iterator[Kvnode]:
        leader.kill()
        try:
            yield wait_for("an election", lambda: self.successor(leader))
        finally:
            self.start(leader)

    @contextlib.contextmanager
    def paused(self, leader: Kvnode) -> Iterator[Kvnode]:
        assert leader.process
        leader.process.send_signal(signal.SIGSTOP)
        try:
            yield wait_for("an election", lambda: self.successor(leader))
        finally:
            leader.process.send_signal(signal.SIGCONT)

    @contextlib.contextmanager
    def cut_off(self, leader: Kvnode) -> Iterator[Kvnode]:
        """Breaks only the leader's peer connections, so that clients still reach it, also through a follower."""
        directory = self.cut_ports(leader)
        directory.mkdir()
        try:
            for member in self.members:
                (directory / str(member.peer)).touch()
            yield wait_for("an election", lambda: self.successor(leader))
        finally:
            shutil.rmtree(directory)
