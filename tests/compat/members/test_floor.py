"""A member of this release that is started by mistake in a running group below the floor serves no write, and names the way."""

import signal

import pytest
from compat.release_group import ReleaseGroup
from harness.programs import RELEASES, built, output, wait_for

FLOOR = 10
WAY = "run release 0.7.0 on every member"
#: The old leader must outlast the test, because a leader of this release would raise the level.
STABLE_LEADER = "--election-timeout=3s"


def kvnode_of(release):
    return [output("dev/before", RELEASES[release])]


def restart(group, member, program, *flags):
    member.kill(signal.SIGTERM)
    group.program = program
    group.flags = [STABLE_LEADER, *flags]
    group.start(member)


def level(group, member):
    return member.wait_for("the level", lambda: group.admin("GET", "stats", member).json().get("level"))


def assert_values(group, *keys):
    for member in group.members:
        assert [group.request("GET", f"keys/{key}", member=member).text for key in keys] == list(keys)


def put(group, member, key):
    return group.request("PUT", f"keys/{key}", member=member, content=key)


def assert_not_ready(group, member):
    member.wait_for("the warning", lambda: "serves only from level" in member.log.read_text())
    response = group.readiness(member)
    assert response.status_code == 503 and WAY in response.json()["detail"]


@pytest.mark.parametrize("way", ["roll through 0.7.0", "stop all"])
def test_member_beside_0_6_0_is_refused_and_either_way_keeps_the_data(tmp_path, way):
    with ReleaseGroup(tmp_path, size=3, flags=[STABLE_LEADER], grant=None, program=kvnode_of("0.6.0")) as group:
        leader, (new, _) = group.leader(), group.followers()
        assert put(group, leader, "before").is_success

        restart(group, new, [built("kvnode")])
        assert_not_ready(group, new)
        assert f"(version 0.6.0) supports feature levels up to 9, and this release needs level {FLOOR}: {WAY}" in new.log.read_text()
        assert put(group, new, "refused").json()["outcome"] == "not-applied"
        assert put(group, leader, "during").is_success

        if way == "stop all":
            for member in group.members:
                member.kill(signal.SIGTERM)
            group.resume(*group.members)
        else:
            for program in kvnode_of("0.7.0"), [built("kvnode")]:
                for member in sorted(group.members, key=lambda member: member is not new):
                    restart(group, member, program)
                    group.wait_until_serving()
                wait_for("the floor", lambda: all((level(group, member) or 0) >= FLOOR for member in group.members))
        assert_values(group, "before", "during")


def test_follower_of_a_held_0_7_0_serves_once_the_level_is_released(tmp_path):
    with ReleaseGroup(tmp_path, size=3, flags=[STABLE_LEADER, "--max-level=9"], grant=None, program=kvnode_of("0.7.0")) as group:
        group.set_settings(generation=1, holdLevel=True)
        for member in group.members:
            restart(group, member, group.program)
            group.wait_until_serving()
        leader, (new, _) = group.leader(), group.followers()
        assert put(group, leader, "before").is_success

        restart(group, new, [built("kvnode")])
        assert_not_ready(group, new)
        assert put(group, leader, "during").is_success
        assert group.request("GET", "keys/during", member=new).text == "during"
        assert put(group, new, "refused").status_code == 501
        assert level(group, leader) == 9

        settings = group.report("settings")["settings"] | {"generation": 2, "holdLevel": False}
        assert group.admin("PUT", "settings", leader, json=settings).is_success
        group.wait_until_serving()
        assert put(group, new, "after").is_success
        assert_values(group, "before", "during", "after")
        assert group.request("GET", "keys/refused").status_code == 404
