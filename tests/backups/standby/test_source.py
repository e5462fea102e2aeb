"""A standby follows the primary's tenants as they come and go, but not a primary that has lost data."""

import shutil

import pytest
from backups.site import REFUSED
from backups.standby.regions import delete_tenant
from moves import volumes
from moves.site import now

pytestmark = pytest.mark.slow


def restore_primary(regions, time, *flags):
    regions.run("restore", f"--time={time}", f"--overwrite={regions.primary.cluster_id}", *flags, cluster=regions.primary)


@pytest.mark.parametrize("state", ["running", "stopped"])
def test_created_moved_restored_and_deleted_tenants_are_followed(regions, state):
    follower = regions.start(["moved", "restored", "deleted", "recreated", "unchanged"], count=2).following()
    before, unchanged = now(), regions.storage_ids()["unchanged"]
    follower.catch_up(regions.change())
    if state == "stopped":
        follower.terminate()
    regions.add_tenant("created")
    regions.primary.move("moved", 1)
    restore_primary(regions, before, "--tenant=restored")
    for name in ("deleted", "recreated"):
        delete_tenant(regions.primary, regions.tenants.pop(name).name)
    regions.add_tenant("recreated")
    points = regions.change()
    if state == "stopped":
        follower = regions.follower()
    follower.catch_up(points)
    follower.catch_up(regions.change())
    assert (regions.stages().keys(), regions.storage_ids()["unchanged"]) == (regions.tenants.keys(), unchanged)
    regions.force_after(follower)
    assert regions.standby.shard_of("deleted") is None


def test_force_applies_the_changes_of_tenants_that_no_follower_saw(regions):
    regions.start(["moved", "deleted"], count=2).following().terminate()
    regions.add_tenant("created")
    regions.primary.move("moved", 1)
    delete_tenant(regions.primary, regions.tenants.pop("deleted").name)
    regions.change()
    regions.assert_promoted(regions.follower("force"))


def test_tenant_without_a_full_copy_lags_and_fails_the_promotion(regions):
    follower = regions.start().following()
    with follower.paused():
        regions.add_tenant("late")
        points = regions.change()
        (manifest,) = regions.files("tenants/late.*/full/*/manifest_*")
        manifest.unlink()
    assert not follower.reach({"acme": points["acme"]})["current"]
    follower.wait_for("the new tenant", lambda status: "late" in status["tenants"])
    assert (follower.points()["late"], follower.status()["current"]) == (None, False)
    follower.terminate()
    promotion = regions.follower("force")
    assert regions.differences(promotion, REFUSED) == {"acme": [], "other": []}
    assert [failure["tenant"] for failure in promotion.finish(REFUSED)["failures"]] == ["late"]


def test_restored_tenant_keeps_its_stage_until_its_new_copy_is_complete(regions):
    follower = regions.start().following()
    before = now()
    follower.catch_up(regions.change())
    stage, manifests = regions.stages()["acme"], regions.files("tenants/*/full/*/manifest_*")
    with follower.paused():
        restore_primary(regions, before, "--tenant=acme")
        points = regions.change()
        (manifest,) = regions.files("tenants/*/full/*/manifest_*") - manifests
        hidden = manifest.rename(regions.directory / "manifest")
    follower.reach({"other": points["other"]})
    assert regions.stages()["acme"] == stage
    hidden.rename(manifest)
    follower.catch_up(points)
    regions.force_after(follower)


def test_stage_is_kept_if_its_tenant_disappears_without_a_marker(regions):
    regions.start().following().terminate()
    storage_ids, records = regions.storage_ids(), regions.tenants["acme"].records()
    delete_tenant(regions.primary, regions.tenants.pop("acme").name)
    points = regions.change()
    (marker,) = regions.files("tenants/acme.*/deleted_*")
    shutil.rmtree(marker.parent)
    follower = regions.follower()
    follower.reach(points)
    follower.reach(regions.change())
    follower.terminate()
    assert regions.storage_ids() == storage_ids
    assert regions.follower("force").warned("stale", "acme")
    assert regions.adopt("acme").records() == records


@pytest.mark.parametrize("remedy", ["force", "restore", "writer"])
def test_stages_are_kept_when_the_primary_loses_data(regions, remedy):
    regions.start(["acme"])
    with volumes.rolled_back(regions.primary[0]):
        regions.add_tenant("lost")
        regions.change()
        follower = regions.following()
        before, records = now(), {name: tenant.records() for name, tenant in regions.tenants.items()}
    storage_ids, points = regions.storage_ids(), follower.points()
    del regions.tenants["lost"]
    regions.change()
    if remedy != "force":
        follower.terminate()
        follower = regions.follower()
    follower.problem("PointNotCovered", "AmbiguousSource")
    follower.terminate()
    assert regions.storage_ids() == storage_ids
    assert {name: stage["seal"]["pointMs"] for name, stage in regions.stages().items()} == points
    if remedy == "force":
        assert regions.follower("force").warned("stale", "acme")
    elif remedy == "restore":
        restore_primary(regions, before)
        regions.add_tenant("lost")
        regions.back_up()
        # The backup only shows that a tenant was restored if it existed before.
        restore_primary(regions, before, "--tenant=lost")
        regions.following().terminate()
        regions.follower("force").finish()
    else:
        writer = f"--writer={max(regions.repository.glob('*/0/*')).name}"
        follower = regions.follower("follow", writer)
        follower.reach(regions.change())
        assert regions.storage_ids()["lost"] == storage_ids["lost"]
        # The stage of a lost tenant stays until the backup shows a deletion.
        regions.add_tenant("lost")
        regions.back_up()
        delete_tenant(regions.primary, regions.tenants.pop("lost").name)
        follower.catch_up(regions.change())
        follower.terminate()
        regions.follower("force", writer).finish()
        records = {"acme": regions.tenants["acme"].records()}
    assert {name: regions.adopt(name).records() for name in records} == records


def test_force_does_not_load_a_primary_that_returns_to_an_earlier_state(regions):
    regions.start(["acme"])
    with volumes.rolled_back(regions.primary[0]):
        regions.change()
        regions.following().terminate()
        regions.change()
        records = regions.tenants["acme"].records()
    regions.change()
    assert regions.follower("force").warned("stale", "acme")
    assert regions.adopt("acme").records() == records


def test_empty_tenant_with_the_name_of_a_lost_one_replaces_no_stage(regions):
    regions.start(["acme"])
    with volumes.rolled_back(regions.primary[0]):
        regions.add_tenant("lost").put(key="value")
        regions.change()
        regions.following().terminate()
        before, records = now(), regions.tenants["lost"].records()
    regions.back_up()
    restore_primary(regions, before, "--tenant=acme")
    regions.add_tenant("lost")
    points, follower = regions.back_up(), regions.follower()
    problems = follower.reach({"acme": points["acme"]})["problems"]
    assert [(problem.get("tenant"), problem["reason"]) for problem in problems] == [("lost", "PointNotCovered")]
    follower.terminate()
    assert regions.follower("force").warned("stale", "lost")
    assert regions.adopt("lost").records() == records


@pytest.mark.parametrize(("shard", "remaining"), [(0, "other"), (1, "acme")])
def test_shard_without_a_backup_is_a_problem(regions, shard, remaining):
    points = regions.start(count=2).back_up()
    shutil.rmtree(regions.repository / regions.primary.cluster_id / str(shard))
    follower = regions.follower()
    assert not follower.reach({remaining: points[remaining]})["current"]
    assert f"shard {shard}" in follower.problem("NoBackup")["message"]
    follower.catch_up(regions.back_up())


def test_stages_are_kept_when_a_copy_of_the_primary_writes_to_the_repository(regions):
    regions.start(["acme"])
    with volumes.rolled_back(regions.primary[0]):
        regions.change()
        regions.following().terminate()
        stages, records = regions.storage_ids(), regions.tenants["acme"].records()
    for _ in range(2):
        regions.change("--writer=rehearsal")
    follower = regions.follower()
    assert "writer" in follower.problem("AmbiguousSource")["message"]
    follower.terminate()
    assert regions.storage_ids() == stages
    regions.follower("force").finish()
    assert regions.adopt("acme").records() == records
