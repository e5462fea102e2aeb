"""PUBSUB, sharded pub/sub, and late subscribers of Celery's results."""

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


@pytest.mark.interop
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


def store_result(worker, name, value):
    assert worker.pipeline("MULTI", ["SETEX", name, 600, value], ["PUBLISH", name, value], "EXEC")[-1] == ["+OK", ":0"]


def first_messages(tenant, *names):
    """Returns what a new subscriber gets at once, by channel."""
    subscriber = Wire(tenant)
    subscriber.send(["SUBSCRIBE", *names], "PING end")
    frames = list(iter(subscriber.read, [b"pong", b"end"]))
    assert [frame[0] for frame in frames[: len(names)]] == [b"subscribe"] * len(names)
    subscriber.send("RESET")
    assert subscriber.read() == "+RESET"
    return {channel.decode(): payload for _, channel, payload in frames[len(names) :]}


def test_late_subscriber_gets_the_last_celery_result_but_no_other_message(tenant, new_tenant):
    worker, stranger, name = Wire(tenant), new_tenant(), "app:celery-task-meta-1"
    for channel, value in ((name, "STARTED"), (name, "SUCCESS"), ("other", "old")):
        store_result(worker, channel, value)
    assert first_messages(tenant, name, "other", "celery-task-meta-2") == {name: b"SUCCESS"}, "the late subscriber has missed its result"
    assert first_messages(stranger, name) == {}


@pytest.mark.parametrize("removal", ["DEL celery-task-meta-1", "SET celery-task-meta-1 other", "FLUSHDB"])
def test_late_subscriber_gets_no_result_whose_key_has_changed(tenant, removal):
    worker = Wire(tenant)
    assert worker("SELECT", 1) == "+OK"
    store_result(worker, "celery-task-meta-1", "SUCCESS")
    assert worker.pipeline(removal)[0] in (":1", "+OK")
    assert first_messages(tenant, "celery-task-meta-1") == {}, "a task with the same id would get the old result"


@pytest.mark.parametrize(
    ("method", "resource", "options"),
    [
        ("DELETE", "keys/celery-task-meta-1", {}),
        ("PUT", "keys/celery-task-meta-1", {"content": "other"}),
        ("DELETE", "keys", {"params": {"prefix": "celery-task-meta-1"}}),
    ],
)
def test_late_subscriber_gets_no_result_whose_key_has_changed_over_rest(group, tenant, new_tenant, method, resource, options):
    names, neighbour = ["celery-task-meta-1", "celery-task-meta-2"], new_tenant()
    for name in names:
        for owner in (tenant, neighbour):
            store_result(Wire(owner), name, "SUCCESS")
    assert group.request(method, resource, tenant.name, **options).is_success
    assert list(first_messages(tenant, *names)) == names[1:], "a task with the same id would get the old result"
    assert list(first_messages(neighbour, *names)) == names


def test_results_for_late_subscribers_are_bounded(tenant):
    worker, names = Wire(tenant), [f"celery-task-meta-{number}" for number in range(4)]
    for name, size in zip(names, (400_000, 400_000, 400_000, 1 << 20), strict=True):
        store_result(worker, name, b"x" * size)
    kept = first_messages(tenant, *names)
    assert names[2] in kept and not {names[0], names[3]} & set(kept), "more than 1 MiB of results is kept"
