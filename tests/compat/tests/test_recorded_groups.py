"""The killed groups of three that each release has left (tests/compat/make-groups) open whole, reach the floor and take writes."""

import pytest
from compat.recording import as_recorded, releases_since
from compat.three_members import ThreeMembers
from harness.programs import RELEASES, built, wait_for
from harness.shards import checked

FLOOR = 10


@pytest.fixture
def recorded(unpack, name):
    return unpack("groups")[name]


@pytest.fixture
def group(recorded, name, tmp_path):
    """The recorded group, with no member running."""
    group = ThreeMembers(built("kvnode"), tmp_path / name)
    group.adopt(recorded)
    with group.clients:
        yield group
        group.stop()


def start(group, members):
    """Does not wait for the whole group, of which a member may be absent."""
    for member in members:
        group.start(member)


def assert_whole_and_writable(group, recorded):
    assert as_recorded(group.contents(), recorded["contents"]) == recorded["contents"]
    for member in group.running_members():
        assert group.request("PUT", f"keys/new/{member.name}", "kinds", member, content=member.name).is_success


def assert_members_agree_at_the_newest_level(group):
    """Each member has replayed its own log onto its own rows."""
    group.wait_for_level(group.report("stats")["supportedLevels"]["highest"])
    group.wait_until_serving()
    group.put("kinds", "newest", b"level")

    def digest(member):
        lines = group.admin("GET", "metrics", member).text.splitlines()
        return tuple(line for line in lines if line.startswith(("kvfleet_state_digest ", "kvfleet_state_digest_index ")))

    wait_for("equal digests", lambda: len(digests := set(map(digest, group.members))) == 1 and len(digests.pop()) == 2)
    for member in group.members:
        assert checked(group.admin("POST", "scrub", member)) == {"clean": True, "correctedAtMs": 0}
        assert group.request("GET", "keys/newest", "kinds", member).text == "level"


@pytest.mark.parametrize("name", ["plain"])
@pytest.mark.parametrize("release", RELEASES)
def test_all_members_start(group, recorded):
    start(group, group.members)
    assert_whole_and_writable(group, recorded)
    assert_members_agree_at_the_newest_level(group)


@pytest.mark.parametrize("name", ["plain"])
@pytest.mark.parametrize("release", RELEASES)
def test_two_members_serve_until_the_former_leader_returns(group, recorded):
    """Only one of the two has the last acknowledged writes."""
    (absent,) = (member for member in group.members if member.name == recorded["leader"])
    start(group, [member for member in group.members if member is not absent])
    assert_whole_and_writable(group, recorded)
    group.running_members()[0].wait_for("the floor", lambda: all((level or 0) >= FLOOR for level in group.levels()))
    for member in group.running_members():
        member.wait_for("readiness", lambda member=member: group.serves(member))

    group.start(absent)
    assert_members_agree_at_the_newest_level(group)


@pytest.mark.parametrize("name", ["held"])
@pytest.mark.parametrize("release", releases_since("0.2.0"))
def test_stored_hold_does_not_keep_the_level_below_the_floor(group, recorded):
    start(group, group.members)
    assert_whole_and_writable(group, recorded)
    group.wait_for_level(FLOOR)
    assert group.report("settings")["settings"]["holdLevel"] is True

    group.set_settings(generation=2, holdLevel=False)
    assert_members_agree_at_the_newest_level(group)


@pytest.mark.parametrize("name", ["held"])
@pytest.mark.parametrize("release", ["0.7.0"])
def test_member_below_the_floor_is_not_ready_and_names_the_way(group, recorded):
    first, *others = group.members
    group.start(first)
    group.wait_for_level(recorded["level"])
    response = group.readiness(first)
    assert response.status_code == 503
    reason = response.json()["detail"]
    assert f"the member is at feature level {recorded['level']}, and serves only from level {FLOOR}" in reason
    assert "run release 0.7.0 on every member" in reason
    first.wait_for("the warning", lambda: reason in first.log.read_text())

    start(group, others)
    assert_whole_and_writable(group, recorded)
