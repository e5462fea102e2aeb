"""PUBSUB and sharded pub/sub."""

import pytest
from harness.redis_group import issue
from harness.redis_server import redis_server
from harness.redis_wire import Wire, kinds

QUERIES = [
    *(f"PUBSUB {shard}CHANNELS {pattern}" for shard in ("", "SHARD") for pattern in ("a*", "[b]", "a b")),
    *(f"PUBSUB {shard}NUMSUB {names}" for shard in ("", "SHARD") for names in ("", "a b c a")),
    *(f"{shard}PUBLISH {name} message" for shard in ("", "S") for name in "ab"),
    *("PUBSUB CHANNELS", "PUBSUB NUMPAT", "PUBSUB NUMPAT x", "PUBSUB other", "PUBSUB"),
    ["EVAL", "return {redis.call('SPUBLISH', 'a', 'm'), redis.call('PUBSUB', 'NUMPAT')}", 0],
]
CHANGES = ["SUNSUBSCRIBE", "SSUBSCRIBE a b a", "GET k", "SUBSCRIBE a", "PSUBSCRIBE *", "SUNSUBSCRIBE b c", "UNSUBSCRIBE", "SUNSUBSCRIBE"]


def transcript(server, protocol):
    wire, subscriber = Wire(server, login=False), Wire(server, login=False)
    assert wire("AUTH", "default", server.token) == subscriber("AUTH", "default", server.token) == "+OK"

    def exchange(command):
        subscriber.send(command, "PING end")
        return list(iter(subscriber.file.readline, b"end\r\n"))

    exchange(f"HELLO {protocol}")
    replies = [(exchange(change), wire.pipeline(*QUERIES)) for change in CHANGES]
    for flags in ("AKEnm", "mnKEdtexzhsl$", "g$lshzxet", "g$lshzxetd", "q", "K E", ""):
        replies += wire.pipeline(["CONFIG", "SET", "notify-keyspace-events", flags], "CONFIG GET notify-keyspace-events")
    return replies


@pytest.mark.needs_redis
@pytest.mark.parametrize("protocol", [2, 3])
def test_subscriptions_and_their_setting_equal_those_of_redis(tenant, tmp_path, protocol):
    with redis_server(tmp_path) as redis:
        assert transcript(tenant, protocol) == transcript(redis, protocol)


def test_shard_channels_have_their_own_names_and_counts(tenant):
    subscriber = Wire(tenant)
    assert [reply[2] for reply in subscriber.pipeline("SUBSCRIBE a", "SSUBSCRIBE a", "PSUBSCRIBE *")] == [":1", ":1", ":2"]
    assert Wire(tenant).pipeline("SPUBLISH a m", "PUBLISH a m") == [":1", ":2"]
    assert [subscriber.read()[0] for _ in range(3)] == [b"smessage", b"message", b"pmessage"]


def test_pubsub_shows_no_name_of_another_prefix_or_tenant(group, tenant, new_tenant):
    subscriber = Wire(tenant)
    for name in ("app:a", "secret"):
        subscriber.pipeline(f"SUBSCRIBE {name}", f"SUBSCRIBE __keyspace@0__:{name}", f"SSUBSCRIBE {name}", f"PSUBSCRIBE {name}*")
    queries = ["PUBSUB CHANNELS", "PUBSUB SHARDCHANNELS", "PUBSUB NUMPAT"]
    limited = Wire(issue(group, tenant, "app:", "read", "write"))
    channels, *others = limited.pipeline(*queries, "PUBSUB NUMSUB app:a")
    assert (sorted(channels), others) == ([b"__keyspace@0__:app:a", b"app:a"], [[b"app:a"], ":1", [b"app:a", ":1"]])
    refused = ["PUBSUB NUMSUB secret", "PUBSUB SHARDNUMSUB secret", "SPUBLISH secret m", "SSUBSCRIBE secret"]
    assert kinds(limited.pipeline(*refused)) == ["-NOPERM"] * 4
    for stranger in (new_tenant(), issue(group, tenant, "__", "read")):
        assert Wire(stranger).pipeline(*queries) == [[], [], ":0"]
