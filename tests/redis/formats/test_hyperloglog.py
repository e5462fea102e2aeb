"""HyperLogLogs have the bytes and the counts that they have in Redis."""

import random

import pytest
from harness.redis_wire import Wire, kinds

SPARSE, DENSE = (b"HYLL" + encoding + bytes(10) + b"\x80" for encoding in (b"\x01", b"\x00"))


def sparse(registers):
    """Returns a value that starts with these registers, each in its own run."""
    runs = bytes(value and 0x80 | (value - 1) << 2 for value in registers)
    return SPARSE + runs + (0x7FFF - len(registers)).to_bytes(2, "big")


@pytest.mark.interop
def test_bytes_are_equal_on_both_sides_of_the_promotion(same):
    assert same("PFADD k", "GET k", ["PFADD", "k", "", *range(1600)], "GET k").startswith(SPARSE)
    assert same(*(command for number in range(1600, 1800) for command in (f"PFADD k {number}", "GET k"))).startswith(DENSE)


@pytest.mark.interop
@pytest.mark.parametrize("size", [500, 100_000])
def test_moved_values_keep_their_counts(wires, same, size):
    for key, (source, target) in {"out": wires, "in": wires[::-1]}.items():
        count = source.pipeline(["PFADD", key, *(f"{key}:{number**2}" for number in range(size))], f"PFCOUNT {key}")[1]
        assert int(count[1:]) == pytest.approx(size, rel=0.03)
        target("SET", key, source("GET", key))
        assert same(f"PFCOUNT {key}") == count
        assert same(f"PFADD {key} {key}:49", ["PFADD", key, *range(300)], f"GETRANGE {key} 16 -1", f"PFCOUNT {key}") != count
    same("PFCOUNT in absent out", "PFMERGE both in absent out", "GET both", "PFCOUNT both")


@pytest.mark.interop
def test_merges_split_and_join_runs_as_redis_does(same):
    rng, commands = random.Random(1), []
    for _ in range(100):
        commands += [["SET", key, sparse(rng.choices([0, 1, 2, 32], [3, 8, 2, 1], k=40))] for key in "abc"]
        commands += ["PFMERGE a b", "GET a", "PFMERGE a c", "GET a", "PFCOUNT a"]
    same(*commands)


@pytest.mark.interop
def test_invalid_values_get_the_errors_of_redis(same):
    for value in (b"", b"HYLL", SPARSE, SPARSE + b"\x7f\xfe", SPARSE + b"\x7f\xff\x03", DENSE + bytes(12_287), b"HYLL\x02" + bytes(13)):
        same(["SET", "k", value], "PFCOUNT k", "PFCOUNT k k", "PFMERGE new k", "PFMERGE k", "EXISTS new", "PFADD k a", "GET k")


def test_damaged_values_get_a_reply(tenant):
    rng, wire, commands = random.Random(1), Wire(tenant), []
    bodies = [rng.randbytes(rng.randrange(40)) + rng.choice([b"", b"\x7f", b"\x7f\xff"]) for _ in range(50)]
    for value in [*(SPARSE + body for body in bodies), DENSE + b"\xff" * 12_288, DENSE + rng.randbytes(12_288)]:
        commands += [["SET", "k", value], "PFCOUNT k", "PFMERGE k", "PFADD k a b c"]
    assert {kind.rstrip("0123456789") for kind in kinds(wire.pipeline(*commands))} == {"+OK", ":", "-INVALIDOBJ"}
