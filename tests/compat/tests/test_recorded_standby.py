"""The paged collections, streams, passwords and stages that each release has written (tests/compat/make-standby) work in this version."""

import os
import shutil
from dataclasses import replace

import pytest
from compat import paged_data, redis_data
from compat.recording import as_recorded, releases_since
from compat.regions import REPOSITORY, Region
from compat.sharded_cluster import contents
from harness.programs import background, built
from harness.redis_wire import Wire
from harness.shards import checked

# Earlier releases have none of these.
every_release = pytest.mark.parametrize("release", releases_since("0.5.0"))
with_queues_and_notes = pytest.mark.parametrize("release", releases_since("0.6.0"))

TENANTS = ("jobs", "restored", "interrupted")
#: The step of the standby's seals, and that of the primary and its backup.
SEALED, NEWEST = 2, 3


@pytest.fixture
def recorded(unpack):
    return unpack("standby")


@pytest.fixture
def primary(recorded, tmp_path):
    with Region(built("kvnode"), tmp_path / "primary", recorded["primary"]) as region:
        yield region


@pytest.fixture
def standby(recorded, tmp_path):
    with Region(built("kvnode"), tmp_path / "standby", recorded["standby"]) as region:
        yield region


def redis_digests(tenant):
    return redis_data.digests(redis_data.read(Wire(tenant)))


def assert_unchanged_and_writable(region, recorded, step, names=TENANTS):
    """Compares the tenants with a step. The next step must then have the same result as in the release, also after a crash."""
    before, after = (one["contents"] for one in recorded["steps"][step : step + 2])
    for tenant in map(region.tenant, names):
        assert contents(tenant) == before[tenant.name], tenant.name
        paged_data.change(tenant, step + 1)
    region[0].member().kill()
    region[0].resume(*region.members)
    for name in names:
        assert redis_digests(region.tenant(name)) == after[name]["redis"], name
    assert Wire(region.tenant("jobs"))("CONFIG GET notify-keyspace-events")[1] == b"xE"
    scrub = checked(region[0].call("POST", "scrub"))
    assert (scrub["clean"], scrub["correctedAtMs"]) == (True, 0)


@every_release
def test_stored_data_is_unchanged_and_writable_with_its_passwords(recorded, primary):
    intruder = replace(primary.tenant("restored"), name="jobs")
    assert intruder.request("GET", "keys/bits").status_code == 401
    assert_unchanged_and_writable(primary, recorded, NEWEST)
    # The release has completed this restore, so it must not undo the last step.
    primary.restore_once("restored")
    assert redis_digests(primary.tenant("restored")) == recorded["steps"][NEWEST + 1]["contents"]["restored"]["redis"]


@every_release
def test_restored_data_is_unchanged_and_writable(recorded, tmp_path):
    with Region(built("kvnode"), tmp_path / "new") as region:
        region.kvbackup("restore", REPOSITORY, "--shards=1", f"--time={recorded['steps'][1]['time']}")
        for name in TENANTS:
            region.put_tenant(name)
        assert_unchanged_and_writable(region, recorded, 1)


@with_queues_and_notes
def test_used_consent_stays_used(recorded, primary):
    for transfer in ("consent-in-rows", "consent-in-log"):
        assert primary.restore_as_job(transfer, "second", f"--time={recorded['steps'][1]['time']}") == ["TenantNotEmpty"]
    assert contents(primary.tenant("jobs")) == recorded["steps"][NEWEST]["contents"]["jobs"]


@with_queues_and_notes
@pytest.mark.parametrize("queue_in", ["log", "rows"])
def test_queued_round_is_discarded_in_a_promotion_without_the_repository(recorded, tmp_path, queue_in):
    shutil.rmtree(tmp_path / "repository")
    if queue_in == "rows":
        shutil.rmtree(tmp_path / "standby/s0/s0-0/sm")
        (tmp_path / "standby/final-rows").rename(tmp_path / "standby/s0/s0-0/sm")
    with Region(built("kvnode"), tmp_path / "standby", recorded["standby"]) as standby:
        assert as_recorded(standby.stages(), recorded["stages"]) == recorded["stages"]
        with standby.follower("force", recorded["primary"]["cluster"]) as promotion:
            assert not any(promotion.warned("incomplete", name) for name in TENANTS)
        for name in TENANTS:
            standby.put_tenant(name)
        assert_unchanged_and_writable(standby, recorded, SEALED)


@pytest.mark.parametrize("release", ["0.5.0"])
def test_stages_are_promoted_without_the_repository(recorded, standby, tmp_path):
    assert as_recorded(standby.stages(), recorded["stages"]) == recorded["stages"]
    shutil.rmtree(tmp_path / "repository")
    for run in ("first", "repeated"):
        with standby.follower("force", recorded["primary"]["cluster"]) as promotion:
            assert [name for name in TENANTS if promotion.warned("incomplete", name)] == ["interrupted"], run
    # The header of this hash is older than its pages. Replacing it must keep the shard's digest correct.
    wire = Wire(standby.put_tenant("interrupted"))
    assert "damaged" in wire("HSET", "large:hash", *(b"%03d" % number * 100 for number in range(100)))
    assert wire.pipeline("DEL large:hash", "HSET large:hash a b", "HGETALL large:hash") == [":1", ":1", [b"a", b"b"]]
    standby.put_tenant("jobs")
    assert_unchanged_and_writable(standby, recorded, SEALED, ["jobs", "restored"])


@every_release
def test_backup_and_stages_are_continued_in_a_planned_promotion(recorded, primary, standby, monkeypatch):
    # The promotion waits for the fastest clock, so the repository must be in the time of the recording too.
    monkeypatch.setenv("KVFLEET_FILE_CLOCK_SHIFT", os.environ["KVFLEET_CLOCK_SHIFT"])
    for name in TENANTS:
        primary.put_tenant(name, "ReadOnly")
    agent = [primary.backup_program, "run", REPOSITORY, "--interval=1s", "--shards=1", *primary.backup_flags("backup")]
    with background(agent, cwd=primary.directory), standby.follower("promote", primary.cluster_id) as promotion:
        assert promotion.finish()["warnings"] == []
        assert set(promotion.logged("loaded")) <= {"interrupted"}, "a complete stage was loaded again"
    assert standby.stages() == {}
    for name in TENANTS:
        standby.put_tenant(name)
    assert_unchanged_and_writable(standby, recorded, NEWEST)
