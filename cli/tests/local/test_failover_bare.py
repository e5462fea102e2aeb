"""`failover --admin` on members without Kubernetes."""

import itertools

from harness.group import STABLE_LEADER, Group
from harness.programs import repeatedly, wait_for


def hand_over(command, *arguments):
    """Repeats a failover that is refused, because a member of an overloaded machine can be behind for a moment."""

    def attempt():
        result = command("failover", "-o", "json", *arguments, code=None)
        assert result.code in (0, 4), result.stderr
        return result.code == 0 and result.json()

    return wait_for("a failover", attempt)


def test_primary_moves_under_writes_and_no_acknowledged_write_is_lost(command, tmp_path):
    numbers, acknowledged = itertools.count(), []

    def write():
        number = next(numbers)
        if group.request("PUT", f"keys/k{number}", content=str(number)).is_success:
            acknowledged.append(number)

    with Group(tmp_path / "group", size=3, flags=[STABLE_LEADER]) as group:
        with repeatedly(write):
            for target in [*group.followers(), None]:
                written = len(acknowledged)
                wait_for("writes", lambda written=written: len(acknowledged) > written + 5)
                moved = hand_over(command, *group.admin_flags(), *(["--to", target.name] if target else []))
                assert moved["previousPrimary"] != moved["primary"] == group.leader().name
                assert target is None or moved["primary"] == target.name
        for number in acknowledged:
            assert group.request("GET", f"keys/k{number}").text == str(number)


def test_impossible_failover_is_explained_and_keeps_the_primary(command, tmp_path):
    with Group(tmp_path / "group", size=3, flags=[STABLE_LEADER]) as group:
        leader, (first, second) = group.leader(), group.followers()
        assert "already the primary" in command("failover", *group.admin_flags(), "--to", leader.name).text
        assert "one of a, b, c" in command("failover", *group.admin_flags(), "--to", "z", code=3).stderr
        assert "shard 4" in command("failover", *group.admin_flags(), "--shard", 4, code=3).stderr
        assert f"the primary is {leader.name}" in command("failover", *group.admin_flags([first]), code=2).stderr
        assert group.leader() is leader

        first.kill()
        assert f"{first.name} has not responded" in command("failover", *group.admin_flags(), "--to", first.name, code=4).stderr
        assert hand_over(command, *group.admin_flags())["primary"] == second.name == group.leader().name


def test_single_member_cannot_hand_over(command, group):
    assert "a is the only member" in command("failover", *group.admin_flags(), code=4).stderr
