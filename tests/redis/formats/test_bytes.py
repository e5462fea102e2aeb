"""Commands for the bits and bytes of a string."""

import random
from itertools import product

import pytest

pytestmark = pytest.mark.interop


@pytest.mark.parametrize("value", [b"", b"\xff\xff\xff", b"\x00\x00\x00", b"\x01\xff\x7e"], ids=bytes.hex)
def test_ranges_at_byte_boundaries(same, value):
    edges = [-(2**63), -25, -9, -3, -1, 0, 1, 2, 7, 8, 17, 24, 2**63 - 1]
    ranges = ["", *edges, *(f"{start} {stop} {unit}" for start, stop, unit in product(edges, edges, ["", "BIT"]))]
    same(["SET", "k", value], *(f"{name} {part}" for name, part in product(["BITCOUNT k", "BITPOS k 0", "BITPOS k 1"], ranges)))


def test_bitmaps_of_the_largest_size(same):
    rng, size = random.Random(1), 1 << 20
    same(["SET", "a", rng.randbytes(size - 9)], ["SET", "b", rng.randbytes(70_001)], "INCRBY number 123")
    same(f"SETBIT a {8 * size - 1} 1", "SETRANGE b 80000 end", "SUBSTR b -9 -1", "SETBIT number 6 1", "INCR number", "BITCOUNT a")
    for operation in ("AND c a b", "OR c b absent a", "XOR c c number", "NOT c b", "OR c absent"):
        same(f"BITOP {operation}", "GET c")


def test_lcs_chooses_the_same_subsequence(same):
    rng = random.Random(1)
    for lengths in [*product([0, 1, 9, 300], repeat=2), (2, 70_000), (70_000, 2)]:
        first, second = (bytes(rng.choices(b"abc\0", k=length)) for length in lengths)
        same(["MSET", "a", first, "b", second], "LCS a b", "LCS a b LEN", "LCS a b IDX", "LCS a b IDX MINMATCHLEN 3 WITHMATCHLEN")
    assert "Insufficient memory" in same(["SET", "a", "x" * 11_585], "LCS a a LEN")


def test_edit_changes_no_earlier_reply_and_no_other_key(same):
    edits = ["SETBIT a 1 0", "GET a", "APPEND a xy", "APPEND a z", "COPY a b", "SETRANGE a 1 q", "RENAME a c", "BITFIELD c INCRBY u8 0 1"]
    sketches = [["PFADD", "p", *range(2_000)], "COPY p q", "GET p", ["PFADD", "p", *range(3_000)], "PFADD p 1"]
    same("MULTI", ["SET", "a", "a" * 2_000], *edits, *sketches, "MGET a b c p q", "EXEC", "MGET a b c p q")


def test_ranges_at_word_boundaries(same):
    for fill, other in [(0, 1), (1, 0)]:
        for bit in (0, 63, 64, 71, 127, 128, 199):
            reads = [f"{name} {start} {stop} BIT" for name, start, stop in product(["BITCOUNT k", f"BITPOS k {other}"], [0, 3], [127, -1])]
            same(["SET", "k", bytes([0xFF * fill]) * 25], f"SETBIT k {bit} {other}", *reads)
