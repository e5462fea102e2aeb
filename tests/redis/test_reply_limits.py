"""Replies and patterns are bounded, unlike in Redis."""

from harness.redis_wire import Wire

LARGE = "x" * 2**19


def test_replies_and_patterns_are_bounded(tenant):
    wire = Wire(tenant)
    wire.pipeline(["SET", "string", LARGE], ["HSET", "hash", "field", LARGE], ["SADD", "set", LARGE])
    for command, error in [
        (["MGET", *["string"] * 128], "the reply exceeds"),
        (["HMGET", "hash", *["field"] * 128], "the reply exceeds"),
        (["SRANDMEMBER", "set", "-128"], "the reply exceeds"),
        (["KEYS", "?" * 4097], "the pattern exceeds"),
        (["SSCAN", "set", "0", "MATCH", "?" * 128], "the pattern is too long"),
    ]:
        assert wire(command).startswith(f"-ERR {error}")
    assert wire.pipeline(["KEYS", "?" * 4096], ["SSCAN", "set", "0", "MATCH", "?" * 127]) == [[], [b"0", []]]


def test_stream_replies_are_bounded(tenant):
    wire, ids = Wire(tenant), range(1, 51)
    wire.pipeline(*(f"XADD x {one} f v" for one in ids), f"XADD x 51 f {LARGE}", "XGROUP CREATE x g 0")
    wire("XCLAIM", "x", "g", LARGE, 0, *ids, "FORCE")
    for command in ("XPENDING x g - + 50", "XINFO STREAM x FULL COUNT 0", "XCLAIM x g c 0 " + "51 " * 50 + "FORCE"):
        assert "the reply exceeds" in wire(command)
    assert wire("XACK x g 51") == ":0"
    assert len(wire("XREAD", "STREAMS", *["x"] * 50, *[50] * 50)) == 16
