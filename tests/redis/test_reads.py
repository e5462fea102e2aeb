"""Read-only commands run beside the tenant's rounds."""

import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.redis_wire import Wire


def test_reads_of_every_size_see_the_connections_own_writes(tenant, new_tenant):
    """The sizes are within the budget of a task, within that of one run on a thread, and beyond it."""

    def check(tenant, name):
        wire = Wire(tenant)
        for size in (1, 5_000, 60_000):
            value = (tenant.name + name).encode().ljust(size, b"v")
            wire.pipeline(["SET", name, value], ["HSET", "shared", name, value])
            reads = [f"GET {name}", f"HGET shared {name}", f"MGET absent {name}"]
            assert wire.pipeline(*reads * 10) == [value, value, ["$-1", value]] * 10

    with ThreadPoolExecutor() as threads:
        list(threads.map(check, [tenant, tenant, new_tenant()], "aba"))


def test_rest_write_replaces_a_decoded_collection(group, tenant):
    wire, headers = Wire(tenant), {"Content-Type": "application/vnd.kv.hash+json"}
    for letter in "ab":
        assert group.request("PUT", "keys/h", tenant.name, headers=headers, json={"f": letter * 2_000}).is_success
        assert wire("HGET h f") == letter.encode() * 2_000


def test_read_reports_its_miss(tenant):
    wire, subscriber = Wire(tenant), Wire(tenant)
    assert wire("CONFIG SET notify-keyspace-events Em") == "+OK"
    subscriber("SUBSCRIBE __keyevent@0__:keymiss")
    assert wire("HGET absent f") == "$-1"
    assert subscriber("PING") == [b"message", b"__keyevent@0__:keymiss", b"absent"]


def test_read_after_a_publish_waits_for_the_commit(tenant):
    """A client that subscribes too late for the message must get the value. Celery reads it without waiting for the confirmation."""
    script = """
    local function now() local time = redis.call('TIME') return time[1] + time[2] / 1e6 end
    redis.call('SET', KEYS[1], 'done') redis.call('PUBLISH', KEYS[1], 'done')
    local finish = now() + ARGV[1]
    while now() < finish do end
    """
    writer, reader = Wire(tenant), Wire(tenant)
    for attempt, duration in enumerate([0.1, 0.2, 0.4] + [0.8] * 60):
        writer.send(["EVAL", script, 1, key := f"result{attempt}", duration])
        time.sleep(duration / 2)
        asked_at = time.monotonic()
        reader.send(f"GET {key}")
        assert writer.read() == "$-1"
        published_by = time.monotonic() - duration
        value = reader.read()
        # On a slow machine, the read may precede the PUBLISH. Such an attempt proves nothing.
        if published_by < asked_at:
            assert value == b"done"
            return
    pytest.fail("no read was sent between the PUBLISH and the commit")


def test_subscription_waits_for_a_script_that_has_published(tenant):
    script = """
    local function now() local time = redis.call('TIME') return time[1] + time[2] / 1e6 end
    local first, finish = redis.call('PUBLISH', ARGV[1], 'first'), now() + 0.4
    while now() < finish do end
    return {first, redis.call('PUBLISH', ARGV[1], 'second')}
    """
    writer = Wire(tenant)
    for attempt in range(100):
        subscriber, channel = Wire(tenant), f"news{attempt}"
        writer.send(["EVAL", script, 0, channel])
        time.sleep(0.2)
        subscriber.send(f"SUBSCRIBE {channel}")
        recipients = writer.read()
        assert subscriber.read() == [b"subscribe", channel.encode(), ":1"]
        # On a slow machine, the subscription may precede the script.
        if recipients != [":1", ":1"]:
            assert recipients == [":0", ":0"]
            return
    pytest.fail("every subscription preceded the script")
