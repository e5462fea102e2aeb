"""Stops `kvbackup move` at a step, and reads a tenant's records for an exact comparison."""

import contextlib
import ctypes
import fcntl
import json
import os
import re
import select
from pathlib import Path

from harness.programs import TIMEOUT, wait_for

STEPS = ["begin", "stage", "copy", "freeze", "seal", "leave", "commit"]


class SteppedMover:
    """The mover's log is a pipe with room for one line. While that line is unread, the mover blocks after its next step."""

    def __init__(self, shards, name, process, log):
        self.shards, self.name, self.process, self.log, self.id = shards, name, process, log, None

    def peek(self):
        assert select.select([self.log], [], [], TIMEOUT)[0], "the mover has logged nothing"
        reader, writer = os.pipe()
        ctypes.CDLL(None).tee(self.log, writer, 4096, 0)
        os.close(writer)
        with open(reader) as copy:
            return copy.read()

    def is_blocked(self):
        """Whether a thread waits in a system call whose first argument is the descriptor of the log."""
        for thread in Path(f"/proc/{self.process.pid}/task").iterdir():
            # The thread may have ended.
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                if (thread / "syscall").read_text().split()[1:2] == ["0x2"]:
                    return True
        return False

    def run_until(self, step):
        while f"step={STEPS[STEPS.index(step) - 1]}" not in (line := self.peek()):
            assert line and not line.startswith("error"), self.finish(code=None)
            os.read(self.log, 4096)
        self.id, source, target = re.search(r"id=(\S+) from=(\d+) to=(\d+)", line).groups()

        def is_done():
            old, new = (self.shards[int(shard)].step(self.id, self.name, "read").json() for shard in (source, target))
            return {
                "stage": new["arrival"],
                # The increments and the comparison that follow the load leave no trace.
                "copy": self.is_blocked(),
                "freeze": old["departure"]["freeze"],
                "seal": new["arrival"] and new["arrival"]["sealed"],
                "leave": old["departure"]["left"],
                "commit": new["committed"],
            }[step]

        wait_for(f"the step {step}", is_done)

    def finish(self, code=0):
        """Returns the rest of the log."""
        log = ""
        while self.peek():
            log += os.read(self.log, 4096).decode()
        assert code in (None, self.process.wait(TIMEOUT)), log
        return log


@contextlib.contextmanager
def stopped_after(step, shards, name, to=1):
    """Starts a move. The end of the block kills the mover."""
    reader, writer = os.pipe2(os.O_DIRECT | os.O_CLOEXEC)
    fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, 1)
    with open(reader), shards.mover(name, f"--to={to}", "--linger=0s", "--freeze=1m", stderr=writer) as process:
        os.close(writer)
        mover = SteppedMover(shards, name, process, reader)
        mover.run_until(step)
        yield mover


def record_lines(export):
    """Returns the bytes of each record, with its revisions and times, except for the remaining TTL."""
    *lines, end = export.removesuffix(b"\n").split(b"\n")
    assert json.loads(end).get("count") == len(lines), end
    return [re.sub(rb'"ttl_seconds":[\d.]+', b"", line) for line in lines]


def stored(tenant):
    return record_lines(tenant.call("GET", "export").content)
