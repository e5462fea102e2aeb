"""Returns a shard of one member to an earlier state, as old volumes or a rebuild from a lagging follower do."""

import contextlib
import os
import shutil
import signal
import subprocess


def save(shard):
    """Copies the volume as a crash would leave it. Returns a function that restarts the shard from that copy."""
    (member,) = shard.members
    volume, saved = shard.directory / member.name, shard.directory / "saved"
    member.process.send_signal(signal.SIGSTOP)
    os.waitpid(member.process.pid, os.WUNTRACED)
    subprocess.run(["cp", "-a", "--sparse=always", volume, saved], check=True)
    member.process.send_signal(signal.SIGCONT)

    def roll_back():
        member.kill()
        shutil.rmtree(volume)
        saved.rename(volume)
        shard.resume(member)

    return roll_back


@contextlib.contextmanager
def rolled_back(shard):
    """At the end of the block, the shard returns to its volume from the start."""
    roll_back = save(shard)
    yield
    roll_back()
