"""A transaction that needs many log entries, and the keys that it must leave.

The recordings have been written with these functions, so do not edit what they write.
"""

from compat import redis_data
from compat.redis_data import Keys, Value, call, interleave
from harness.group import STABLE_LEADER
from harness.redis_wire import Wire
from harness.shards import Tenant

FLAGS = ["--redis-page-above=16Ki", "--memory-limit=1Gi", STABLE_LEADER]
#: The tenant whose write is unfinished on each shard, and the other tenant of that shard.
WRITERS, NEIGHBOURS = ("staged", "sealed"), ("beside-staged", "beside-sealed")
RECORDS, ELEMENTS = 400, 600
#: A transaction that accesses this many keys is a long write.
ABSENT = [f"absent:{number}" for number in range(10_000)]


def keys(generation: int, expires_at: int) -> Keys:
    """Returns all keys after this many transactions. Each deletes, replaces, keeps and adds records and elements."""

    def numbers(count: int) -> range:
        return range(generation * count // 4, generation * count // 4 + count)

    def text(number: int, size: int) -> bytes:
        return (b"%04d\x00\xff%d" % (number, generation if number % 8 else 0)).ljust(size, b".")

    names = [b"%04d" % number for number in numbers(ELEMENTS)]
    texts = [text(number, 240) for number in numbers(ELEMENTS)]
    scores = [b"%d.5" % (number + generation) for number in numbers(ELEMENTS)]
    collections = {
        (0, b"large:hash"): Value("hash", interleave(names, texts), expires_at + generation),
        (0, b"large:list"): Value("list", [name.ljust(240, b"-") for name in names]),
        (3, b"large:set"): Value("set", texts),
        (3, b"large:zset"): Value("zset", interleave(texts, scores)),
    }
    # Every 50th value is too long for the row of its record.
    records = {
        (0, b"record:%04d" % number): Value("string", [text(number, 20 if number % 50 else 2000)], -1 if number % 3 else expires_at)
        for number in numbers(RECORDS)
    }
    return collections | records


def changes(key: bytes, old: Value, new: Value) -> list[list[object]]:
    """Returns the commands that change the words of a key. They edit a collection in place, so that some of its pages stay."""
    if new.type == "string":
        return [["SET", key, *new.words]]
    if new.type == "list":
        kept = len(set(old.words) & set(new.words))
        return [["LTRIM", key, -kept, -1], ["RPUSH", key, *new.words[kept:]]]
    stride = 1 if new.type == "set" else 2
    removed = sorted(set(old.words[::stride]) - set(new.words[::stride]))
    remove = {"hash": "HDEL", "set": "SREM", "zset": "ZREM"}[new.type]
    return [[redis_data.ADD[new.type], key, *(new.words[::-1] if new.type == "zset" else new.words)], [remove, key, *removed]]


def send_transaction(tenant: Tenant, generation: int, expires_at: int) -> Wire:
    """Sends the transaction that leads to `generation`. The next reply on the returned connection is that of its `EXEC`."""
    before = keys(generation - 1, expires_at)
    after = keys(generation, expires_at)
    commands: list[list[object]] = [["EXISTS", *ABSENT], ["DEL", *(key for _, key in sorted(before.keys() - after.keys()))]]
    for database in (0, 3):
        commands.append(["SELECT", database])
        for (own, key), value in after.items():
            if own == database and before.get((own, key)) != value:
                commands += changes(key, before.get((own, key), value), value)
                commands += [["PEXPIREAT", key, value.expires_at]] if value.expires_at != -1 else []

    wire = Wire(tenant)
    call(wire, "MULTI")
    assert set(wire.pipeline(*commands)) == {"+QUEUED"}
    wire.send("EXEC")
    return wire


def assert_keys(tenant: Tenant, generation: int, expires_at: int) -> None:
    """Compares every key, element and expiry."""
    found = redis_data.read(Wire(tenant))
    expected = keys(generation, expires_at)
    different = sorted(key for key in found.keys() | expected.keys() if found.get(key) != expected.get(key))
    assert not different, f"{len(different)} keys of {tenant.name} differ from generation {generation}: {different[:5]}"
