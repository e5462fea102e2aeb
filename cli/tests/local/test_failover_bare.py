"""`failover --admin` on members without Kubernetes."""

import itertools
import threading
from concurrent.futures import ThreadPoolExecutor

from harness.group import Group
from harness.programs import wait_for


def admin(group, members=None):
    return ["--tls-dir", group.certs, *(f"--admin=127.0.0.1:{member.admin}" for member in members or group.members)]


def followers(group):
    leader = group.leader()
    return [member for member in group.members if member is not leader]


def write_until(group, stop, acknowledged):
    for number in itertools.takewhile(lambda _: not stop.is_set(), itertools.count()):
        if group.request("PUT", f"keys/k{number}", content=str(number)).is_success:
            acknowledged.append(number)


def hand_over(command, *arguments):
    """Repeats a failover that is refused, because a member of an overloaded machine can be behind for a moment."""

    def attempt():
        result = command("failover", "-o", "json", *arguments, code=None)
        assert result.code in (0, 4), result.stderr
        return result.code == 0 and result.json()

    return wait_for("a failover", attempt)


def test_primary_moves_under_writes_and_no_acknowledged_write_is_lost(command, tmp_path):
    with Group(tmp_path / "group", size=3) as group, ThreadPoolExecutor(1) as pool:
        stop, acknowledged = threading.Event(), []
        writer = pool.submit(write_until, group, stop, acknowledged)
        try:
            for target in [*followers(group), None]:
                written = len(acknowledged)
                wait_for("writes", lambda written=written: len(acknowledged) > written + 5)
                moved = hand_over(command, *admin(group), *(["--to", target.name] if target else []))
                assert moved["previousPrimary"] != moved["primary"] == group.leader().name
                assert target is None or moved["primary"] == target.name
        finally:
            stop.set()
        writer.result()
        for number in acknowledged:
            assert group.request("GET", f"keys/k{number}").text == str(number)


def test_impossible_failover_is_explained_and_keeps_the_primary(command, tmp_path):
    with Group(tmp_path / "group", size=3) as group:
        leader, (first, second) = group.leader(), followers(group)
        assert "already the primary" in command("failover", *admin(group), "--to", leader.name).text
        assert "one of a, b, c" in command("failover", *admin(group), "--to", "z", code=3).stderr
        assert "shard 4" in command("failover", *admin(group), "--shard", 4, code=3).stderr
        assert f"the primary is {leader.name}" in command("failover", *admin(group, [first]), code=2).stderr
        assert group.leader() is leader

        first.kill()
        assert f"{first.name} has not responded" in command("failover", *admin(group), "--to", first.name, code=4).stderr
        assert hand_over(command, *admin(group))["primary"] == second.name == group.leader().name


def test_single_member_cannot_hand_over(command, group):
    assert "a is the only member" in command("failover", *admin(group), code=4).stderr
