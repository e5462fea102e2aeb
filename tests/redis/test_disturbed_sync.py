"""A sync that exits with 0 leaves equal data, whatever happens to the servers meanwhile. KVFLEET_SEED repeats a run."""

import contextlib
import itertools
import os
import random
import signal
import time

import pytest
from harness.programs import TIMEOUT, wait_for
from harness.redis_migration import Migration, connect, contents, send
from harness.redis_server import redis_server
from harness.shards import Shards
from harness.sizes import seeds
from moves import volumes
from moves.site import Site

pytestmark = pytest.mark.interop

PROGRAMS = ["redis-7.0", "redis-6.2", "redis-8", "valkey-server", "kvrocks"]
WRITES = ["SET s{0} {1}", "SET t{0} {1} EX 9000", "LPUSH l{0} {1}", "HSET h{0} f {1}", "SADD m{0} {1}", "ZADD z{0} {1} m", "XADD x{0} * f {1}"]
OF_SOURCE = ["fail_over", "restart_source", "flush", "fail_over_and_back", "reload", "reconfigure"]
OF_TARGET = ["restart_target", "roll_back_target", "restore_target", "move_target"]
#: In seconds after `done`. The sync cannot end earlier.
QUIET_PERIOD = 1


class Scenario:
    """The saved states of both servers have the same keys as the later ones, with older values."""

    def __init__(self, stack, directory, program):
        self.stack, self.directory, self.program, self.numbers = stack, directory, program, itertools.count()
        self.is_kvrocks = program == "kvrocks"
        self.databases = [0] if self.is_kvrocks else [0, 3]
        self.site = Site(stack.enter_context(Shards(directory / "shards")))
        self.running = stack.enter_context(contextlib.ExitStack())
        self.source = self.primary = self.running.enter_context(self.server("source"))
        for server in (self.source, self.site.acme):
            self.write(server)
        if not self.is_kvrocks:
            self.send("SAVE")
        self.site.back_up()
        self.roll_back_target = volumes.save(self.site.shards[1])
        self.write(self.source)

    def server(self, name, port=None):
        flags = ["--requirepass", "any", "--masterauth", "any"]
        flags += [] if self.is_kvrocks else ["--notify-keyspace-events", "EA", "--repl-diskless-sync", "no"]
        flags += [] if self.program in ("kvrocks", "redis-6.2") else ["--enable-debug-command", "yes"]
        (self.directory / name).mkdir(exist_ok=True)
        return redis_server(self.directory / name, *flags, port=port, program=self.program)

    def send(self, *commands):
        return send(connect(self.source), *commands)

    def write(self, server):
        for database in self.databases:
            send(connect(server, database), *(write.format(key, next(self.numbers)) for write in WRITES for key in range(20)))

    def fail_over(self):
        self.primary = self.stack.enter_context(self.server(f"primary-{next(self.numbers)}"))
        self.write(self.primary)
        self.send(("SLAVEOF", *self.primary.address))

    def fail_over_and_back(self):
        self.fail_over()
        wait_for("the full resynchronization", lambda: b"master_link_status:up" in self.send("INFO replication")[0])
        self.send("SLAVEOF NO ONE")
        self.primary = self.source

    def restart_source(self):
        self.running.close()
        self.running.enter_context(self.server("source", self.source.address[1]))

    def reload(self):
        self.send("DEBUG RELOAD NOSAVE")

    def flush(self):
        self.send("FLUSHALL", "SET s0 after")

    def reconfigure(self):
        self.send("MULTI", "CONFIG SET notify-keyspace-events Ex", "SET s1 unreported", "CONFIG SET notify-keyspace-events EA", "EXEC")

    def restart_target(self):
        for shard in self.site.shards:
            shard.members[0].kill()
            shard.resume(shard.members[0])

    def restore_target(self):
        self.site.run("restore", "--tenant=acme")

    def move_target(self):
        self.site.shards.move("acme", 0)

    def assert_equal(self):
        assert contents(self.site.acme, range(16)) == contents(self.primary, self.databases)


@contextlib.contextmanager
def stopped(process):
    process.send_signal(signal.SIGSTOP)
    if process.returncode is None:
        os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
    yield
    process.send_signal(signal.SIGCONT)


def disturb_following(scenario, sync, rng, events):
    """The last event may fall into the pause."""
    for event in events:
        if rng.random() < 0.8:
            rounds = sync.log.read_text().count("following:")
            wait_for("a round", lambda rounds=rounds: sync.process.poll() is not None or sync.log.read_text().count("following:") > rounds)
        scenario.send(f"LPUSH l0 {event}", "RPOP l1")
        paused_at = event == events[-1] and rng.random() < 0.4 and time.monotonic()
        if paused_at:
            with contextlib.suppress(BrokenPipeError):
                os.write(sync.process.stdin.fileno(), b"done\n")
        time.sleep(rng.uniform(0, 0.3))
        with stopped(sync.process) if paused_at else contextlib.nullcontext():
            if not paused_at or time.monotonic() < paused_at + QUIET_PERIOD:
                yield event


def disturb_comparison(_scenario, sync, rng, events):
    """The sync decides only after its line `compared`."""
    while sync.process.poll() is None and "copied:" not in sync.log.read_text():
        time.sleep(0.001)
    time.sleep(rng.uniform(0, 0.03))
    with stopped(sync.process):
        if "compared:" not in sync.log.read_text():
            yield from events


@pytest.mark.parametrize("seed", seeds(quick=1, full=10))
def test_disturbed_sync_fails_or_is_equal(seed, tmp_path):
    # With this offset, the only seed of the quick size rolls the target back during a follow.
    rng, program = random.Random(seed + 18), PROGRAMS[seed % len(PROGRAMS)]
    with contextlib.ExitStack() as stack:
        scenario = Scenario(stack, tmp_path, program)
        chosen = rng.sample(OF_TARGET + (OF_SOURCE[:3] if scenario.is_kvrocks else OF_SOURCE), rng.choice([1, 1, 2, 3]))
        # A replica takes no writes, and an older volume would also undo a move.
        events = sorted(chosen, key=lambda event: {"roll_back_target": 0, "fail_over": 2}.get(event, 1))
        follows = rng.random() < 0.8 and not scenario.is_kvrocks
        happened = []
        with Migration(tmp_path, scenario.source, scenario.site.acme).start("--yes", *["--follow"] * follows) as sync:
            for event in (disturb_following if follows else disturb_comparison)(scenario, sync, rng, events):
                getattr(scenario, event)()
                happened.append(event)
            sync.process.communicate(b"done\n", TIMEOUT)
        code, output = sync.process.returncode, sync.log.read_text()
        print(f"\nseed {seed}, {program}, follows: {follows}, {happened}: exit code {code}: {output.splitlines()[-1]}")
        assert ("equal:" in output) == (code == 0)
        if code == 0:
            scenario.assert_equal()
        scenario.write(scenario.primary)
        Migration(tmp_path, scenario.primary, scenario.site.acme)("sync", "--yes")
        scenario.assert_equal()
