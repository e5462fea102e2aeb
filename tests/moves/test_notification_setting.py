"""A tenant keeps its keyspace notifications when its records get a new storage id."""


import pytest
from harness.redis_wire import Wire


def subscribe(tenant):
    subscriber = Wire(tenant)
    assert subscriber("SUBSCRIBE __keyevent@0__:expired")[2] == ":1"
    return subscriber


def test_notifications_continue_after_a_move(shards, tenant):
    assert Wire(tenant)("CONFIG SET notify-keyspace-events Ex") == "+OK"
    shards.move(tenant.name, 1)
    subscriber = subscribe(tenant)
    assert Wire(tenant)("SET k v PX 1") == "+OK"
    assert subscriber.read()[2] == b"k"


def test_notifications_continue_after_a_restore(site):
    site.back_up()
    assert Wire(site.acme)("CONFIG SET notify-keyspace-events Ex") == "+OK"
    subscriber = subscribe(site.acme)
    site.run("restore")
    assert Wire(site.acme)("SET k v PX 1") == "+OK"
    assert subscriber.read()[2] == b"k"


@pytest.mark.slow
def test_shard_below_the_feature_level_gets_no_notification_setting(new_shards):
    shards = new_shards(count=1)
    shards.flags = ["--max-level=7"]
    shards.resize(2)
    tenant = shards.new_tenant()
    assert Wire(tenant)("CONFIG SET notify-keyspace-events Ex") == "+OK"
    assert "keyspace notifications" in shards.run_mover(tenant.name, "--to=1", "--linger=0s", code=None).stderr
    assert shards.shard_of(tenant.name) == 0
