"""What Redis libraries do by themselves works with a tenant's default limits."""

import threading
import urllib.parse
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.redis_wire import Wire, kinds

TEN_YEARS = 10 * 365 * 86_400
SLIDING_WINDOW = """
local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]
redis.call('ZREMRANGEBYSCORE', KEYS[1], 0, now - 3600 * 1000000)
if redis.call('ZCARD', KEYS[1]) >= 20 then return 0 end
redis.call('ZADD', KEYS[1], now, now)
return 1"""


def test_a_sliding_window_admits_exactly_its_limit(tenant):
    start = threading.Barrier(16)

    def request(wire):
        start.wait()
        return [wire("EVAL", SLIDING_WINDOW, 1, "window") for _ in range(25)]

    with ThreadPoolExecutor(16) as pool:
        replies = [reply for some in pool.map(request, [Wire(tenant) for _ in range(16)]) for reply in some]
    assert (replies.count(":1"), replies.count(":0")) == (20, 380)


def test_a_key_has_expired_once_time_has_passed_its_expiry(tenant):
    wait = """local function ms() local time = redis.call('TIME') return time[1] * 1000 + time[2] / 1000 end
        local stop = ms() + 4 while ms() < stop do end"""
    replies = Wire(tenant).pipeline(*["SET k v PX 2", ["EVAL", wait, 0], "EXISTS k"] * 10)
    assert replies == ["+OK", "$-1", ":0"] * 10


@pytest.mark.parametrize("command", ["SET k v EX 315569520", "SETEX k 2147483647 v", "EXPIREAT k 4102444800", f"PEXPIREAT k {2**63 - 1}"])
def test_a_far_expiry_is_shortened_to_ten_years(tenant, command):
    wire = Wire(tenant)
    *_, (_, reply, ttl, expiry) = wire.pipeline("MULTI", "SET k v", command, "TTL k", "PEXPIRETIME k", "EXEC")
    assert reply in ("+OK", ":1")
    assert (ttl, wire("PEXPIRETIME k"), wire("GET k")) == (f":{TEN_YEARS}", expiry, b"v")


@pytest.mark.parametrize("length", [0, 513, 2049, 8189])
@pytest.mark.parametrize("database", [0, 3])
def test_empty_and_long_keys_are_stored(tenant, length, database):
    client, key = tenant.client(db=database), (b'SELECT "a" ' * 800)[:length]
    assert client.mset({key: 1, key[:-1] + b"~": 2})
    assert (client.get(key), client.incr(key), client.publish(key, "m")) == (b"1", 2, 0)
    assert sorted(client.scan_iter(count=1)) == [key, key[:-1] + b"~"]
    assert (client.delete(key), client.rpush(key, "x"), client.blpop([key])) == (1, 1, (key, b"x"))
    assert (client.set(key, 1), client.flushdb(), client.exists(key)) == (True, True, 0)


def test_rest_reads_lists_and_copies_the_longest_key(group, tenant, new_tenant):
    keys, copy = [" " * 8191 + last for last in "ab"], new_tenant()
    tenant.client().mset(dict.fromkeys(keys, "v"))
    assert group.request("GET", f"keys/{urllib.parse.quote(keys[0])}", tenant.name).text == "v"
    first = group.request("GET", "keys?limit=1", tenant.name).json()
    second = group.request("GET", f"keys?cursor={first['cursor']}", tenant.name).json()
    assert [item["key"] for item in first["items"] + second["items"]] == keys
    exported = group.request("GET", "export", tenant.name)
    assert group.request("POST", "import", copy.name, content=exported.content, headers={"content-type": "application/x-ndjson"}).is_success
    assert copy.client().mget(keys) == [b"v", b"v"]


def test_a_key_that_cannot_exist_is_absent(tenant):
    wire, longest = Wire(tenant), b"k" * 8192
    assert wire("SET", longest, 1) == "+OK"
    for key in (longest + b"k", b"\xff" * 100_000):
        assert wire("GET", key) == "$-1"
        replies = wire.pipeline("SET a 1", ["MGET", "a", key], ["HGETALL", key], ["EXPIRE", key, 9], ["DEL", "a", key], ["SET", key, 1])
        assert kinds(replies) == ["+OK", [b"1", "$-1"], [], ":0", ":1", "-ERR"]


def test_a_transaction_or_script_changes_thousands_of_keys(tenant):
    client, values = tenant.client(), {f"tag:{number}": b"%d" % number * 500 for number in range(1500)}
    transaction = client.pipeline()
    for key, value in values.items():
        transaction.set(key, value, ex=3600)
    assert transaction.execute() == [True] * 1500
    assert client.mget(values) == list(values.values())
    assert client.mset({f"tag:{number}": 1 for number in range(1500, 5000)})
    assert (client.eval("return redis.call('DEL', unpack(redis.call('KEYS', 'tag:*')))", 0), client.dbsize()) == (5000, 0)
    assert "10000 changed keys (spec.limits.maxBatchOperations)" in Wire(tenant)("MSET", *range(20_002))


def test_a_transaction_edits_thousands_of_capped_lists(tenant):
    client = tenant.client()
    for entry in ("old", "new"):
        transaction = client.pipeline()
        for key in range(3400):
            transaction.lpush(key, entry)
            if entry == "new":
                transaction.ltrim(key, 0, 0).expire(key, 3600)
        transaction.execute()
    assert client.lrange(3399, 0, -1) == [b"new"]


def test_another_client_evicts_no_loaded_script(group, tenant):
    wire, other = (Wire(tenant.through(group.leader())) for _ in range(2))
    wire("EVAL", "return 'kept'", 0)
    sha = wire("SCRIPT", "LOAD", "return 'kept'")
    assert other.pipeline(*(["EVAL", f"return {number}", 0] for number in range(1100))) == [f":{number}" for number in range(1100)]
    assert wire("EVALSHA", sha, 0) == b"kept"
    first, *_, last = other.pipeline(*(["SCRIPT", "LOAD", f"return {number}" + " " * 250_000] for number in range(40)))
    assert wire.pipeline(["SCRIPT", "EXISTS", first, last], ["EVALSHA", sha, 0]) == [[":0", ":1"], b"kept"]


def test_abandoned_scans_leave_the_cursor_of_another_client_valid(group, tenant):
    wire, other = (Wire(tenant.through(group.leader())) for _ in range(2))
    # With such keys, the cursors exceed the tenant's share of memory.
    _, (paused, _) = map(wire, [["MSET", "a" * 500, 1, "b", 1], "SCAN 0 COUNT 1"])
    other.pipeline(*["SCAN 0 COUNT 1"] * 3000)
    assert wire("SCAN", paused) == [b"0", [b"b"]]


def test_the_number_of_loaded_scripts_is_bounded(group, tenant):
    wire = Wire(tenant.through(group.leader()))
    first, second, *_ = wire.pipeline(*(["SCRIPT", "LOAD", f"return {number}"] for number in range(4096)))
    assert wire("SCRIPT", "EXISTS", first) == [":1"]
    last = wire("SCRIPT", "LOAD", "return -1")
    assert wire("SCRIPT", "EXISTS", first, second, last) == [":1", ":0", ":1"]


def test_thousands_of_channels_and_the_longest_name_are_subscribed(tenant):
    # Their confirmations exceed the size at which a connection stops reading.
    listener, wire, names = Wire(tenant), Wire(tenant), [b"%d" % number for number in range(5000)] + [b"\xff" * 8192]
    listener.send(["SUBSCRIBE", *names], ["SUBSCRIBE", b"c" * 8193])
    assert [listener.read() for _ in names] == [[b"subscribe", name, f":{count}"] for count, name in enumerate(names, 1)]
    assert "8192 bytes" in listener.read()
    assert kinds(wire.pipeline(["PUBLISH", names[-1], "m"], ["PUBLISH", b"c" * 8193, "m"])) == [":1", "-ERR"]
    assert listener.read() == [b"message", names[-1], b"m"]
