"""The safety checks of `kubectl kv redis`. The slower tests are in `migration`."""

import os
import time

import pytest
from harness.programs import TIMEOUT
from harness.redis_migration import Migration, assert_equal, connect, send
from harness.redis_server import redis_server

pytestmark = pytest.mark.interop

LATER = int(time.time() + 86400) * 1000
MANY = " ".join(map(str, range(1200)))
STREAM = (
    "XADD _ 1 a 1; XADD _ 2 a 2; XADD _ 3 a 3; XGROUP CREATE _ g 0; XGROUP CREATECONSUMER _ g d; XREADGROUP GROUP g c COUNT 2 STREAMS _ >"
)
#: For each key: its commands in the source, a later change in the target, and the difference.
CASES = {
    "missing": ("SET _ 1", "DEL _", "missing"),
    "extra": ("DEL _", "SET _ 1", "extra"),
    "type": ("SADD _ a", "DEL _; RPUSH _ a", "type"),
    "string": ("SET _ ab", "SET _ ac", "value"),
    "hyperloglog": ("PFADD _ a", "PFADD _ b", "value"),
    "list": (f"RPUSH _ {MANY}", "LSET _ -1 x", "value"),
    "order": ("RPUSH _ a b", "LMOVE _ _ LEFT RIGHT", "value"),
    "hash": (f"HSET _ {MANY}", "HSET _ 998 x", "value"),
    "set": (f"SADD _ {MANY}", "SREM _ 7; SADD _ x", "value"),
    "score": ("ZADD _ 0.1 a -inf b 1e300 c", "ZADD _ 0.10000000000000002 a", "value"),
    "later": (f"SET _ 1 PXAT {LATER}", f"PEXPIREAT _ {LATER + 1}", "expiry"),
    "persistent": (f"SADD _ a; PEXPIREAT _ {LATER}", "PERSIST _", "expiry"),
    "expiring": ("SET _ 1", f"PEXPIREAT _ {LATER}", "expiry"),
    "entry": ("XADD _ 1 a 1", "DEL _; XADD _ 1 a 2", "value"),
    "lost-entry": ("XADD _ 1 a 1; XADD _ 3 a 3", "DEL _; XADD _ 1 a 1; XADD _ 2 a 2", "value"),
    "last-id": (f"{STREAM}; XTRIM _ MAXLEN 0", "XSETID _ 9", "value"),
    "group": (STREAM, "XGROUP CREATE _ h 0", "value"),
    "position": (STREAM, "XGROUP SETID _ g 3 ENTRIESREAD 2", "value"),
    "consumer": (STREAM, "XGROUP DELCONSUMER _ g d", "value"),
    "pending": (f"{STREAM}; XDEL _ 2", "XACK _ g 2", "value"),
    "owner": (f"{STREAM}; XCLAIM _ g c 0 1 TIME 5 JUSTID", "XCLAIM _ g d 0 1 TIME 5 JUSTID", "value"),
    "deliveries": (f"{STREAM}; XCLAIM _ g c 0 1 TIME 5", "XCLAIM _ g c 0 1 TIME 5", "value"),
    "delivered-at": (STREAM, "XCLAIM _ g c 0 1 TIME 5 JUSTID", "value"),
}


def run(server, key, script):
    send(connect(server), *script.replace("_", key).split("; "))


@pytest.fixture
def migration(tmp_path, tenant):
    with redis_server(tmp_path, "--requirepass", "any", "--notify-keyspace-events", "EA") as source:
        yield Migration(tmp_path, source, tenant)


def test_each_difference_is_found_and_repaired(migration):
    for key, (script, _, _) in CASES.items():
        run(migration.source, key, script)
    send(connect(migration.source, 3), ("HSET", b"\xff\0", b"\xfe", b"\0"), ("SET", "", ""), "PFADD counted a")
    migration("sync")
    send(connect(migration.source, 3), "PFCOUNT counted")
    assert_equal(migration.source, migration.target)

    for key, (_, script, _) in CASES.items():
        run(migration.target, key, script)
    send(connect(migration.target, 9), "SET elsewhere 1")
    assert "--yes" in migration("sync", code=2).stderr
    lines = migration("compare", "-o", "json", code=4).json_lines()
    found = {line["key"]: line["difference"] for line in lines if line["event"] == "difference"}
    assert found == {key: difference for key, (_, _, difference) in CASES.items()} | {"elsewhere": "extra"}

    migration("sync", "--yes")
    assert_equal(migration.source, migration.target)


def test_closed_pipe_does_not_hide_a_difference(migration):
    run(migration.source, "key", "SET _ 1")
    reader, writer = os.pipe()
    os.close(reader)
    with os.fdopen(writer, "w") as pipe, migration.kv.background(*migration.arguments("compare"), stdout=pipe) as process:
        assert process.wait(TIMEOUT) == 1


def test_last_changes_are_copied_with_or_without_a_notification(migration):
    run(migration.source, "stream", f"{STREAM}; SET changed 1; SET deleted 1")
    with migration.follow() as sync:
        sync.expect("following:")
        run(migration.source, "stream", "XACK _ g 1; XREADGROUP GROUP g d STREAMS _ >; INCR changed; DEL deleted")
        sync.finish()
    assert_equal(migration.source, migration.target)


def test_refused_key_fails_the_sync(migration, group):
    group.set_limits(migration.target.name, maxValueSize=1 << 20)
    send(connect(migration.source), ("RPUSH", "large", *range(600), bytes(2 << 20)))
    result = migration("sync", "--follow", stdin="done\n", code=4)
    assert "cannot copy large in database 0" in result.stderr and "equal" not in result.text


def test_incomplete_notifications_are_refused(migration):
    send(connect(migration.source), "CONFIG SET notify-keyspace-events Egx")
    assert "notify-keyspace-events 'gxEEA'" in migration("sync", "--follow", stdin="done\n", code=2).stderr
