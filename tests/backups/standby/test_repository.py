"""A standby keeps its stages, and is not current, while the repository is incomplete, damaged or unreachable."""

import itertools
import json
import random
import re
import threading
import time

import pytest
from backups.bucket import DROP, error
from backups.site import REFUSED, flip
from backups.standby.regions import export
from harness.programs import TIMEOUT, background, wait_for
from harness.shards import checked

pytestmark = pytest.mark.slow


def first_of_two_increments(regions):
    """Returns the object of one change, and the recovery points after another."""
    known = regions.files("changes/*")
    regions.change()
    return min(regions.files("changes/*") - known), regions.change()


def hold(regions, bucket, is_held):
    """Leaves some requests without a response. Returns the event that ends this."""
    released = threading.Event()
    regions.callback(released.set)
    bucket.rule = lambda request: DROP if is_held(request) and not released.wait(4 * TIMEOUT) else None
    return released


def test_new_full_copy_during_an_outage_of_the_follower_causes_no_reload(regions):
    regions.start().following().terminate()
    for flags in ([], ["--full"], []):
        regions.change(*flags)
    assert len(regions.files("tenants/acme.*/full/*/manifest_*")) == 2
    follower = regions.following()
    assert follower.logged("loaded") == []
    regions.force_after(follower)


def test_pruned_increments_cause_a_reload(regions, shifted):
    regions.start().following().terminate()
    regions.tenants["acme"].client().delete("first")
    increment, _ = first_of_two_increments(regions)
    regions.change("--full")
    regions.run("prune", "--retention=1s", "--now", variables=shifted(3600))
    assert not increment.exists()
    follower = regions.following()
    assert follower.logged("loaded") == ["acme", "other"]
    regions.force_after(follower)


def test_late_increment_is_awaited_and_not_skipped(regions):
    follower = regions.start().following()
    before = follower.points()
    with follower.paused():
        increment, points = first_of_two_increments(regions)
        hidden = increment.rename(regions.directory / "late")
    assert follower.problem("Damaged")["tenant"] in regions.tenants
    assert follower.points() == before
    hidden.rename(increment)
    follower.catch_up(points)
    assert follower.logged("loaded") == ["acme", "other"]
    regions.force_after(follower)


def test_damaged_increment_is_marked_and_replaced_by_a_full_copy(regions):
    follower = regions.start().following()
    stages = regions.stages()
    with follower.paused():
        increment, _ = first_of_two_increments(regions)
        flip(increment)
    assert follower.problem("Damaged")["tenant"] in regions.tenants
    wait_for("the marker", lambda: regions.files(f"damaged/changes/{increment.name}"))
    assert regions.stages() == stages
    follower.catch_up(regions.change())
    regions.force_after(follower)


@pytest.mark.parametrize("fault", ["damaged", "missing"])
def test_force_stops_before_an_unusable_increment_and_warns(regions, fault):
    regions.start().following().terminate()
    regions.change()
    records = regions.tenants["acme"].records()
    increment, _ = first_of_two_increments(regions)
    flip(increment) if fault == "damaged" else increment.unlink()
    assert regions.follower("force").warned("stale", "acme")
    assert regions.adopt("acme").records() == records


def test_damaged_full_copy_delays_no_other_tenant(regions):
    points = regions.start().back_up()
    flip(*regions.files("tenants/acme.*/full/*/000000.*"))
    follower = regions.follower()
    assert follower.problem("Damaged")["tenant"] == "acme"
    assert follower.reach({"other": points["other"]})["tenants"]["acme"]["pointMs"] is None
    follower.catch_up(regions.change())
    regions.force_after(follower)


def add_foreign_record(regions):
    """Loads a record that the primary never had into the stage of `acme`."""
    stage, record = regions.stages()["acme"], json.loads(export(regions.tenants["acme"]).splitlines()[0])
    query = {"storageId": stage["storageId"], "round": stage["round"], "tenant": "acme"}
    checked(regions.standby[0].call("POST", "transfers/load", params=query, content=json.dumps(record | {"key": "foreign"}) + "\n"))


@pytest.mark.parametrize("outcome", ["replaced", "named"])
def test_stage_whose_fingerprint_differs_is_not_promoted_silently(regions, outcome):
    bucket = regions.use_bucket()
    regions.start().following().terminate()
    add_foreign_record(regions)
    regions.change()
    regions.following().terminate()
    storage_ids, downloads = regions.storage_ids(), itertools.count()
    # The first download is that of the verification, and the second that of the new stage.
    released = hold(regions, bucket, lambda request: re.search(r"/acme\..*/000000\.", request.key) and next(downloads) > 0)
    follower = regions.follower("follow", "--verify-interval=1s")
    follower.wait_for("a verification", lambda status: status["problems"] or "acme" in follower.logged("verified"))
    assert "acme" not in follower.logged("verified")
    assert (follower.problem("Damaged")["tenant"], regions.storage_ids()) == ("acme", storage_ids)
    wait_for("the second stage", lambda: staged(regions.standby[0], "standby"))
    if outcome == "named":
        follower.terminate()
        promotion = regions.force_without_repository()
        assert (promotion.warned("differ", "acme"), promotion.warned("differ", "other")) == (True, False)
    else:
        released.set()
        follower.catch_up(regions.change())
        assert follower.logged("loaded") == ["acme"]
        regions.force_after(follower)


def test_promote_waits_if_it_cannot_read_the_increments_after_a_read_only_point(regions):
    regions.start(["acme"]).set_access("acme", "ReadOnly")
    regions.following().terminate()
    regions.set_access("acme", "ReadWrite")
    increment, _ = first_of_two_increments(regions)
    flip(increment)
    promotion = regions.follower("promote")
    promotion.problem("Damaged")
    promotion.wait_for("the marker", lambda status: status["waiting"] and regions.files("damaged/changes/*"))
    regions.set_access("acme", "ReadOnly")
    regions.back_up()
    regions.agent()
    regions.assert_promoted(promotion)


def test_refusing_bucket_is_reported_and_a_read_only_one_suffices(regions):
    bucket = regions.use_bucket()
    follower = regions.start().following()
    bucket.rule = lambda _: error(403, "AccessDenied")
    follower.problem("AccessDenied")
    with follower.paused():
        bucket.rule = lambda _: None
        points = regions.change()
        bucket.rule = lambda request: None if request.verb in ("GET", "LIST") else error(403, "AccessDenied")
    follower.catch_up(points)
    assert follower.logged("loaded") == ["acme", "other"]
    regions.force_after(follower)


@pytest.mark.parametrize("verbs", ["LIST GET", "GET"])
def test_force_commits_the_stages_as_they_are_if_the_bucket_is_silent(regions, verbs):
    bucket = regions.use_bucket()
    regions.start().following().terminate()
    regions.change()
    released = hold(regions, bucket, lambda request: request.verb in verbs)
    promotion = regions.follower("force")
    wait_for("the end of the promotion", lambda: promotion.process.poll() is not None)
    assert promotion.warned("stale", "acme") and promotion.warned("stale", "other")
    released.set()
    assert regions.differences(promotion) == {"acme": [], "other": []}
    assert regions.adopt("acme").records() == {"first": "acme"}


def add_second_part(tenant):
    """Makes the tenant large, so that its full copy has the part 000001."""
    tenant.put(**{f"large{number}": random.Random(number).randbytes(900_000) for number in range(7)})


def staged(shard, transfer):
    return [one["tenant"] for one in checked(shard.call("POST", "transfers/list", json={"id": transfer}))]


def test_loaded_tenants_follow_during_a_load_and_sigterm_drops_only_that_load(regions):
    bucket = regions.use_bucket()
    follower = regions.start().following()
    storage_ids = regions.storage_ids()
    add_second_part(regions.add_tenant("large"))
    released = hold(regions, bucket, lambda request: request.verb == "GET" and "/000001." in request.key)
    agent = regions.agent()
    wait_for("the load", lambda: "large" in staged(regions.standby[0], "standby"))
    regions.tenants["acme"].put(second="2")
    wait_for("the new record", lambda: regions.stages()["acme"]["keys"] == 2)
    assert not follower.status()["current"]
    follower.terminate()
    assert regions.storage_ids() == storage_ids
    assert "large" not in staged(regions.standby[0], "standby")
    agent.kill()
    released.set()
    regions.assert_promoted(regions.follower("force"))


def test_follower_leaves_the_load_of_an_overlapping_one_alone(regions):
    bucket = regions.use_bucket()
    add_second_part(regions.start(["large"]).tenants["large"])
    points, shard, selector = regions.back_up(), regions.standby[0], {"id": "standby", "tenant": "large"}
    released = hold(regions, bucket, lambda request: request.verb == "GET" and "/000001." in request.key)
    follower = regions.follower()
    wait_for("the load", lambda: "large" in staged(shard, "standby"))
    other = shard.call("POST", "transfers/stage", json=selector | {"bytes": 0}).json()
    released.set()
    # Allows for the failure of the load, and for a retry.
    time.sleep(5)
    assert shard.call("POST", "transfers/drop", json=selector).json() == [other]
    follower.catch_up(points)


def test_force_commits_each_tenant_when_it_is_ready_and_an_interruption_hides_none(regions):
    bucket = regions.use_bucket()
    regions.start().following().terminate()
    add_second_part(regions.add_tenant("large"))
    regions.back_up()
    released = hold(regions, bucket, lambda request: request.verb == "GET" and "/000001." in request.key)
    promotion = regions.follower("force")
    promotion.wait_for("the small tenants", lambda _: promotion.logged("promoted") == ["acme", "other"])
    promotion.kill()
    assert [failure["tenant"] for failure in regions.follower().finish(REFUSED)["failures"]] == ["large"]
    promotion = regions.follower("promote")
    promotion.wait_for("the large tenant", lambda status: "large" in (status["waiting"] or ""))
    promotion.terminate()
    released.set()
    regions.assert_promoted(regions.follower("force", "--transfer=another"))


@pytest.mark.parametrize("flags", [[], ["--standby=force"]], ids=["restore", "standby"])
def test_large_tenants_load_on_all_shards_at_once(regions, flags):
    bucket = regions.use_bucket()
    regions.standby = regions.new_cluster(count=3)
    for tenant in regions.start(["a", "b", "c", "d"]).tenants.values():
        add_second_part(tenant)
    regions.back_up()
    released = hold(regions, bucket, lambda request: request.verb == "GET" and "/000001." in request.key)
    with background(regions.command("restore", "--transfer=large", *flags), env=regions.variables) as restore:
        wait_for("one load on each shard", lambda: [len(staged(shard, "large")) for shard in regions.standby.shards] == [1, 1, 1])
        released.set()
        assert restore.wait(2 * TIMEOUT) == 0
    for name, tenant in regions.tenants.items():
        assert regions.adopt(name).records() == tenant.records()
