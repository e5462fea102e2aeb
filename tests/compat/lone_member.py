"""Runs the kvnode of any release as a one-member group, to record its data or to open what was recorded."""

import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import yaml
from compat.release_group import ReleaseGroup
from harness.group import Kvnode


class Member(ReleaseGroup):
    """`tenants` is the text of a tenants file."""

    def __init__(self, kvnode: Path, home: Path, tenants: str, *certs_flags: str) -> None:
        super().__init__(home, yaml.safe_load(tenants)["tenants"], flags=[f"--data-dir={home}/data"], grant=None, program=[kvnode])
        self.write_files(*certs_flags)

    @contextmanager
    def started(self, without: Sequence[str] = ()) -> Iterator[Kvnode]:
        """Starts the member without these settings, and kills it at the end of the block."""
        (node,) = self.members
        node.start(self.command(node, without))
        try:
            node.wait_for("readiness", lambda: self.serves(node))
            if "tenants" not in without:
                self.wait_until_serving()
            if "bootstrap" not in without:
                node.wait_for("the highest feature level", self.has_highest_level)
            yield node
        finally:
            node.kill()

    def kvbackup(self, command: str, *flags: str) -> None:
        """Runs the kvbackup that is beside kvnode."""
        program = self.program[0].with_name("kvbackup")
        subprocess.run([program, command, *self.backup_flags(command), "--shards=1", *flags], cwd=self.directory, check=True)
