"""A planned promotion needs proof that the primary is read-only now. An earlier read-only recovery point is none."""

import re
import time

import pytest
from backups.bucket import error
from backups.standby.regions import put_tenant
from harness.programs import wait_for

pytestmark = pytest.mark.slow

LATE_KEYS = {f"late-{number}": "acknowledged" for number in range(100)}


def assert_holds(promotion, promoted=()):
    """Allows for several listings, in which no further tenant must be committed."""
    promotion.wait_for("the listing", lambda status: status["listed"])
    time.sleep(4)
    assert (promotion.process.poll(), promotion.logged("promoted")) == (None, list(promoted)), promotion.log_tail()


def write_between_read_only_periods(regions, name):
    regions.set_access(name, "ReadWrite")
    regions.tenants[name].put(**LATE_KEYS)
    regions.set_access(name, "ReadOnly")


def withhold_points(regions, count):
    """Makes backups, and removes their increments. Returns a function that puts back the next plain recovery point."""
    before = regions.files("changes/*")
    for _ in range(count):
        regions.back_up()
    withheld = {path: path.read_bytes() for path in sorted(regions.files("changes/*") - before)}
    for path in withheld:
        path.unlink()
    points = (path for path in withheld if ".point." in path.name)

    def deliver():
        path = next(points)
        (regions.directory / "upload").write_bytes(withheld[path])
        (regions.directory / "upload").rename(path)

    return deliver


@pytest.mark.parametrize(
    ("clock", "late_points"),
    [(-60, 1), (0, 2), (-60, 3)],
    ids=["slow_upload_and_clock_skew", "replicated_bucket", "replicated_bucket_and_clock_skew"],
)
def test_read_only_points_that_arrive_late_are_no_proof(regions, shifted, clock, late_points):
    regions.start(["acme"]).set_access("acme", "ReadOnly")
    regions.following().terminate()
    deliver = withhold_points(regions, late_points)
    write_between_read_only_periods(regions, "acme")
    promotion = regions.follower("promote", variables=shifted(clock))
    assert_holds(promotion)
    for _ in range(late_points):
        deliver()
    assert_holds(promotion)
    regions.agent()
    regions.assert_promoted(promotion)["acme"].put(after="the promotion")


def test_resumed_promotion_needs_new_proof(regions):
    for name in regions.start().tenants:
        regions.set_access(name, "ReadOnly")
    regions.following().terminate()
    # An earlier run was killed after this commit.
    stage = regions.stages()["acme"]
    step = {"commit": {"tenant": "acme", "storageId": stage["storageId"], "round": stage["round"], "warning": ""}}
    wait_for("the commit", lambda: regions.standby[0].call("POST", "transfers/standby", json={"id": "standby", "step": step}).is_success)
    write_between_read_only_periods(regions, "other")
    promotion = regions.follower("promote")
    assert_holds(promotion, promoted=["acme"])
    regions.agent()
    regions.assert_promoted(promotion)


def test_promotion_waits_for_a_shard_that_was_empty_at_its_last_point(regions):
    regions.start(["acme"], count=2).set_access("acme", "ReadOnly")
    regions.following().terminate()
    shard = regions.primary[1]
    regions.add_tenant("late", shard=1).put(**LATE_KEYS)
    put_tenant(shard, "late", access="ReadOnly")
    shard.member().kill()
    regions.agent()
    promotion = regions.follower("promote")
    promotion.wait_for("the empty shard as the reason", lambda status: "shard 1" in (status["waiting"] or ""))
    assert_holds(promotion)
    shard.resume(*shard.members)
    regions.assert_promoted(promotion)


def test_idle_shards_get_a_point_at_every_interval_only_while_they_are_read_only(regions):
    def points():
        return [len(list(regions.repository.glob(f"*/{shard}/*/changes/*.point.*"))) for shard in (0, 1)]

    regions.start(["acme"], count=2).back_up()
    before = points()
    regions.agent()
    wait_for("the first points of the agent", lambda: all(map(int.__gt__, points(), before)))
    idle = points()
    time.sleep(4)
    assert sum(points()) <= sum(idle) + 2
    regions.set_access("acme", "ReadOnly")
    wait_for("frequent points of both shards", lambda: min(points()) >= max(idle) + 6)


def test_promotion_waits_while_a_tenant_cannot_reach_the_fresh_point(regions):
    bucket = regions.use_bucket()
    regions.start(["acme"]).set_access("acme", "ReadOnly")
    regions.following().terminate()
    write_between_read_only_periods(regions, "acme")
    # Only the increment with the writes spans two positions.
    spans_changes = re.compile(r"/changes/([\d-]+)_(?!\1)")
    regions.agent()
    point = time.time() * 1000 + 3_000
    wait_for("later points", lambda: regions.points()["acme"] > point)
    refusal = error(403, "AccessDenied")
    bucket.rule = lambda request: refusal if request.verb == "GET" and spans_changes.search(request.key) else None
    promotion = regions.follower("promote")
    promotion.wait_for("the tenant as the reason", lambda status: "has not reached" in (status["waiting"] or ""))
    bucket.rule = lambda _: None
    regions.assert_promoted(promotion)
