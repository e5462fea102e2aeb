"""A tenant keeps its keyspace notifications when its records get a new storage id."""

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
