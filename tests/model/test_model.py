"""What is read or restored is what was written. docs/internals/testing.md describes the test and its variables."""

import contextlib
import itertools
import os
import random
import shutil
import subprocess
import time
from functools import partial

import pytest
from harness.group import Group
from harness.programs import built
from harness.shards import Shards
from harness.sizes import IS_FULL, scaled, seeds
from model import values
from model.moves import AllShards, Mover
from model.paging import Crossings
from model.reads import Reader
from model.redis_port import RedisWriter
from model.revisions import FeedRevisions
from model.store import Shard, Store
from model.target import Target
from model.thresholds import COUNTS, LARGE_SIZES, MAX_VALUE, NAMED, PAGE_ABOVE, SMALL_SIZES
from model.writes import Writer

#: Seeds share a group, each with its own tenant, because a snapshot takes longer than a seed.
SEEDS_PER_GROUP = 25
MOVES = 3
LIMITS = {"maxValueSize": MAX_VALUE, "maxBatchSize": NAMED["BATCH_BYTES_MAX"], "maxBatchOperations": max(COUNTS)}
PAGING = f"--redis-page-above={PAGE_ABOVE}"
#: The model needs the outcome of every write, so a busy machine must not cause an election.
FLAGS = ["--self-replace", "--election-timeout=3s", PAGING]


class Run:
    """The writes of one seed."""

    def __init__(self, group, shard, seed):
        self.seed, self.name, self.rng = seed, f"seed-{seed}", random.Random(seed)
        store = Store(shard, FeedRevisions(Target(group, self.name, random.Random(seed))))
        self.writer = Writer(Target(group, self.name, self.rng), store)
        self.redis = RedisWriter(self.writer.target, store)
        self.crossings = Crossings(self.writer, self.redis)
        self.reader = Reader(Target(group, self.name, random.Random(seed)), store)

    def draw(self, thresholds, highest):
        """Seed 0 takes each threshold up to `highest`. Any other takes one, a small one more often."""
        chosen = self.rng.choices(thresholds, [1 / threshold**0.8 for threshold in thresholds])
        return [values.around(self.rng, [one]) for one in (chosen if self.seed else [one for one in thresholds if one <= highest])]

    def write_thresholds(self):
        rng, writer = self.rng, self.writer
        ways = [*writer.record_writes, *writer.client_writes, self.redis.set]
        sizes = [size + offset for size in SMALL_SIZES for offset in (-1, 0, 1)]
        sizes = rng.sample(sizes, len(ways) if self.seed else len(sizes)) + self.draw(LARGE_SIZES, NAMED["PART_BYTES"])
        for size, way in zip(sizes, itertools.cycle(rng.sample(ways, len(ways)))):
            # Only random bytes fill a part of a backup, which is compressed.
            kind = "bytes" if size > NAMED["VALUE_SIZE_DEFAULT"] + 1 else rng.choice(values.SIZED_KINDS)
            way(f"size/{size}", values.record(rng, kind, min(size, MAX_VALUE)))
        ways = itertools.cycle(rng.sample([writer.put_many, writer.import_many, writer.import_with_cli], 3))
        for count, way in zip(self.draw(COUNTS, NAMED["MAX_PAGE_ITEMS"]), ways, strict=False):
            records = {f"many/{count}/{number}": values.record(rng, "bytes", rng.randrange(90)) for number in range(count)}
            (way if count <= max(COUNTS) else writer.import_many)(records)
            writer.long_list(count)
            if rng.random() < 0.6:
                writer.delete_range(f"many/{count}/")

    def write_randomly(self, count=None):
        for step in self.rng.choices(self.writer.steps, k=count or (25 if self.seed else 90)):
            step()
            if self.rng.random() < 0.5:
                self.redis.step()
        # Every Redis type is present at each backup, kill, snapshot and move.
        for addition in self.redis.additions:
            addition()
        self.writer.put(*self.writer.new())
        self.reader.feed()


@contextlib.contextmanager
def phase(name):
    started = time.monotonic()
    yield
    print(f"  {name}: {time.monotonic() - started:.1f} s", flush=True)


def each(runs, action):
    for run in runs:
        try:
            action(run)
        except Exception:
            print(f"To repeat: KVFLEET_SEED={run.seed} dev/pytest tests/model/test_model.py")
            raise
        finally:
            run.writer.target.close()
            run.reader.target.close()


def kvbackup(group, command, *flags):
    line = [built("kvbackup"), command, "--repository", group.directory / "repository", *group.backup_flags(command), *flags]
    done = subprocess.run(line, capture_output=True, text=True, timeout=900, check=False)
    assert done.returncode == 0, done.stderr


def compact_log_and_tables(group, shard):
    """Overwrites a large value until the leader has deleted its first log segment, and has merged tables."""
    directory, target = group.directory / group.leader().name, Target(group, "ballast", random.Random(0))
    segment, tables = min(directory.glob("raft/0*")), set()
    for _ in range(100):
        tables |= set(directory.glob("**/tables/*"))
        if not segment.exists() and not all(table.exists() for table in tables):
            break
        assert target.request("PUT", "keys/ballast", member=group.leader(), content=bytes(MAX_VALUE)).is_success
    else:
        pytest.fail("nothing was compacted")
    assert target.request("DELETE", "keys/ballast").is_success
    shard.revision = target.read("keys").json()["revision"]


def check(group, batch):
    shard = Shard(group.request("GET", "keys").json()["revision"])
    runs = [Run(group, shard, seed) for seed in batch]
    with phase("writes and feed"):
        each(runs, lambda run: run.seed % 2 or run.write_thresholds())
        each(runs, lambda run: run.crossings.prepare())
        each(runs, Run.write_randomly)
    with phase("full copy"):
        kvbackup(group, "run", "--once")
    with phase("kill of all members"):
        for member in group.members:
            member.kill()
        group.resume(*group.members)
    with phase("writes and feed"):
        each(runs, lambda run: run.seed % 2 and run.write_thresholds())
        runs[0].writer.expire()
        each(runs, lambda run: run.crossings.cross())
        each(runs, Run.write_randomly)
    with phase("every way out"):
        each(runs, lambda run: run.reader.require_both_forms())
        each(runs, lambda run: [way() for way in run.reader.ways])
    with phase("increment"):
        kvbackup(group, "run", "--once")
    with phase("compaction"):
        compact_log_and_tables(group, shard)
        leader = group.leader()
        each(runs, lambda run: run.reader.local(leader))
    with phase("snapshot"):
        follower = next(member for member in group.members[1:] if member is not leader)
        follower.kill()
        shutil.rmtree(group.directory / follower.name)
        group.resume(follower)
        assert "receiving a snapshot" in follower.log.read_text()
        each(runs, lambda run: run.reader.local(follower))
    with phase("restore"):
        kvbackup(group, "restore", *(f"--tenant={run.name}={run.name}-copy" for run in runs))
        for run in runs:
            run.reader.target.name += "-copy"
        each(runs, lambda run: [run.reader.export(), run.reader.usage(), run.reader.redis()])


def check_moves(shards, run):
    mover = Mover(shards, run.writer, run.reader)
    # One call of `write` includes the thresholds. They take too long for seed 0, the default.
    large = run.rng.randrange(2 * MOVES) if run.seed else None

    def write(number):
        if number == large:
            run.write_thresholds()
        run.crossings.cross() if number else run.crossings.prepare()
        run.write_randomly(12)

    for number in range(MOVES):
        write(2 * number)
        mover.move(partial(write, 2 * number + 1))
    run.write_randomly(12)
    run.reader.require_both_forms()
    for way in run.reader.ways:
        way()


def seed_batches(length, full_seconds):
    """Yields batches of seeds. A full run continues until `full_seconds` have passed, unless KVFLEET_SEED selects its seeds."""
    is_timed = IS_FULL and not os.environ.get("KVFLEET_SEED")
    deadline = time.monotonic() + scaled(quick=0, full=full_seconds)
    all_seeds = itertools.count() if is_timed else seeds(1)
    for batch in itertools.batched(all_seeds, length, strict=False):
        print(f"seeds {batch[0]} to {batch[-1]}", flush=True)
        yield batch
        if is_timed and time.monotonic() > deadline:
            break


def test_every_way_out_returns_what_was_written(tmp_path):
    for batch in seed_batches(SEEDS_PER_GROUP, full_seconds=480):
        names = ["ballast", *(f"seed-{seed}{suffix}" for seed in batch for suffix in ("", "-copy"))]
        tenants = [{"name": name, "limits": LIMITS} for name in names]
        with Group(tmp_path / str(batch[0]), tenants, size=3, flags=FLAGS, redis=True) as group:
            check(group, batch)
        shutil.rmtree(group.directory)


def test_moves_change_no_record(tmp_path):
    with Shards(tmp_path, count=3, flags=[PAGING]) as shards:
        for (seed,) in seed_batches(1, full_seconds=120):
            tenant = shards.new_tenant(seed % 3, f"seed-{seed}", **LIMITS)
            # The shards may still be reaping the pages of an earlier seed.
            with phase("moves"):
                each([Run(AllShards(shards, tenant), Shard(has_pages=True), seed)], partial(check_moves, shards))
