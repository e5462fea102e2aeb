"""Members whose connections to each other fail in one direction, or whose election timeouts differ."""

import contextlib
import os
import shutil
import signal
import time
from pathlib import Path

import pytest
from harness.group import STABLE_LEADER
from harness.leader_faults import FaultyGroup
from harness.programs import wait_for
from harness.redis_wire import Wire

ESTABLISHED = "01"
KEEPALIVE_TIMER = "02"


class UnequalGroup(FaultyGroup):
    """A member starts with its entry of `timeouts` as its election timeout."""

    def __init__(self, directory, timeouts):
        super().__init__(directory)
        self.timeouts = timeouts

    def settings(self, member):
        return super().settings(member) | {"election-timeout": self.timeouts[self.members.index(member)]}


def dialed_timers(member, port):
    """Returns the kernel's pending timer for each connection that the member has opened to the port."""
    sockets = set()
    for descriptor in Path(f"/proc/{member.process.pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            sockets.add(os.readlink(descriptor))
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    own = [row for row in rows if f"socket:[{row[9]}]" in sockets and row[3] == ESTABLISHED]
    return [row[5].partition(":")[0] for row in own if row[2].endswith(f":{port:04X}")]


def test_follower_that_cannot_call_its_leader_is_unready_and_releases_its_clients(tmp_path):
    with FaultyGroup(tmp_path, flags=[STABLE_LEADER]) as group:
        leader, (follower, other) = group.leader(), group.followers()
        subscriber, consumer = (Wire(group.new_tenant().through(follower)) for _ in range(2))
        assert subscriber("SUBSCRIBE", "news")[0] == b"subscribe"
        consumer.send("BLPOP jobs 0")

        cut = group.cut_ports(follower)
        cut.mkdir()
        (cut / str(leader.peer)).touch()
        wait_for("an unready follower", lambda: "cannot connect to the leader" in group.readiness(follower).text)
        assert [group.readiness(member).status_code for member in (leader, other, follower)] == [200, 200, 503]
        assert [subscriber.read(), consumer.read()] == ["", ""], "the connections must end, so that the clients find another member"

        follower.kill()
        group.start(follower)
        follower.wait_for("the reason", lambda: "cannot connect to the leader" in group.readiness(follower).text)

        shutil.rmtree(cut)
        wait_for("a ready follower", lambda: group.serves(follower))


@pytest.mark.slow
def test_pause_of_the_leader_within_the_election_timeout_leaves_followers_ready(tmp_path):
    with FaultyGroup(tmp_path, flags=["--election-timeout=60s"]) as group:
        leader, followers = group.leader(), group.followers()
        leader.process.send_signal(signal.SIGSTOP)
        # Long enough for three probes to time out.
        end = time.monotonic() + 14
        while time.monotonic() < end:
            assert all(group.readiness(member).is_success for member in followers), "a pause has made a follower unready"
            time.sleep(0.2)


@pytest.mark.parametrize("port", ["peer", "redis", "data"])
def test_connection_to_another_member_has_keepalive(group, other_shard, tenant, port):
    client = Wire(tenant)
    assert client("SET", "key", "value") == "+OK"
    assert group.request("GET", "keys/key", tenant.name, other_shard).text == "value"

    dialer, target = (other_shard, other_shard) if port == "data" else (group.entry(), group.leader())
    # The timer of a retransmission hides that of keepalive for a moment.
    wait_for("keepalive timers", lambda: set(dialed_timers(dialer, getattr(target, port))) == {KEEPALIVE_TIMER})


@pytest.mark.parametrize(
    ("timeouts", "lowered"),
    [(["60s", "3s", "3s"], None), (["30s"] * 3, ["30s", "900ms", "900ms"])],
    ids=["known_to_the_leader", "lowered_while_it_is_cut_off"],
)
def test_replaced_leader_serves_no_lease_read_with_unequal_timeouts(tmp_path, timeouts, lowered):
    with UnequalGroup(tmp_path, timeouts) as group:
        leader, *followers = group.members
        assert group.leader() is leader
        assert group.request("PUT", "keys/key", member=leader, content="old").is_success
        lease_read = {"member": leader, "params": {"consistency": "leader"}}
        assert group.request("GET", "keys/key", **lease_read).text == "old"

        cut = group.cut_ports(leader)
        cut.mkdir()
        for member in group.members:
            (cut / str(member.peer)).touch()
        if lowered:
            group.timeouts = lowered
            for member in followers:
                member.kill()
                group.start(member)
        successor = followers[0].wait_for("an election", lambda: group.successor(leader))
        wait_for("a write", lambda: group.request("PUT", "keys/key", member=successor, content="new").is_success)

        response = group.request("GET", "keys/key", headers={"KV-Timeout": "300ms"}, **lease_read)
        assert response.status_code in (503, 504), f"a stale read: {response.text}"
