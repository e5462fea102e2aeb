"""The histograms of a member's internal steps, and the log of leaders, in a group of three."""

import json
import os
import re
import subprocess
from pathlib import Path

from harness.group import STABLE_LEADER, Group, Kvnode
from harness.programs import ROOT, wait_for
from metrics import scrape

FLUSH = "kvfleet_log_flush_duration_seconds"
PENDING_FLUSH = "kvfleet_log_flush_pending_seconds"
COMMIT = "kvfleet_raft_commit_duration_seconds"
APPLY = "kvfleet_raft_apply_duration_seconds"
READ_BARRIER = "kvfleet_raft_read_barrier_duration_seconds"
ROUND_TRIP = "kvfleet_peer_round_trip_seconds"

NEW_LEADER = "the shard has a new leader"
LOST_LEADER = "this member has lost the leader"


class GatedGroup(Group):
    """While the directory `gate(member)` exists, that member's log hangs in its next flush."""

    def gate(self, member: Kvnode) -> Path:
        return self.directory / f"{member.name}.gate"

    def start(self, member: Kvnode) -> None:
        library = self.directory / f"{member.name}.so"
        source = ROOT / "tests/redis/long_writes/gated_flushes.c"
        subprocess.run(["cc", "-shared", "-fPIC", f'-DGATE="{self.gate(member)}"', "-o", library, source], check=True)
        member.start(self.command(member), env=os.environ | {"LD_PRELOAD": str(library)})


def series(member: Kvnode) -> dict[str, float]:
    return {name: float(value) for name, value in re.findall(r"^(\w\S*) (\S+)$", scrape.get(member.metrics), re.MULTILINE)}


def probes(member: Kvnode) -> dict[str, float]:
    """Returns the number of round trips to each peer."""
    counts = re.findall(rf'^{ROUND_TRIP}_count{{peer="(\w+)"}} (\d+)$', scrape.get(member.metrics), re.MULTILINE)
    return {peer: int(count) for peer, count in counts}


def await_probes(member: Kvnode, peer: Kvnode) -> None:
    """Waits for a round trip that starts after this call."""
    before = probes(member).get(peer.name, 0)
    wait_for(f"{member.name} to probe {peer.name}", lambda: probes(member).get(peer.name, 0) >= before + 2)


def leader_log(member: Kvnode) -> list[tuple[str, str, int]]:
    # The last line may be incomplete.
    lines = [json.loads(line) for line in member.log.read_text().split("\n")[:-1] if line.startswith("{")]
    return [(line["message"], line["leader"], line["term"]) for line in lines if line["message"] in (NEW_LEADER, LOST_LEADER)]


def test_histograms_count_each_step_where_it_runs(tmp_path: Path) -> None:
    with Group(tmp_path, size=3, flags=[STABLE_LEADER]) as group:
        leader = group.leader()
        follower, other = group.followers()
        before = {member: series(member) for member in (leader, follower)}

        for index in range(10):
            assert group.request("PUT", f"keys/{index}", member=leader, content=b"value").is_success
            assert group.request("GET", f"keys/{index}", member=follower).is_success
        added = {member: {name: value - old.get(name, 0) for name, value in series(member).items()} for member, old in before.items()}

        for member, name in [(leader, FLUSH), (leader, COMMIT), (leader, APPLY), (follower, FLUSH), (follower, READ_BARRIER)]:
            assert added[member][f"{name}_count"] >= 10, name
            assert added[member][f"{name}_sum"] > 0, name
            assert added[member][f'{name}_bucket{{le="+Inf"}}'] == added[member][f"{name}_count"], name
        assert added[follower][f"{APPLY}_count"] >= 10
        assert added[follower][f"{COMMIT}_count"] == 0
        assert added[leader][f"{COMMIT}_sum"] > added[leader][f"{APPLY}_sum"], "a commit includes its apply"

        # The shard is idle now.
        await_probes(leader, other)
        await_probes(follower, leader)

        members = group.admin("GET", "members", member=leader).json()["members"]
        removed = next(member["id"] for member in members if member["name"] == other.name)
        wait_for("the removal", lambda: group.admin("DELETE", f"members/{removed}", member=leader).is_success)
        wait_for("the leader to drop the series", lambda: probes(leader).keys() == {follower.name})
        wait_for("the follower to drop the series", lambda: probes(follower).keys() == {leader.name})


def test_hanging_flush_is_visible_and_does_not_hold_up_round_trips(tmp_path: Path) -> None:
    with GatedGroup(tmp_path, size=3, flags=[STABLE_LEADER, "--disk-timeout=10m"]) as group:
        leader = group.leader()
        stalled = group.followers()[0]
        gate = group.gate(stalled)

        gate.mkdir()
        assert group.request("PUT", "keys/a", member=leader, content=b"value").is_success
        wait_for("the flush to hang", (gate / "waiting").exists)
        before = series(stalled)

        await_probes(leader, stalled)
        wait_for("the pending flush", lambda: series(stalled)[PENDING_FLUSH] > 0.256)
        assert series(stalled)[f"{FLUSH}_count"] == before[f"{FLUSH}_count"]

        def slow_flushes(values: dict[str, float]) -> float:
            return values[f"{FLUSH}_count"] - values[f'{FLUSH}_bucket{{le="0.256"}}']

        gate.rename(tmp_path / "opened")
        wait_for("the slow flush", lambda: slow_flushes(series(stalled)) > slow_flushes(before))
        wait_for("an idle log", lambda: series(stalled)[PENDING_FLUSH] == 0)


def test_members_log_each_leader_once_and_its_loss(tmp_path: Path) -> None:
    with Group(tmp_path, size=3, flags=["--log-format=json"]) as group:

        def logged_by_all(members: list[Kvnode]) -> Kvnode | None:
            """Returns the leader, if it is in the last line of every member, with its current term."""
            leader = group.leader()
            expected = (NEW_LEADER, leader.name, series(leader)["kvfleet_raft_term"])
            latest = [[line for line in leader_log(member) if line[0] == NEW_LEADER][-1:] for member in members]
            return leader if all(lines == [expected] for lines in latest) else None

        first = wait_for("the first leader in the logs", lambda: logged_by_all(group.members))
        survivors = [member for member in group.members if member is not first]
        first.kill()
        second = wait_for("the second leader in the logs", lambda: logged_by_all(survivors))

        (last,) = [member for member in survivors if member is not second]
        wait_for("the leader in the metric", lambda: series(last)["kvfleet_raft_has_leader"] == 1)
        second.kill()
        wait_for("the loss in the log", lambda: leader_log(last)[-1][0] == LOST_LEADER)
        wait_for("the loss in the metric", lambda: series(last)["kvfleet_raft_has_leader"] == 0)

    for member in survivors:
        terms = [term for message, _, term in leader_log(member) if message == NEW_LEADER]
        assert len(terms) >= 2
        assert terms == sorted(set(terms))
