"""A long write differs from a short one only in its duration.

Two members get the same seeded steps. One has the normal limits of a log entry. The other makes every Redis write a long one.
"""

import contextlib
import json
import math
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from harness.programs import TIMEOUT, built, output
from harness.redis_group import RedisGroup
from harness.redis_wire import Wire
from harness.sizes import seeds

from .player import Player, checked
from .scenario import TOPICS, Scenario, Step

SLICE_ROWS = 3
FLAGS = ["--redis-page-above=1Ki"]


@contextlib.contextmanager
def started_member(directory, *variables):
    with RedisGroup(directory, size=1, flags=FLAGS, program=["env", *variables, built("kvnode")]) as group:
        group.use_longest_timeout()
        url = f"https://127.0.0.1:{group.members[0].admin}/admin/"
        with httpx.Client(base_url=url, verify=group.operator_tls(), trust_env=False, timeout=TIMEOUT) as admin:
            # Expired records then stay until a write needs their space.
            settings = checked(admin.get("settings")).json()["settings"]
            checked(admin.put("settings", json=settings | {"sweepIntervalMs": 3_600_000}))
            yield group, admin


@pytest.fixture(scope="module")
def members(tmp_path_factory):
    """The member with short writes, and the one with long writes."""
    with (
        started_member(tmp_path_factory.mktemp("short")) as short,
        started_member(tmp_path_factory.mktemp("long"), f"KVFLEET_TEST_SLICE_ROWS={SLICE_ROWS}") as long,
    ):
        yield short, long


def scenarios(topic):
    """The topics take turns."""
    return [Scenario(seed, topic) for seed in seeds(quick=7, full=70) if list(TOPICS)[seed % len(TOPICS)] == topic]


class Comparison:
    def __init__(self, members, scenario, counts):
        self.scenario = scenario
        self.counts = counts
        self.players = self.on_both(lambda member: Player(*member, scenario), members)

    def on_both(self, action, arguments=None):
        with ThreadPoolExecutor(2) as threads:
            return list(threads.map(action, arguments or self.players))

    def run(self, steps):
        first_index = self.players[1].last_index()
        results = self.on_both(lambda player: [player.run(step) for step in steps])
        entries = self.players[1].last_index() - first_index

        for number, (step, short, long) in enumerate(zip(steps, *results, strict=True)):
            for name in short:
                assert long[name] == short[name], f"KVFLEET_SEED={self.scenario.seed}: the {name} differ after step {number}: {step}"
            self.counts.update(refusals="-OOM" in str(long["replies"]), evictions=len(long["evictions"]), pops=len(long["served pops"]))

        # A flush outside a transaction is never a long write.
        sent = [(step.arguments[0], seen) for step, seen in zip(steps, results[1], strict=True) if step.action == "send"]
        sizes = [len(seen["changes"]) for command, seen in sent if seen["changes"] and not command[0].startswith("FLUSH")]
        # A long write has a Begin and a Seal, and a Stage and a Finish for each slice.
        assert entries >= sum(2 + 2 * math.ceil(size / SLICE_ROWS) for size in sizes), "some writes were not long"
        self.counts.update(writes=len(sizes))

    def finish(self):
        short, long = self.on_both(Player.finish)
        assert long == short, f"KVFLEET_SEED={self.scenario.seed}"
        self.counts["seeds"] += 1


def test_only_one_member_uses_the_journal(members):
    found = []
    for group, _ in members:
        assert Wire(group.new_tenant())("MSET", *(word for number in range(7) for word in (f"proof{number}", "v"))) == "+OK"
        member = group.members[0]
        member.kill()
        log = output(built("kvnode"), "dump-log", "--data-dir", group.directory / member.name)
        group.resume(member)
        commands = [json.loads(line).get("command", {}) for line in log.splitlines()]
        found.append([command["step"]["op"] for command in commands if command.get("op") == "longWrite"][-8:])
    assert found == [[], ["begin", *["stage"] * 3, "seal", *["finish"] * 3]]


@pytest.mark.parametrize("topic", [topic for topic in TOPICS if topic != "full-disks"])
def test_long_writes_have_the_results_of_short_ones(members, topic):
    counts = Counter()
    for scenario in scenarios(topic):
        comparison = Comparison(members, scenario, counts)
        comparison.run(scenario.steps)
        comparison.finish()
    print(f"{topic}: {dict(counts)}")


def restart(members, *flags):
    for group, _ in members:
        group.members[0].kill()
        group.flags = [*FLAGS, *flags]
        group.start(group.members[0])
    for group, _ in members:
        group.wait_until_serving()


def test_long_writes_have_the_results_of_short_ones_on_a_full_disk(members):
    counts = Counter()
    comparisons = []
    for scenario in scenarios("full-disks"):
        comparisons.append(Comparison(members, scenario, counts))
        comparisons[-1].run(scenario.steps[:5])

    restart(members, "--disk-reserve=1000Ti")
    removals = [["MULTI"], ["LPOP", "list0", 5], ["LPOP", "list1"], ["ZPOPMIN", "zset0"], ["DEL", "hash0", "a:string"], ["EXEC"]]
    for comparison in comparisons:
        comparison.on_both(Player.connect)
        comparison.run([*comparison.scenario.steps[5:14], Step("send", tuple(removals))])

    restart(members)
    for comparison in comparisons:
        comparison.on_both(Player.connect)
        comparison.run(comparison.scenario.steps[14:])
        comparison.finish()
    print(f"full-disks: {dict(counts)}")
