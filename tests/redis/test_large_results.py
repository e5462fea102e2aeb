"""Commands that read whole collections or store a large result: limits, permissions, and the drafts that hold their pages."""

import json
import random
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.programs import wait_for
from harness.redis_group import RedisGroup
from harness.redis_wire import Wire, kinds

ELEMENTS = [b"%03d" % number + b"e" * 50_000 for number in range(60)]


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with RedisGroup(tmp_path_factory.mktemp("results"), size=1) as started:
        started.use_longest_timeout()
        yield started


@pytest.fixture
def tenant(node):
    return node.new_tenant()


def test_copy_of_a_paged_key_is_independent_and_leaves_no_draft(node, tenant):
    wire = Wire(tenant)
    wire.pipeline(["RPUSH", "a", *ELEMENTS], "EXPIRE a 999")
    one = node.used(tenant)["storage"]
    assert wire.pipeline("MULTI", "COPY a b", "LPOP b 0", "DEL c", "EXEC")[-1] == [":1", [], ":0"]
    assert node.used(tenant) == {"keys": 2, "storage": 2 * one}
    assert wire("PEXPIRETIME a") == wire("PEXPIRETIME b")
    assert [wire(command) for command in ("LSET a 0 changed", "DEL a", "MOVE b 3", "SELECT 3")] == ["+OK", ":1", ":1", "+OK"]
    assert wire("LRANGE b 0 -1") == ELEMENTS


def test_quota_counts_a_large_result_once(node, tenant):
    wire = Wire(tenant)
    wire("RPUSH", "a", *ELEMENTS)
    before = node.used(tenant)
    node.set_limits(tenant.name, quotaStorage=before["storage"] + 1000)
    assert kinds([wire("COPY a b"), wire("KEYS *")]) == ["-OOM", [b"a"]]
    assert node.used(tenant) == before
    assert [wire("SORT a ALPHA DESC STORE a"), wire("LRANGE a 0 -1")] == [":60", ELEMENTS[::-1]]
    node.set_limits(tenant.name, quotaKeys=1)
    assert [wire("SORT a ALPHA STORE a"), wire("LRANGE a 0 -1")] == [":60", ELEMENTS]


def test_cache_evicts_nothing_for_a_refused_or_replacing_result(node):
    wire = Wire(node.new_tenant(eviction="LeastRecentlyUsed", quotaKeys=2, quotaStorage=4_000_000))
    assert [wire("SET old 1"), wire("RPUSH", "a", *ELEMENTS)] == ["+OK", ":60"]
    # With notifications, the leader looks for caches above their quota every 100 ms.
    assert wire("CONFIG SET notify-keyspace-events Ex") == "+OK"
    assert [wire("SORT a ALPHA STORE a") for _ in range(4)] == [":60"] * 4
    assert kinds(map(wire, ["SORT a ALPHA GET # GET # STORE b", "KEYS *"])) == ["-OOM", [b"a", b"old"]]


def test_result_above_one_log_entry_appears_at_once_and_a_larger_one_changes_nothing(node, tenant):
    wire = Wire(tenant)
    wire.pipeline(["RPUSH", "ids", *[1] * 30], ["SET", "v1", "v" * 1_000_000], "RPUSH result old")
    node.set_limits(tenant.name, quotaKeys=3)
    refused = wire("SORT ids GET v* STORE result")
    assert refused.startswith("-ERR") and "in memory" in refused
    assert wire("LRANGE result 0 -1") == [b"old"]
    with ThreadPoolExecutor(1) as pool:
        stored, seen = pool.submit(wire, "SORT ids LIMIT 0 22 GET v* STORE result"), set()
        while not stored.done():
            seen.add(node.request("HEAD", "keys/result", tenant.name).headers["etag"])
    assert (stored.result(), wire("LINDEX result 21")) == (":22", b"v" * 1_000_000)
    assert len(seen) <= 2


def test_long_inputs_are_sorted_and_combined(tenant):
    client, numbers = tenant.client(), random.Random(1).sample(range(10**6), 5000)
    client.rpush("list", *numbers)
    expected = [b"%d" % number for number in sorted(numbers)]
    assert (client.sort("list"), client.sort("list", 10, 20, desc=True)) == (expected, expected[::-1][10:30])
    client.sadd("set", *numbers[:3000])
    client.zadd("scores", {number: number for number in numbers[2500:]})
    totals = sorted((2 * (index < 3000) + number * (index >= 2500), b"%d" % number) for index, number in enumerate(numbers))
    assert client.zunion({"set": 2, "scores": 1}) == [name for _, name in totals]
    assert (client.zintercard(2, ["set", "scores"]), client.zdiffstore("set", ["set", "scores"])) == (500, 2500)


def test_copy_keeps_a_record_of_rest(node, tenant):
    assert node.request("PUT", "keys/a", tenant.name, json={"n": 1}, headers={"kv-meta-owner": "shop"}).is_success
    assert Wire(tenant)("COPY a b") == ":1"
    copy = node.request("GET", "keys/b", tenant.name)
    assert (json.loads(copy.text), copy.headers["content-type"], copy.headers["kv-meta-owner"]) == ({"n": 1}, "application/json", "shop")


@pytest.mark.parametrize("database", [0, 2])
def test_random_keys_are_spread_over_their_own_database(tenant, database):
    wire, keys = Wire(tenant), [b"user:%d" % number for number in range(300)] + [b"\xff%d" % number for number in range(300)]
    wire.pipeline("SELECT 1", ["MSET", *range(2400)], f"SELECT {database}")
    assert wire("RANDOMKEY") == "$-1"
    wire("MSET", *(word for key in keys for word in (key, 1)))
    picked = set(wire.pipeline(*["RANDOMKEY"] * 150))
    assert picked <= set(keys)
    assert len(picked) > 50


def test_stored_results_wake_pops_of_several_elements(tenant):
    client, waiting = tenant.client(), []
    for command in ("BLMPOP 0 2 other k RIGHT COUNT 2", "BZMPOP 0 2 k other MAX"):
        waiting.append(Wire(tenant))
        waiting[-1].send(command)
        wait_for(command, lambda: client.info("clients")["blocked_clients"] == len(waiting))
    client.pipeline(transaction=False).sadd("set", 1, 2, 3).zunionstore("k", ["set"]).sort("set", store="k").execute()
    assert [wire.read() for wire in waiting] == [[b"k", [b"3", b"2"]], [b"k", [[b"3", b"1"]]]]
