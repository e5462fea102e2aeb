"""With default limits and 512Mi, the largest values work wherever small ones do."""

import base64
import random

import pytest
from harness.redis_group import RedisGroup
from harness.redis_wire import Wire, kinds

MIB = 1 << 20
FIRST, SECOND = (random.Random(seed).randbytes(8 * MIB) for seed in range(2))
ELEMENT = FIRST[: 3 * MIB]


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with RedisGroup(tmp_path_factory.mktemp("large-values"), size=1, flags=["--memory-limit=512Mi"]) as started:
        started.use_longest_timeout()
        yield started


@pytest.fixture
def wire(node):
    return Wire(node.new_tenant())


def value_limit(group, tenant):
    return group.request("GET", "usage", tenant).json()["limits"]["maxValueSize"]


def test_default_is_raised_and_an_explicit_limit_stays(tmp_path):
    tenants = [{"name": "acme"}, *({"name": f"explicit-{size}", "limits": {"maxValueSize": f"{size}Mi"}} for size in (1, 8))]
    with RedisGroup(tmp_path, size=1, tenants=tenants) as group:
        assert [value_limit(group, tenant["name"]) for tenant in tenants] == [8 * MIB, MIB, 8 * MIB]


def test_largest_string_fits_a_command_and_a_transaction(wire):
    assert "maxValueSize" in wire("SET", "a", FIRST + b"!")
    assert wire("SET", "a", FIRST) == "+OK"
    replies = wire.pipeline("MULTI", ["SET", "b", SECOND], "SADD index b", "GET a", "EXEC", "MGET a b")
    assert replies[-2:] == [["+OK", ":1", FIRST], [FIRST, SECOND]]


def test_reply_does_not_wait_for_the_memory_of_unfinished_commands(node):
    tenant = node.new_tenant()
    reader = Wire(tenant)
    reader("SET", "a", FIRST)
    # Together they hold the tenant's whole share.
    value = SECOND[:-4_096]
    writers = [Wire(tenant) for _ in range(8)]
    for writer in writers:
        writer.socket.sendall(b"*3\r\n$3\r\nSET\r\n$1\r\nb\r\n$%d\r\n%b" % (len(value), value))

    assert reader("GET a") == FIRST
    for writer in reversed(writers):
        writer.socket.sendall(b"\r\n")
        assert writer.read() == "+OK"
    assert reader("GET b") == value


def test_feed_has_the_largest_string(node):
    tenant = node.new_tenant()
    since = node.request("PUT", "keys/start", tenant.name, content="v").headers["KV-Revision"]
    Wire(tenant)("SET", "a", FIRST)
    [event] = node.request("GET", f"changes?since={since}", tenant.name).json()["changes"]
    assert base64.b64decode(event["item"]["value_base64"]) == FIRST


def test_script_swaps_the_largest_strings(wire):
    wire("SET", "a", FIRST)
    script = "local old = redis.call('GET', 'a') redis.call('SET', 'a', ARGV[1]) redis.call('INCR', 'version') return old"
    assert wire.pipeline(["EVAL", script, 0, SECOND], "GET a") == [FIRST, SECOND]


def test_batch_size_applies_to_all_but_the_largest_value(node):
    wire = Wire(node.new_tenant(maxBatchSize=1_000, maxValueSize=5_000))
    assert "maxBatchSize" in wire("MSET", "a", "v" * 5_000, "b", "v" * 1_001)
    assert wire("MSET", "a", "v" * 5_000, "b", "v" * 1_000) == "+OK"


@pytest.mark.parametrize(
    ("write", "read", "expected"),
    [
        (["HSET", "k", "f", ELEMENT], "HGETALL k", [b"f", ELEMENT]),
        pytest.param(["RPUSH", "k", ELEMENT], "LPOP k", ELEMENT, marks=pytest.mark.slow),
        pytest.param(["SADD", "k", ELEMENT], "SMEMBERS k", [ELEMENT], marks=pytest.mark.slow),
        pytest.param(["ZADD", "k", 1, ELEMENT], "ZPOPMIN k", [ELEMENT, b"1"], marks=pytest.mark.slow),
        pytest.param(["XADD", "k", 1, "f", ELEMENT], "XRANGE k - +", [[b"1-0", [b"f", ELEMENT]]], marks=pytest.mark.slow),
    ],
    ids=["hash", "list", "set", "sorted-set", "stream"],
)
def test_binary_element_fits_a_transaction(wire, write, read, expected):
    assert kinds(wire.pipeline("MULTI", write, "INCR version", "EXEC")[-1])[1] == ":1"
    assert wire(read) == expected


@pytest.mark.slow
def test_script_swaps_binary_elements(wire):
    wire("HSET", "k", "f", ELEMENT)
    script = "local old = redis.call('HGET', 'k', 'f') redis.call('HSET', 'k', 'f', ARGV[1]) return old"
    assert wire.pipeline(["EVAL", script, 0, ELEMENT[::-1]], "HGET k f") == [ELEMENT, ELEMENT[::-1]]


@pytest.mark.parametrize("size", [3_600_000, pytest.param(8 * MIB, marks=pytest.mark.slow)])
def test_error_of_a_binary_element_names_its_escaping(wire, size):
    assert "after escaping" in wire("HSET", "k", "f", FIRST[:size])
    assert wire("EXISTS k") == ":0"


def test_subscriber_has_space_for_two_messages_above_the_value_limit(node):
    tenant = node.new_tenant(maxValueSize=1_000)
    listener, wire = Wire(tenant), Wire(tenant)
    listener("SUBSCRIBE c")
    assert [wire("PUBLISH", "c", message) for message in (FIRST, SECOND, "end")] == [":1"] * 3
    assert [listener.read()[2] for _ in range(3)] == [FIRST, SECOND, b"end"]
