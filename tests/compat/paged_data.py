"""Writes paged collections and streams, and changes them in numbered steps.

The recordings have the result of each step, so do not edit what an existing step writes.
"""

from compat import redis_data
from compat.redis_data import call
from harness.redis_wire import Wire
from harness.shards import Tenant

#: The keys of database 0 that are stored in pages.
PAGED = {"large:hash", "large:list", "large:stream"}


def write(tenant: Tenant, length: int, expires_at: int) -> None:
    """Each large collection gets `length` elements of 256 bytes. Both streams get pending entries."""
    wire = Wire(tenant)
    redis_data.write(wire, redis_data.large(length, expires_at))
    call(wire, "SELECT", 0)
    for key, count in (("large:stream", length), ("small:stream", 30)):
        for number in range(1, count + 1):
            call(wire, "XADD", key, f"{number}-0", b"job\x00\xff", f"{tenant.name} {number}".ljust(240, "."))
        call(wire, "XGROUP", "CREATE", key, "workers", 0)
        call(wire, "XGROUP", "CREATE", key, b"idle\xff", "$")
        call(wire, "XREADGROUP", "GROUP", "workers", "ann", "COUNT", count // 2, "STREAMS", key, ">")
    call(wire, "SET", "", "the empty key")
    call(wire, "SET", "k" * 2049, "a long key")
    call(wire, "CONFIG", "SET", "notify-keyspace-events", "Ex")


def change(tenant: Tenant, step: int) -> None:
    """Changes every key, and adds pages to each large collection. `step` is from 1 to 5."""
    wire = Wire(tenant)
    words = [(b"%04d\xff%d" % (number * 7, step)).ljust(200, b"+") for number in range(20)]
    for key in ("large:stream", "small:stream"):
        for number, word in enumerate(words if key in PAGED else words[:1]):
            call(wire, "XADD", key, f"{step}0000-{number}", "job", word)
        assert call(wire, "XACK", key, "workers", f"{step}-0") == ":1"
        assert len(call(wire, "XCLAIM", key, "workers", "bob", 0, f"{step + 5}-0")) == 1
        # This entry stays pending.
        assert call(wire, "XDEL", key, f"{step + 10}-0") == ":1"
        call(wire, "XREADGROUP", "GROUP", "workers", "bob", "COUNT", 2, "STREAMS", key, ">")
    call(wire, "HSET", "large:hash", *redis_data.interleave(words, words), "larger than a page", words[0] * 20)
    assert call(wire, "HDEL", "large:hash", b"%04d\x00\xff" % step) == ":1"
    call(wire, "RPUSH", "large:list", *words)
    call(wire, "LPOP", "large:list", 10)
    call(wire, "PFADD", "visitors", *words)
    call(wire, "SETBIT", "bits", step * 100, 1)
    call(wire, "GEOADD", "places", step, 50, step)
    for key in ("", "k" * 2049):
        call(wire, "APPEND", key, step)
    call(wire, "SELECT", 3)
    call(wire, "SADD", "large:set", *words)
    call(wire, "ZADD", "large:zset", *redis_data.interleave([b"1050"] * len(words), words))
    call(wire, "ZPOPMIN", "large:zset", 10)
