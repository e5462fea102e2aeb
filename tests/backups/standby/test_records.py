"""A promoted tenant has the primary's records, tombstones and settings."""

import time

import pytest
from backups.site import IDENTITY, RECIPIENT
from backups.standby.regions import load
from backups.standby.workload import Workload
from compat import redis_data
from harness.programs import wait_for
from harness.redis_wire import Wire
from harness.shards import checked
from moves.paged import ELEMENTS, wait_until_reaped

pytestmark = pytest.mark.slow


def test_transactions_expiry_and_collections_are_followed_and_verified(regions):
    acme, other = regions.start(count=2).tenants.values()
    workload = Workload(acme, seed=0, elements=200)
    follower = regions.following("--verify-interval=1s")
    redis_data.write(Wire(other), redis_data.small("small", 4_000_000_000_000) | redis_data.large(100, -1))
    agent = regions.agent()
    with workload.running(regions.primary):
        for _ in range(4):
            workload.wait_for_writes(15)
            now_ms = time.time() * 1000
            follower.reach({"acme": now_ms})
            follower.wait_for("a verification", lambda status, now_ms=now_ms: (status["tenants"]["acme"]["verifiedMs"] or 0) > now_ms)
    agent.kill()
    follower.catch_up(regions.back_up())
    assert follower.logged("loaded") == ["acme", "other"]
    promoted = regions.force_after(follower)
    assert workload.lost_writes(promoted["acme"]) == []
    assert promoted["acme"].client().xpending("stream", "workers") == acme.client().xpending("stream", "workers")
    assert redis_data.read(Wire(promoted["other"])) == redis_data.read(Wire(other))


@pytest.mark.parametrize("prefix", ["deleted/", ""])
def test_pending_range_delete_hides_its_records_after_the_promotion(regions, prefix):
    acme = regions.start().tenants["acme"]
    follower = regions.following()
    # The primary removes the records in the background, so the backup must be faster than that.
    for count in (20_000, 100_000, 400_000):
        acme.client().rpush("deleted/paged", *ELEMENTS)
        load(acme, ((f"deleted/{number}", "") for number in range(count)))
        follower.catch_up(regions.back_up())
        checked(acme.call("DELETE", "keys", params={"prefix": prefix} if prefix else {"all": "true"}))
        acme.client().rpush("deleted/9999", *ELEMENTS)
        follower.catch_up(regions.back_up())
        if ranges := regions.stages()["acme"]["seal"]["ranges"]:
            break
        assert regions.stages()["acme"]["keys"] <= 2
    assert ranges, "no recovery point had a pending range delete"
    follower.terminate()
    follower = regions.follower("follow", "--verify-interval=1s")
    follower.wait_for("a verification", lambda _: "acme" in follower.logged("verified") + follower.logged("loaded"))
    assert follower.logged("loaded") == []
    promoted = regions.force_after(follower)["acme"]
    wait_for("the release of the quota", lambda: regions.standby[0].report("acme")["usage"]["keys"] == (2 if prefix else 1))
    assert wait_until_reaped(regions.standby[0], promoted) == {"deleted/9999"}


@pytest.mark.parametrize("expiry", ["in the stage", "before the load"])
def test_paged_key_is_renewed_after_it_has_expired_on_the_standby(regions, expiry):
    client = regions.start().tenants["acme"].client()
    follower = regions.following() if expiry == "in the stage" else None
    # On an overloaded machine, the key may expire on the primary too.
    for seconds in (4, 16, 64):
        for key in ("renewed", "expired"):
            client.pipeline().delete(key).rpush(key, *ELEMENTS).expire(key, seconds).execute()
        points = regions.back_up()
        if client.persist("renewed"):
            break
    wait_for("the expiry", lambda: not client.exists("expired"))
    follower = follower or regions.follower()
    follower.catch_up(points)
    wait_for("the expiry in the stage", lambda: regions.stages()["acme"]["keys"] == 1)
    follower.catch_up(regions.back_up())
    promoted = regions.force_after(follower)["acme"]
    assert wait_until_reaped(regions.standby[0], promoted) == {"renewed"}
    assert promoted.client().lrange("renewed", 0, -1) == ELEMENTS


def test_tombstones_are_kept_and_no_revision_is_used_twice(regions):
    acme = regions.start().tenants["acme"]
    keys = ["loaded", "followed", "range/a", "expired"]
    for key in keys[:3]:
        assert acme.call("PUT", f"keys/{key}?timestamp=20", content="new").is_success
    assert acme.call("DELETE", "keys/loaded?timestamp=30").is_success
    follower = regions.following()
    assert acme.call("PUT", "keys/expired?timestamp=20&ttl=1s", content="new").is_success
    assert acme.call("DELETE", "keys/followed?timestamp=30").is_success
    assert acme.call("DELETE", "keys?prefix=range/").is_success
    wait_for("the expiry", lambda: "expired" not in acme.records())
    follower.catch_up(regions.back_up())
    promoted = regions.force_after(follower)["acme"]
    assert {key: promoted.call("PUT", f"keys/{key}?timestamp=10", content="old").status_code for key in keys} == dict.fromkeys(keys, 409)
    load(acme, ((f"late/{number}", "") for number in range(1_000)))
    late, new = (int(tenant.call("PUT", "keys/next", content="").headers["KV-Revision"]) for tenant in (acme, promoted))
    assert new > late


@pytest.mark.parametrize("method", ["standby", "restore"])
def test_users_and_notification_settings_are_carried(regions, method):
    early, late, disabled = regions.start(["early", "late", "disabled"]).tenants.values()
    for tenant in (early, disabled):
        tenant.client().config_set("notify-keyspace-events", "Ex")
    follower = regions.following() if method == "standby" else regions.back_up()
    late.client().config_set("notify-keyspace-events", "Ex")
    disabled.client().config_set("notify-keyspace-events", "")
    user = {"username": "ada", "password": "correct horse battery", "rules": [{"scopes": ["read"]}]}
    checked(late.call("POST", "/api/v1/auth/register", json=user))
    regions.back_up()
    points = regions.change()
    if method == "standby":
        follower.catch_up(points)
        regions.force_after(follower)
    else:
        regions.run("restore")
    for name, tenant in regions.tenants.items():
        assert regions.adopt(name).client().config_get("notify-keyspace-events") == tenant.client().config_get("notify-keyspace-events")
    late = regions.adopt("late")
    assert [user["username"] for user in checked(late.call("GET", "users"))["items"]] == ["ada"]
    subscriber = Wire(late)
    assert subscriber("SUBSCRIBE __keyevent@0__:expired")[2] == ":1"
    late.client().set("k", "v", px=1)
    assert subscriber.read()[2] == b"k"


def test_encrypted_backup_is_followed_only_with_its_key(regions, tmp_path):
    (tmp_path / "key").write_text(IDENTITY)
    recipient, identity = f"--recipient={RECIPIENT}", f"--identity={tmp_path / 'key'}"
    points = regions.start().back_up(recipient)
    follower = regions.follower()
    follower.problem("WrongKey")
    follower.terminate()
    assert not regions.files("damaged/**/*")
    follower = regions.follower("follow", identity)
    follower.catch_up(points)
    follower.catch_up(regions.change(recipient))
    follower.terminate()
    assert regions.follower("force", identity).finish()["warnings"] == []
    assert regions.adopt("acme").records() == regions.tenants["acme"].records()


def test_more_tenants_than_one_request_seals_are_followed(regions):
    follower = regions.start([f"tenant-{number}" for number in range(130)]).following()
    follower.catch_up(regions.change())
    follower.terminate()
    assert regions.follower("force").finish()["restored"] == 130
    for name, tenant in regions.tenants.items():
        assert regions.adopt(name).records() == tenant.records()


def test_tenant_with_its_own_increments_is_followed(regions):
    acme = regions.start().tenants["acme"]
    follower = regions.following()
    acme.put(**{f"large{number}": "x" * 1_000_000 for number in range(70)})
    follower.catch_up(regions.back_up())
    assert regions.files("tenants/acme.*/changes/*")
    checked(acme.call("DELETE", "keys?prefix=large1"))
    follower.catch_up(regions.change())
    assert follower.logged("loaded") == ["acme", "other"]
    regions.force_after(follower)
