"""Redis commands obey the tenant's limits, and share their records with REST."""

import random
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.programs import wait_for
from harness.redis_wire import Wire, kinds


@pytest.mark.parametrize(
    ("limits", "command", "kind", "text"),
    [
        ({"quotaKeys": 3}, "MSET a 9 x 1 y 1 z 1", "-OOM", "maxmemory"),
        ({"quotaStorage": 2000}, "SET x " + "v" * 2000, "-OOM", "maxmemory"),
        ({"maxValueSize": 1024}, "MSET a 9 x " + "v" * 1025, "-ERR", "maxValueSize"),
        ({"maxValueSize": 1024}, "HSET x field " + "v" * 1025, "-ERR", "maxValueSize"),
        ({"quotaStorage": 3000}, ["RPUSH", "x", *["v" * 100] * 30], "-OOM", "maxmemory"),
        ({"maxKeyLength": 8}, "RENAME a 123456789", "-ERR", "maxKeyLength"),
        ({"maxBatchOperations": 2}, "MSET a 9 x 1 y 1", "-ERR", "maxBatchOperations"),
        ({"ttlMaxMs": 3_600_000}, "SET a 9 EX 3601", "-ERR", "ttl.max"),
        ({"ttlMaxMs": 3_600_000}, "PERSIST a", "-ERR", "ttl.max"),
        ({}, ["MSET", "a", 9, "k" * 8193, 1], "-ERR", "maxKeyLength"),
    ],
    ids=list("0123456789"),
)
def test_a_limit_fails_only_the_command_at_fault_and_all_of_it(new_tenant, limits, command, kind, text):
    wire = Wire(new_tenant(**limits))
    replies = wire.pipeline("INCR a", "INCR a", command, "INCR a", "MULTI", "INCR a", command, "EXEC", "GET a", "KEYS *")
    assert kinds(replies) == [":1", ":2", kind, ":3", "+OK", "+QUEUED", "+QUEUED", kind, b"3", [b"a"]]
    assert text in replies[2]


def test_expiry_follows_the_policy_and_has_no_minimum(group, new_tenant):
    tenant = new_tenant(ttlDefaultMs=1_800_000, ttlMaxMs=3_600_000)
    client = tenant.client()
    client.pipeline().sadd("default", "x").set("longest", 1, ex=3600).set("short", 1, px=1).rpush("list", 1).execute()
    assert 1500 < client.ttl("default") <= 1800 < client.ttl("longest") <= 3600
    expiries = [client.pexpiretime(key) for key in ("longest", "list")]
    assert (client.incr("longest"), client.rpush("list", 2), client.rename("list", "moved")) == (2, 2, True)
    assert [client.pexpiretime(key) for key in ("longest", "moved")] == expiries
    wait_for("the expiry", lambda: not client.exists("short"))
    assert group.request("GET", "keys/short", tenant.name).status_code == 404


def test_a_cache_evicts_what_redis_has_not_read(new_tenant):
    wire = Wire(new_tenant(quotaKeys=3, eviction="LeastRecentlyUsed"))
    assert [wire(command) for command in ("SADD a x", "SADD b x", "SADD c x", "SCARD a", "SADD d x")] == [":1"] * 5
    assert wire("KEYS *") == [b"a", b"c", b"d"]


def test_commands_over_the_rate_are_delayed_and_counted(group, new_tenant):
    client = new_tenant(rateLimit={"requestsPerSecond": 20, "burst": 1, "bytesPerSecond": None}).client()
    pipeline = client.pipeline(transaction=False)
    for _ in range(21):
        pipeline.time()
    first, *_, last = (seconds + micros / 1e6 for seconds, micros in [client.time(), *pipeline.execute()])
    assert last - first > 0.9
    metrics = group.http.get(f"http://127.0.0.1:{group.leader().metrics}/metrics").text
    assert 'kvfleet_http_requests_total{route="redis",method="TIME",status="200"' in metrics


def test_records_of_rest_keep_their_attributes(group, tenant):
    def put(key, content, media_type, **headers):
        assert group.request("PUT", f"keys/{key}", tenant.name, content=content, headers={"content-type": media_type} | headers).is_success

    wire, hash_type = Wire(tenant), "application/vnd.kv.hash+json"
    put("page", "<p>", "text/html", **{"kv-meta-by": "ada"})
    put("hash", '{"a": "1"}', hash_type)
    put("empty", "[]", "application/json", **{"kv-kind": "list"})
    replies = wire.pipeline("RENAME page moved", "EXPIRE moved 999", "SCARD hash", "DEL hash", "KEYS *", "SADD empty x")
    assert kinds(replies) == ["+OK", ":1", "-WRONGTYPE", ":1", [b"moved"], ":1"]
    moved = group.request("GET", "keys/moved", tenant.name)
    assert (moved.text, moved.headers["content-type"], moved.headers["kv-meta-by"]) == ("<p>", "text/html", "ada")

    # A collection of this size stays decoded between commands.
    assert wire("HSET", "large", "a", "v" * 2000) == ":1"
    put("large", '{"b": "new"}', hash_type)
    assert wire("HGETALL large") == [b"b", b"new"]


def test_a_refused_change_is_not_cached(new_tenant):
    wire = Wire(new_tenant(quotaStorage=4096))
    assert kinds(wire("SADD", "set", letter * 3000) for letter in "ab") == [":1", "-OOM"]
    assert wire("SMEMBERS set") == [b"a" * 3000]


def test_concurrent_increments_through_both_ports_are_all_applied(group, tenant):
    def add_with_rest():
        return [int(group.request("POST", "counters/n", tenant.name, json={"add": 1}).json()["value"]) for _ in range(25)]

    def add_with_redis():
        wire = Wire(tenant)
        return [int(reply[1:]) for reply in map(wire, ["INCR n"] * 25) if not reply.startswith("-TRYAGAIN")]

    with ThreadPoolExecutor(4) as pool:
        running = [pool.submit(add) for add in (add_with_rest, add_with_redis) * 2]
    seen = sorted(number for one in running for number in one.result())
    assert len(seen) > 50
    assert seen == list(range(1, len(seen) + 1))


def test_watch_sees_every_change(group, tenant):
    wire, other = Wire(tenant), Wire(tenant)

    def rest(*methods):
        return lambda: [group.request(method, "keys/k", tenant.name, content="1" if method == "PUT" else None) for method in methods]

    changes = [lambda: other.pipeline("SET k 1", "DEL k"), rest("PUT", "DELETE"), rest("PUT")]
    for change, expected in zip([*changes, lambda: other("SET k 2 NX")], ["*-1", "*-1", "*-1", [":1"]], strict=True):
        assert wire("WATCH k") == "+OK"
        change()
        assert wire.pipeline("MULTI", "INCR n", "EXEC")[2] == expected


def test_many_keys_are_counted_scanned_deleted_and_flushed(new_tenant):
    tenant = new_tenant(maxBatchOperations=1000)
    client, other, rng = tenant.client(), tenant.client(db=3), random.Random(1)
    keys = [b"k%d" % number for number in range(2300)] + [rng.randbytes(8) for _ in range(1400)]
    for start in range(0, len(keys), 500):
        client.mset(dict.fromkeys(keys[start : start + 500], 1))
    assert client.dbsize() == len(keys)
    other.set("kept", 1)
    assert sorted(client.scan_iter(count=700)) == sorted(keys)
    assert (client.delete(*keys[-1100:], "absent"), client.dbsize()) == (1100, 2600)
    assert (client.flushdb(), client.dbsize(), other.keys()) == (True, 0, [b"kept"])


def test_a_long_scan_leaves_the_cursor_of_another_valid(group, tenant):
    wire = Wire(tenant.through(group.leader()))
    _, (paused, _) = map(wire, ["MSET a 1 b 1", "SCAN 0 COUNT 1"])
    for _ in range(11):
        wire.pipeline(*(["SCAN", cursor] for cursor, _ in wire.pipeline(*["SCAN 0 COUNT 1"] * 100)))
    assert wire("SCAN", paused) == [b"0", [b"b"]]


def test_elements_are_charged_with_their_escaping_before_they_are_encoded(tenant):
    assert "bytes of values and replies" in Wire(tenant)("RPUSH", "k", *[b"\1" * (1 << 20)] * 9)


# The first two read as the same byte through Redis. With the last, the collection stays decoded between commands.
TEXTS = ["\0", "\uf700", "\uf741", "\uf7c3\uf7a9", "v" * 2000]


@pytest.mark.parametrize(
    ("name", "value", "change", "undo"),
    [
        ("list", TEXTS, ["LINSERT", "k", "BEFORE", "\uf741", "new"], "LREM k 0 new"),
        ("list", TEXTS[::2], "LMOVE k k LEFT RIGHT", "LMOVE k k RIGHT LEFT"),
        ("set", sorted(TEXTS), "SADD k new", "SREM k new"),
        ("hash", {text: text for text in TEXTS}, "HSET k new 1", "HDEL k new"),
        ("zset", {text: 10**20 + number for number, text in enumerate(TEXTS)}, "ZADD k 1 new", "ZREM k new"),
    ],
    ids=["list", "rotation", "set", "hash", "zset"],
)
def test_elements_of_rest_survive_a_change_of_another_element(group, tenant, name, value, change, undo):
    headers = {"kv-kind": "list"} if name == "list" else {"content-type": f"application/vnd.kv.{name}+json; charset=utf-8"}
    assert group.request("PUT", "keys/k", tenant.name, json=value, headers=headers).is_success
    wire, before = Wire(tenant), group.request("GET", "keys/k", tenant.name)
    for _ in range(2):
        wire(change)
        assert wire(undo) in (":1", b"\0")
        after = group.request("GET", "keys/k", tenant.name)
        assert (sorted(after.json()) if name == "set" else after.json()) == value
        assert after.headers["content-type"] == before.headers["content-type"]


def test_elements_of_redis_survive_a_change_through_rest(group, tenant):
    client, binary = tenant.client(), bytes(range(256)) + "\uf741".encode()
    client.pipeline().hset("h", binary, binary).zadd("z", {binary: 0.1 + 0.2}).rpush("l", binary).execute()
    for key, value in (("h", "1"), ("z", 1)):
        headers = {"content-type": "application/merge-patch+json"}
        assert group.request("PATCH", f"keys/{key}", tenant.name, json={"new": value}, headers=headers).is_success
    assert group.request("POST", "lists/l", tenant.name, json={"op": "push", "values": ["new"]}).is_success
    assert client.hgetall("h") == {binary: binary, b"new": b"1"}
    assert (client.zscore("z", binary), client.lrange("l", 0, -1)) == (0.1 + 0.2, [binary, b"new"])


@pytest.mark.parametrize("media_type", ["text/html", "image/svg+xml"])
def test_append_keeps_the_media_type(group, tenant, media_type):
    assert group.request("PUT", "keys/k", tenant.name, content="<a>", headers={"content-type": media_type}).is_success
    assert Wire(tenant)("APPEND k </a>") == ":7"
    appended = group.request("GET", "keys/k", tenant.name)
    assert (appended.text, appended.headers["content-type"]) == ("<a></a>", media_type)


@pytest.mark.parametrize("name", ["FLUSHDB", "DEL"])
def test_no_command_sees_a_part_of_a_flush(group, tenant, name):
    flusher, reader, writer = (Wire(tenant.through(group.leader())) for _ in range(3))
    # These keys need several writes.
    keys = [f"{first}{number}" for first in "abcd" for number in range(1001)]
    assert tenant.client().mset(dict.fromkeys(keys, 1))
    group.set_limits(tenant.name, maxBatchOperations=1000)
    command, reply = (["DEL", *keys, "a0", "absent"], ":4004") if name == "DEL" else (name, "+OK")
    flusher.send(command)
    assert any(reader("GET a0") == "$-1" for _ in range(100_000))
    writer.send("MSET a0 new d0 new")
    assert reader("GET d1") == "$-1"
    assert (flusher.read(), writer.read(), reader("KEYS *")) == (reply, "+OK", [b"a0", b"d0"])
