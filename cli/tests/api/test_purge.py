"""`status` and `purge` for retained data. The tests play the operator's part."""

import pytest
from harness.cli.operated import finish, shard
from harness.cli.statuses import ago
from harness.kubernetes import VIEW


@pytest.fixture
def retained(prod):
    entry = {"name": "shop--cache", "owner": "shop/cache", "shard": 0, "storage": "500Ki", "since": ago(days=3, hours=1), "id": "0123abcd"}
    prod.report(retainedTenants=[entry], shards=[{**shard(), "retained": {"tenants": 3, "storage": "501Ki"}}])
    return prod


def test_status_shows_owner_size_and_age(status_reader, retained):
    text = " ".join(status_reader("status", "prod", code=None).text.split())
    assert "shop--cache shop/cache 0 500.00 KiB 3d" in text and "2 smaller ones" in text
    assert status_reader("status", "prod", "-o", "json", code=None).json()["retained"]["tenants"][0]["bytes"] == 500 << 10


def test_nothing_is_requested_without_confirmation_and_permission(kv, kv_as, retained):
    assert "500.00 KiB of Tenant shop/cache, retained for 3d" in kv("purge", "shop--cache", code=2).stderr
    unlisted = kv("purge", "live", "--yes", code=3).stderr
    assert "omits the 2 smallest" in unlisted and "deletionPolicy: Delete" in unlisted
    assert "patch kvclusters.kvfleet.dev" in kv_as(VIEW)("purge", "shop--cache", "--yes", code=5).stderr
    retained.maintain(paused=True)
    assert "paused" in kv("purge", "shop--cache", "--yes", code=4).stderr
    assert "purge" not in retained.maintenance()


@pytest.mark.parametrize(
    ("refusal", "code", "text"), [(None, 0, "purged tenant shop--cache"), ("it is in use", 4, "not purged: it is in use")]
)
def test_result_is_the_operators(kv, retained, refusal, code, text):
    with kv.background("purge", "shop--cache", "--yes") as purge:
        request = retained.await_maintenance("purge")
        assert (request["tenant"], request["ids"]) == ("shop--cache", ["0123abcd"])
        retained.report(purge={"request": request, "refusal": refusal})
        assert text in "".join(finish(purge, code))


def test_disappearance_or_an_earlier_result_is_no_success(kv, retained):
    with kv.background("purge", "shop--cache", "--yes", "--timeout=3s") as purge:
        request = retained.await_maintenance("purge")
        retained.report(retainedTenants=None, purge={"request": {**request, "requestedAt": ago(days=1)}})
        assert "may still take effect" in finish(purge, 7)[1]
    assert "purge of tenant shop--cache is pending" in kv("purge", "other", "--yes", code=4).stderr
