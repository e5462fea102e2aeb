"""Commands, transactions and scripts that are too large for one log entry."""

import hashlib
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.programs import wait_for
from harness.redis_group import RedisGroup
from harness.redis_server import redis_server
from harness.redis_wire import Wire
from harness.sizes import scaled

#: The tests need a multiple of 2,000.
ELEMENTS = 2_000 * scaled(60)
#: With these absent keys, any write takes several entries.
READ_MANY = ["EXISTS", *(f"absent:{number}" for number in range(10_000))]


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with RedisGroup(tmp_path_factory.mktemp("long"), size=1, flags=["--memory-limit=1Gi"]) as started:
        if ELEMENTS < 1_000_000:
            started.use_longest_timeout()
        yield started


def set_all(wire, value):
    return wire.pipeline("MULTI", READ_MANY, ["MSET", *(word for key in range(3_000) for word in (f"k{key:04}", value))], "EXEC")[-1]


def test_readers_see_all_or_nothing_and_writers_wait(node):
    tenant, other = node.new_tenant(), Wire(node.new_tenant())
    wire = Wire(tenant)
    assert set_all(wire, 0) == [":0", "+OK"]

    def read_until_done(read):
        while not writes.done():
            first, last = int(read("k0000")), int(read("k2999"))
            assert first <= last

    with ThreadPoolExecutor() as threads:
        writes = threads.submit(lambda: [set_all(wire, value) for value in (1, 2, 3)])
        readers = [tenant.client().get, lambda key: node.item(key, tenant.name)["value"]]
        reads = [threads.submit(read_until_done, read) for read in readers]
        while not writes.done():
            assert node.request("PUT", "keys/rest", tenant.name, content="v").is_success
            assert other("SET k0000 other") == "+OK"
        assert (writes.result(), [read.result() for read in reads]) == ([[":0", "+OK"]] * 3, [None, None])
    assert set(wire("MGET", *(f"k{key:04}" for key in range(3_000)))) == {b"3"}


def test_explicit_limits_apply_and_refusals_are_visible(node):
    for limits, error in [({"quotaKeys": 2_999}, "-OOM"), ({"quotaStorage": 9_000}, "-OOM"), ({"maxBatchOperations": 99}, "raise that")]:
        wire = Wire(node.new_tenant(**limits))
        assert error in set_all(wire, 1)
        assert wire.pipeline("DBSIZE", "SET k v") == [":0", "+OK"]
    wait_for("the warning", lambda: "spec.limits.maxBatchOperations" in node.members[0].log_tail())
    assert 'code="batch-too-large"' in node.admin("GET", "metrics").text


def test_deleted_keys_and_moved_bytes_count_against_no_default_limit(node):
    tenant = node.new_tenant(maxBatchSize=1 << 20)
    wire, keys = Wire(tenant), [f"job:{number}" for number in range(10_001)]
    wire.pipeline(*(["MSET", *(word for key in keys[start::4] for word in (key, "v" * 200))] for start in range(4)))
    node.set_limits(tenant.name, quotaStorage=1)
    pushes = [["RPUSH", name, *["v" * 200] * 4_000] for name in "ab"]
    assert wire.pipeline("MULTI", ["DEL", *keys], *pushes, "EXEC")[-1] == [":10001", ":4000", ":4000"]
    assert wire.pipeline("DBSIZE", "LRANGE b 0 -1") == [":2", [b"v" * 200] * 4_000]


@pytest.mark.slow
def test_cache_renames_many_keys_but_refuses_more_than_its_quota(node):
    wire = Wire(node.new_tenant(quotaStorage=1 << 20, eviction="LeastRecentlyUsed"))
    wire.pipeline(*(["MSET", *(word for key in range(start, 10_001, 2) for word in (key, "v" * 60))] for start in range(2)))
    assert wire("EVAL", "for i = 0, 10000 do redis.call('RENAME', i, 'k' .. i) end", 0) == "$-1"
    assert wire("EVAL", "for i = 0, 10000 do redis.call('APPEND', 'k' .. i, ARGV[1]) end", 0, "v" * 60).startswith("-OOM")
    assert wire.pipeline("DBSIZE", "GET k0") == [":10001", b"v" * 60]


@pytest.mark.interop
class TestTimeWindows:
    """A transaction and then a script each remove a tenth of a large collection."""

    @pytest.fixture(params=["kvfleet", "redis"])
    def client(self, request, node, tmp_path):
        with redis_server(tmp_path) as server:
            yield (server if request.param == "redis" else node.new_tenant(quotaStorage=4 << 30)).client()

    def test_sorted_set(self, client):
        names, tenth = [hashlib.sha256(b"%d" % number).hexdigest()[:32].encode() for number in range(ELEMENTS)], ELEMENTS // 10
        by_name = sorted(zip(names, range(ELEMENTS), strict=True))
        for start in range(0, ELEMENTS, tenth // 2):
            client.zadd("k", dict(by_name[start : start + tenth // 2]))
        assert client.pipeline().zremrangebyscore("k", 0, tenth - 1).zadd("k", {"new": ELEMENTS}).execute() == [tenth, 1]
        assert client.eval("return redis.call('ZREMRANGEBYRANK', 'k', 0, ARGV[1])", 0, tenth - 1) == tenth
        left = [name for start in range(0, ELEMENTS, tenth) for name in client.zrange("k", start, start + tenth - 1)]
        assert left == [*names[2 * tenth :], b"new"]
        assert client.zmscore("k", names[::997]) == [score if score >= 2 * tenth else None for score in range(0, ELEMENTS, 997)]

    @pytest.mark.slow
    def test_stream(self, client):
        value, tenth = b"v" * 1_000, ELEMENTS // 10
        for start in range(0, ELEMENTS, 2_000):
            client.eval("for id = ARGV[1] + 1, ARGV[1] + 2000 do redis.call('XADD', 'k', id, 'f', ARGV[2]) end", 0, start, value)
        client.pipeline().xadd("k", {"f": value}, minid=tenth + 1, approximate=False).execute()
        assert client.eval("return redis.call('XTRIM', 'k', 'MINID', ARGV[1])", 0, 2 * tenth + 1) == tenth
        assert (client.xlen("k"), client.xrange("k", count=1)) == (8 * tenth + 1, [(b"%d-0" % (2 * tenth + 1), {b"f": value})])
