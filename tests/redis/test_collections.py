"""Collections beyond one record: thresholds, cursors, long removals, and queues at the quota."""

import json
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.programs import wait_for
from harness.redis_group import RedisGroup
from harness.redis_wire import Wire, kinds


@pytest.fixture(scope="module")
def paging(tmp_path_factory):
    with RedisGroup(tmp_path_factory.mktemp("paging"), size=1, flags=["--redis-page-above=16Ki"]) as started:
        yield started


def test_queue_beyond_the_value_size_is_drained_by_both_ports(group, tenant):
    client, tasks = tenant.client(), [f"{number:04}{'t' * 996}" for number in range(1500)]
    assert client.rpush("queue", *tasks) == 1500
    flat = json.dumps(tasks, separators=(",", ":"))
    assert group.request("GET", "keys/queue", tenant.name).text == flat
    assert group.used(tenant) == {"keys": 1, "storage": len("queue") + len(flat)}
    popped = group.request("POST", "lists/queue", tenant.name, json={"op": "pop", "end": "head", "count": 100})
    assert popped.json()["values"] == tasks[:100]
    with ThreadPoolExecutor(4) as pool:
        batches = sorted(pool.map(lambda _: client.lpop("queue", 50), range(28)))
    assert [task.decode() for batch in batches for task in batch] == tasks[100:]
    assert (client.keys(), group.used(tenant)) == ([], {"keys": 0, "storage": 0})


@pytest.mark.parametrize(("fixture", "threshold"), [("paging", 16 << 10), ("group", 1 << 20)])
def test_hash_is_scanned_in_parts_one_byte_above_the_threshold(request, fixture, threshold):
    group = request.getfixturevalue(fixture)
    tenant = group.new_tenant()
    client = tenant.client()
    for size, fields_per_scan in [(threshold, 2), (threshold + 1, 1), (100, 2)]:
        value = "v" * (size - len('{"a":"","b":""}'))
        client.hset("hash", mapping={"a": value, "b": ""})
        assert len(client.hscan("hash", count=1)[1]) == fields_per_scan
        assert group.request("GET", "keys/hash", tenant.name).text == f'{{"a":"{value}","b":""}}'


def test_scan_returns_each_lasting_member_once_while_others_come_and_go(paging):
    client = paging.new_tenant().client()
    lasting = [b"\xff%05d" % number for number in range(0, 4000, 2)]
    client.sadd("set", *lasting)
    cursor, seen = None, []
    while cursor != 0:
        cursor, members = client.sscan("set", cursor or 0, count=150)
        assert len(members) <= 150
        seen += members
        client.pipeline().srem("set", *members[::2]).sadd("set", b"a" + members[0]).execute()
    assert seen == lasting


def test_paged_keys_keep_their_elements_through_renames(paging):
    tenant = paging.new_tenant()
    wire, a, b = Wire(tenant), [b"a" * 600] * 5, [b"b" * 600] * 7
    wire.pipeline(["RPUSH", "a", *a], ["RPUSH", "b", *b], "EXPIRE a 999")
    swap = ["RENAME a t", "RENAME b a", "RENAME t b"]
    assert wire.pipeline("MULTI", *swap, "RPUSH a new", "EXEC")[-1] == ["+OK", "+OK", "+OK", ":8"]
    assert wire.pipeline("LRANGE a 0 -1", "LRANGE b 0 -1", "TTL a") == [[*b, b"new"], a, ":-1"]
    assert [wire(command) for command in ("RENAME b a", "PERSIST a", "LRANGE a 0 -1", "DBSIZE")] == ["+OK", ":1", a, ":1"]
    assert paging.used(tenant)["storage"] == 2 + 5 * 603


def test_long_removal_works_alone_and_in_a_transaction(paging):
    tenant = paging.new_tenant()
    client, wire = tenant.client(), Wire(tenant)
    # Each member has its own page in both trees.
    members = [b"%05d" % number + b"m" * 520 for number in range(15_600)]
    for start in range(0, len(members), 2600):
        client.zadd("set", {member: int(member[:5]) for member in members[start : start + 2600]})
    assert wire.pipeline("MULTI", "SET a 1", "ZREMRANGEBYSCORE set 10399 (15599", "EXEC")[-1] == ["+OK", ":5200"]
    assert wire.pipeline("EXISTS a", "ZCARD set", "ZREMRANGEBYSCORE set 100 (5200", "ZCARD set") == [":1", ":10400", ":5100", ":5300"]
    assert (client.zrange("set", 99, 100), client.zrank("set", members[5199])) == ([members[99], members[5200]], None)
    assert wire.pipeline("MULTI", "ZREMRANGEBYRANK set 1 -2", "EXEC")[-1] == [":5298"]
    assert client.zrange("set", 0, -1) == [members[0], members[-1]]


@pytest.mark.slow
def test_trim_to_a_length_may_be_long(paging):
    client = paging.new_tenant().client()
    elements = [b"%03d" % number + b"e" * 60_000 for number in range(150)]
    for key, start, stop, kept in [("head", 0, 74, elements[:75]), ("tail", -75, -1, elements[75:])]:
        client.rpush(key, *elements)
        assert client.ltrim(key, start, stop) is True
        assert client.lrange(key, 0, -1) == kept
    client.zadd("set", {b"%04d" % number + b"m" * 200: number for number in range(6000)})
    assert (client.zremrangebyrank("set", 0, -3001), client.zremrangebyrank("set", 0, 99)) == (3000, 100)
    assert [score for _, score in client.zrange("set", 0, -1, withscores=True)] == list(range(3100, 6000))


def test_batch_size_counts_only_what_a_transaction_adds(paging):
    wire = Wire(paging.new_tenant(maxBatchSize=8192, maxValueSize=8192))
    assert [wire("HSET", key, "data", "v" * 5000) for key in "ab"] == [":1", ":1"]
    assert wire.pipeline("MULTI", "HSET a delay 0", "HSET b delay 0", "EXEC")[-1] == [":1", ":1"]
    assert "maxBatchSize" in wire.pipeline("MULTI", *(["HSET", key, "more", "v" * 5000] for key in "abc"), "EXEC")[-1]
    wire("RPUSH", "queue", "a", b"\1" * 8000)
    assert wire("RPOPLPUSH queue working") == b"\1" * 8000


def test_consumers_may_exceed_the_quota_by_a_margin_and_producers_may_not(paging):
    tenant = paging.new_tenant()
    wire, task = Wire(tenant), b"t" * 100
    wire.pipeline(["RPUSH", "queue", *[task] * 50], "XADD log 1 f v", "XGROUP CREATE log g 0")
    paging.set_limits(tenant.name, quotaStorage=paging.used(tenant)["storage"], quotaKeys=2)
    assert kinds(wire.pipeline("RPUSH queue x", "XADD log 2 f v", "HSET taken a b")) == ["-OOM"] * 3
    replies = wire.pipeline("LMOVE queue working LEFT LEFT", "RPUSH queue x", "XREADGROUP GROUP g c STREAMS log >", "XACK log g 1")
    assert kinds(replies) == [task, "-OOM", [[b"log", [[b"1-0", [b"f", b"v"]]]]], ":1"]
    assert wire("BRPOP queue 1") == [b"queue", task]
    assert kinds(wire.pipeline(["HSET", "taken", 1, task * 2], "SET a 1", ["HSET", "taken", 2, task * 700])) == [":1", "-OOM", "-OOM"]


def test_pop_is_refused_before_its_record_would_be(paging):
    tenant = paging.new_tenant()
    wire, task, taken = Wire(tenant), b"t" * 10_000, 0
    wire("RPUSH", "queue", *[task] * 50)
    paging.set_limits(tenant.name, quotaStorage=paging.used(tenant)["storage"])
    while (popped := wire("BRPOP queue 1")) == [b"queue", task]:
        assert wire("HSET", "unacked", taken := taken + 1, task * 2) == ":1"
    assert (kinds([popped]), wire("LLEN queue")) == (["-OOM"], f":{50 - taken}")
    assert [wire("HDEL unacked 1"), wire("RPOP queue")] == [":1", task]


def test_queue_drains_far_above_a_lowered_quota(paging):
    tenant = paging.new_tenant()
    wire, task = Wire(tenant), b"t" * 1000
    wire.pipeline(["RPUSH", "queue", *[task] * 200], "RPUSH active x")
    paging.set_limits(tenant.name, quotaStorage=2000)
    commands = ["RPOPLPUSH queue active", ["LREM", "active", 1, task], "LPOP queue", "LTRIM queue 0 99", "RPUSH queue x"]
    assert kinds(map(wire, commands)) == [task, ":1", task, "+OK", "-OOM"]


def test_blocked_pops_of_sorted_sets_and_lists_wait_for_their_own_type(paging):
    tenant = paging.new_tenant()
    client, waiting = tenant.client(), []
    for command in ("BLPOP k 0", "BZPOPMAX other k 0", "BZPOPMIN k 0", "BZPOPMIN k 0"):
        waiting.append(Wire(tenant))
        waiting[-1].send(command)
        wait_for(command, lambda: client.info("clients")["blocked_clients"] == len(waiting))
    client.zadd("k", {"a": 1, "b": 2})
    assert [wire.read() for wire in waiting[1:3]] == [[b"k", b"b", b"2"], [b"k", b"a", b"1"]]
    assert paging.request("PUT", "keys/k", tenant.name, json={"c": 3}, headers={"content-type": "application/vnd.kv.zset+json"}).is_success
    assert waiting[3].read() == [b"k", b"c", b"3"]
    client.rpush("k", "d")
    assert waiting[0].read() == [b"k", b"d"]
