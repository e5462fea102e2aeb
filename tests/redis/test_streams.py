"""Blocking reads, limits and the stored form of streams. `compare/` covers the replies of each command."""

import copy
import json
import time

import pytest
from harness.programs import wait_for
from harness.redis_group import RedisGroup, issue
from harness.redis_server import redis_server
from harness.redis_wire import Wire, kinds

STREAM_TYPE = {"content-type": "application/vnd.kv.stream+json"}
STORED = {
    "entries": {"1-0": ["f", "v"], "17-0": ["f", "v"]},
    "state": {
        "c0:ada": [1, 5000],
        "g:g": [0, "1-0", 1],
        "n:1": "ada",
        "o1:a1a0": 0,
        "p0:a1a0": [1, 5000, 1],
        "stream": ["17-0", 2, "0-0", 2],
    },
}


@pytest.fixture(params=["kvnode", pytest.param("redis", marks=pytest.mark.interop)])
def server(request, tmp_path):
    """Runs a test against Redis too, which verifies its expectations."""
    if request.param == "kvnode":
        yield request.getfixturevalue("tenant")
    else:
        with redis_server(tmp_path) as started:
            yield started


def connect(server):
    return Wire(server, login=server.name != "default")


def blocked(server, command):
    wire = connect(server)
    # The read enters the queue before the reply to PING is sent, and EXISTS runs after it.
    wire.send("PING", command)
    assert wire.read() == "+PONG"
    connect(server)("EXISTS s")
    return wire


def entries(*times):
    return [[b"%d-0" % ms, [b"f", b"v"]] for ms in times]


def batch(*times):
    return [[b"s", entries(*times)]]


def fill(wire, count, value="v"):
    assert wire.pipeline(*(["XADD", "s", ms, "f", value] for ms in range(1, count + 1)))[-1] == b"%d-0" % count


def put(group, tenant, stream):
    assert group.request("PUT", "keys/s", tenant.name, headers=STREAM_TYPE, content=json.dumps(stream)).is_success


def test_an_entry_wakes_every_reader_that_waits_for_it(server):
    wire = connect(server)
    fill(wire, 1)
    later, *readers = (blocked(server, f"XREAD BLOCK 0 STREAMS other s $ {start}") for start in ("2", "$", "1", "$"))
    assert wire.pipeline("XREAD BLOCK 5 STREAMS s $", "XADD s 2 f v", "XADD s 3 f v") == ["*-1", b"2-0", b"3-0"]
    assert [one.read() for one in (*readers, later)] == [batch(2)] * 3 + [batch(3)]


def test_a_reader_keeps_its_position_when_the_stream_is_replaced(server):
    wire = connect(server)
    fill(wire, 2)
    reader = blocked(server, "XREAD BLOCK 0 STREAMS s $")
    for command in ("DEL s", "SET s text", "DEL s", "XADD s 1 f v", "XADD new 2 f v", "XADD new 3 f v", "RENAME new s"):
        wire(command)
    assert reader.read() == batch(3)


def test_consumers_of_each_group_are_served_in_order_of_arrival(server):
    wire = connect(server)
    wire.pipeline("XGROUP CREATE s g $ MKSTREAM", "XGROUP CREATE s h $")
    readers = [blocked(server, f"XREADGROUP GROUP {name} COUNT 1 BLOCK 0 STREAMS s >") for name in ("g c", "g b", "g a", "h a")]
    assert wire.pipeline("XADD s 1 f v", "XREADGROUP GROUP g late STREAMS s >") == [b"1-0", "*-1"]
    assert readers.pop().read() == batch(1)
    wire.pipeline("MULTI", "XADD s 2 f v", "XADD s 3 f v", "EXEC")
    assert [one.read() for one in readers] == [batch(1), batch(2), batch(3)]
    assert [owner for _, owner, *_ in wire("XPENDING s g - + 9")] == [b"c", b"b", b"a"]


@pytest.mark.parametrize(
    ("command", "error"),
    [("DEL s", "-UNBLOCKED"), ("SET s x", "-UNBLOCKED"), ("FLUSHDB", "-UNBLOCKED"), ("XGROUP DESTROY s g", "-NOGROUP")],
)
def test_blocked_consumers_fail_when_their_group_is_gone(server, command, error):
    wire = connect(server)
    wire("XGROUP CREATE s g $ MKSTREAM")
    readers = [blocked(server, f"XREADGROUP GROUP g {name} BLOCK 0 STREAMS s >") for name in "ab"]
    wire(command)
    assert kinds(one.read() for one in readers) == [error] * 2


@pytest.mark.parametrize("flush", ["FLUSHDB", "FLUSHALL"])
def test_flush_unblocks_a_consumer_before_its_stream_is_created_again(server, flush):
    wire = connect(server)
    wire("XGROUP CREATE s g $ MKSTREAM")
    # In some tries, the periodic poll happens to find the stream absent.
    for _ in range(10):
        consumer = blocked(server, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >")
        wire.pipeline(flush, "XGROUP CREATE s g $ MKSTREAM", "XADD s 1 f v")
        assert kinds([consumer.read()]) == ["-UNBLOCKED"]
        assert wire("XREADGROUP GROUP g c STREAMS s >") == batch(1)


@pytest.mark.parametrize("port", ["redis", "rest"])
def test_consumer_fails_if_its_stream_exists_only_between_two_polls(group, tenant, port):
    tenant = tenant.through(leader := group.leader())
    wire, consumer, reader = Wire(tenant), Wire(tenant), blocked(tenant, "XREAD BLOCK 0 STREAMS s $")
    # Each try starts after a poll has found the key absent. Most tries end before the next poll.
    for _ in range(8):
        assert wire("BLPOP absent 0.001") == "*-1"
        wire("XGROUP CREATE s g $ MKSTREAM")
        consumer.send("XREADGROUP GROUP g c BLOCK 20000 STREAMS s >")
        wait_for("the consumer", lambda: any(b"blocked_clients:2" in wire("INFO clients") for _ in range(20)))
        if port == "redis":
            assert wire("FLUSHDB") == "+OK"
        else:
            assert group.request("DELETE", "keys/s", tenant.name, leader).is_success
        assert kinds([consumer.read()]) == ["-UNBLOCKED"]
    wire("XADD s 1 f v")
    assert reader.read() == batch(1)


def test_a_transaction_never_blocks_and_wakes_readers_at_its_end(server):
    wire, reader = connect(server), blocked(server, "XREAD BLOCK 0 STREAMS s $")
    commands = ["XREAD BLOCK 0 STREAMS s $", "XADD s 1 f v", "XADD s 2 f v", "XADD s 3 f v", "XDEL s 1"]
    assert wire.pipeline("MULTI", *commands, "EXEC")[-1][0] == "*-1"
    assert reader.read() == batch(2, 3)
    assert "not allowed with BLOCK" in wire("EVAL", "return redis.pcall('xread', 'block', 0, 'streams', 's', '$')", 0)


def test_automatic_ids_follow_the_clock_and_never_decrease(server):
    wire = connect(server)
    ids = [tuple(map(int, one.split(b"-"))) for one in wire.pipeline(*["XADD s MAXLEN 0 * f v"] * 20)]
    assert ids == sorted(set(ids))
    assert abs(ids[0][0] / 1000 - time.time()) < 3600
    assert wire.pipeline(f"XSETID s {2**60}-{2**64 - 1}", "XADD s * f v")[1] == b"%d-0" % (2**60 + 1)


def test_approximate_trimming_removes_whole_blocks(server):
    wire = connect(server)
    fill(wire, 550)
    options = ["MAXLEN ~ 451", "MAXLEN ~ 450", "MAXLEN ~ 0 LIMIT 99", "MAXLEN ~ 0 LIMIT 199", "MINID ~ 450", "MAXLEN ~ 0"]
    assert [wire(f"XTRIM s {one}") for one in options] == [":0", ":100", ":0", ":100", ":200", ":150"]


def test_a_read_only_credential_waits_for_entries_and_changes_no_group(group, tenant):
    owner, limited = Wire(tenant), issue(group, tenant, "", "read")
    owner("XGROUP CREATE s g $ MKSTREAM")
    reader = blocked(limited, "XREAD BLOCK 0 STREAMS s $")
    fill(owner, 1)
    assert reader.read() == batch(1)
    denied = ["XADD s * f v", "XREADGROUP GROUP g c STREAMS s >", "XACK s g 1", "XGROUP DESTROY s g", "XCLAIM s g c 0 1", "XDEL s 1"]
    denied += ["XAUTOCLAIM s g c 0 0", "XTRIM s MAXLEN 0", "XSETID s 9", "BITFIELD b SET u8 0 1"]
    assert kinds(reader.pipeline(*denied)) == ["-NOPERM"] * len(denied)
    reads = ["XLEN s", "XRANGE s - +", "XREVRANGE s + -", "XINFO STREAM s", "XPENDING s g", "BITFIELD_RO b GET u8 0"]
    assert reader.pipeline(*reads) == owner.pipeline(*reads)
    assert kinds(reader.pipeline("BITFIELD_RO b SET u8 0 1", "EXISTS b")) == ["-ERR", ":0"]
    producer = Wire(issue(group, tenant, "", "write"))
    assert kinds(producer.pipeline("XADD s 2 f v", *reads, *denied[1:])) == [b"2-0"] + ["-NOPERM"] * (len(reads) + len(denied) - 1)


def test_prefix_rules_apply_to_every_stream_of_a_read(group, tenant):
    Wire(tenant).pipeline("XADD s 1 f v", "XADD out 1 f v", "XGROUP CREATE s g 0", "XGROUP CREATE out g 0")
    wire = Wire(issue(group, tenant, "s", "read", "write"))
    denied = ["XREAD STREAMS s out 0 0", "XREAD BLOCK 0 STREAMS s out $ $", "XREADGROUP GROUP g c STREAMS s out > >", "XINFO GROUPS out"]
    assert kinds(wire.pipeline(*denied, "XGROUP CREATE new g $ MKSTREAM")) == ["-NOPERM"] * 5
    assert wire("XREADGROUP GROUP g c STREAMS s >") == batch(1)


def test_idle_polls_write_nothing(group, tenant):
    wire = Wire(tenant)
    wire("XGROUP CREATE s g $ MKSTREAM")
    polls = ["XREADGROUP GROUP g c STREAMS s >", "XAUTOCLAIM s g c 0 0", "XACK s g 1", "XTRIM s MAXLEN 5"]
    before = group.request("GET", "keys/s", tenant.name).headers["etag"]
    assert wire.pipeline(*polls) == ["*-1", [b"0-0", [], []], ":0", ":0"]
    assert group.request("GET", "keys/s", tenant.name).headers["etag"] == before


def test_groups_continue_after_a_failover(tmp_path):
    with RedisGroup(tmp_path) as group:
        tenant = group.new_tenant()
        wire = Wire(tenant)
        fill(wire, 600)
        wire.pipeline("XGROUP CREATE s g 0", "XREADGROUP GROUP g ada COUNT 599 STREAMS s >", "XACK s g 1", "XDEL s 2")
        before, leader = wire("XINFO STREAM s FULL COUNT 0"), group.leader()
        leader.kill()
        wire = Wire(tenant.through(group.leader()))
        assert wire("XINFO STREAM s FULL COUNT 0") == before
        assert wire("XAUTOCLAIM s g bob 0 0 COUNT 3") == [b"5-0", entries(3, 4), [b"2-0"]]
        assert wire("XREADGROUP GROUP g bob STREAMS s >") == batch(600)
        assert wire("XPENDING s g")[3] == [[b"ada", b"595"], [b"bob", b"3"]]


def test_long_pending_lists_are_removed_completely(group, tenant):
    wire = Wire(tenant)
    put(group, tenant, {"entries": {f"{ms}-0": ["f", "v"] for ms in range(1, 10_002)}, "state": {}})
    wire.pipeline("XGROUP CREATE s g 0", "XGROUP CREATE s h 7900")
    assert wire("XREADGROUP GROUP g c NOACK STREAMS s >") == batch(*range(1, 10_001))
    wire.pipeline("XGROUP SETID s g 7900", "XREADGROUP GROUP g c STREAMS s >", "XREADGROUP GROUP h c STREAMS s >")
    removals = ["XGROUP DELCONSUMER s g c", "XGROUP DESTROY s g", "XGROUP DESTROY s h", "XTRIM s MAXLEN 0"]
    assert wire.pipeline(*removals) == [":2101", ":1", ":1", ":10001"]
    assert group.request("GET", "keys/s", tenant.name).json() == {"entries": {}, "state": {"stream": ["10001-0", 10_001, "0-0", 4]}}


def test_a_consumer_without_count_drains_a_stream_at_the_quota(group, tenant):
    wire, delivered = Wire(tenant), []
    put(group, tenant, {"entries": {f"{ms}-0": ["f", "v"] for ms in range(1, 2001)}, "state": {}})
    wire("XGROUP CREATE s g 0")
    group.set_limits(tenant.name, quotaStorage=tenant.client().info()["used_memory"])
    assert kinds([wire("XADD s * f v")]) == ["-OOM"]
    for _ in range(4):
        [(_, part)] = wire("XREADGROUP GROUP g c STREAMS s >")
        assert wire("XACK", "s", "g", *(entry for entry, _ in part)) == ":500"
        delivered += part
    assert delivered == entries(*range(1, 2001))
    assert wire("XTRIM s MAXLEN 0") == ":2000"


def test_oversized_entries_names_and_offsets_change_nothing(new_tenant):
    wire, large = Wire(new_tenant(maxValueSize=1024)), "x" * 1025
    wire.pipeline("XADD s 1 f v", "XGROUP CREATE s g 0")
    before = wire("XINFO STREAM s FULL")
    refused = [f"XADD s * f {large}", f"XGROUP CREATE s {large} 0", f"XGROUP CREATECONSUMER s g {large}", f"XCLAIM s g {large} 0 1 FORCE"]
    for command in [*refused, f"XREADGROUP GROUP g {large} STREAMS s >", "BITFIELD b SET u8 #1024 1", "BITFIELD b SET u1 4294967295 1"]:
        assert "maxValueSize" in wire(command)
    assert wire.pipeline("XINFO STREAM s FULL", "BITFIELD b SET u8 #1023 1") == [before, [":0"]]


def test_rest_reads_and_writes_the_documented_form(group, tenant):
    wire, reader = Wire(tenant), blocked(tenant, "XREAD BLOCK 0 STREAMS s $")
    put(group, tenant, STORED)
    assert reader.read() == batch(1, 17)
    assert wire.pipeline("XACK s g 1", "XCLAIM s g ada 0 1 FORCE JUSTID TIME 5000", "XSETID s 17") == [":1", [b"1-0"], "+OK"]
    found = group.request("GET", "keys/s", tenant.name).json()
    found["state"]["c0:ada"][1] = 5000
    assert found == STORED
    put(group, tenant, STORED | {"entries": {"20-0": ["f", "v"]}})
    assert wire("XADD s 20-* f v") == b"20-1"


def malformed_streams():
    top = 2**64 - 1
    for part, members in STORED.items():
        for name in members:
            yield STORED | {part: members | {name: [{}]}}
            stream = copy.deepcopy(STORED)
            del stream[part][name]
            yield stream
    for members in (
        {"stream": ["0-0", 2**63 - 1, f"{top}-{top}", top], "g:g": [0, "0-0", -(2**63)], "p0:a1a0": [1, top, 2**63 - 1]},
        {"stream": ["0-0", -(2**63), "0-0", 0], "g:g": [0, "0-0", 2**63 - 1], "c0:ada": [1, top]},
        {"p0:b01a0": [1, 0, 0], "o1:b": 0},
        {"p0:a1a0": [7, 0, 0], "g:h": [0, "0-0", None], "c0:\0": [1, 0], "c0:\uf700": [1, 0]},
    ):
        yield STORED | {"state": STORED["state"] | members}


def restore(group, tenant, stream):
    """Stores a value that REST rejects, as the backup of an earlier release can."""
    put(group, tenant, STORED)
    record = json.loads(group.request("GET", "export", tenant.name).text.splitlines()[0]) | {"value": stream}
    name = {"id": f"{tenant.name}-{record['revision']}", "tenant": tenant.name}
    stage = {"storageId": group.admin("POST", "transfers/stage", json=name | {"bytes": 0}).raise_for_status().json()["storageId"]}
    group.admin("POST", "transfers/load", params=stage, content=json.dumps(record)).raise_for_status()

    target = {"existing": {"uid": group.admin("GET", f"tenants/{tenant.name}").json()["config"]["uid"], "replace": True}}
    commit = {"newestRevision": record["revision"], "target": target, "summary": {"pointMs": 1, "records": 1, "expired": 0}}
    group.admin("POST", "transfers/commit", json=name | stage | commit).raise_for_status()
    assert group.request("GET", "keys/s", tenant.name).json() == stream


def test_malformed_state_fails_only_the_commands_that_need_it(group, tenant):
    errors = set()
    commands = ["XINFO STREAM s FULL", "XINFO CONSUMERS s g", "XPENDING s g", "XPENDING s g - + 9 ada", "XADD s * f v"]
    commands += ["XREADGROUP GROUP g ada STREAMS s s 0 >", "XAUTOCLAIM s g bob 0 0", "XGROUP DELCONSUMER s g ada", "XGROUP DESTROY s g"]
    for stream in malformed_streams():
        store = restore if [{}] in stream["entries"].values() else put
        store(group, tenant, stream)
        *replies, deleted = Wire(tenant).pipeline(*commands, "DEL s")
        errors |= {reply.split(":")[0] for reply in replies if reply[:1] == "-" and "NOGROUP" not in reply}
        assert deleted == ":1", stream
    assert errors == {"-ERR the stored collection is damaged"}
    for stream in (["x"], {"entries": {}}, {"entries": {"x": []}, "state": {}}):
        restore(group, tenant, stream)
        assert kinds(Wire(tenant).pipeline(*commands)) == ["-WRONGTYPE"] * len(commands)
