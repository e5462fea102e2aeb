"""Finds the steps of long writes in a member's write-ahead log (docs/internals/formats.md)."""

import struct
from collections.abc import Iterator
from pathlib import Path

FIRST_RECORD = 12_288
ENTRY, TRUNCATE, LAST_OF_GROUP = 1, 4, 0x80
PROPOSAL, MULTIPLE_WRITES = b"\x02", b"\x03"
LONG_WRITE = 21
STEPS = {1: "Begin", 2: "Stage", 3: "Seal", 4: "Finish"}


def varint(data: bytes, position: int) -> tuple[int, int]:
    """Returns the number and the position after it."""
    end = next(end for end in range(position, len(data)) if data[end] < 0x80) + 1
    return sum((byte & 0x7F) << 7 * place for place, byte in enumerate(data[position:end])), end


def nested(message: bytes) -> dict[int, bytes]:
    """Returns the nested messages by field number. All other fields must be integers of variable length."""
    fields = {}
    position = 0
    while position < len(message):
        tag, position = varint(message, position)
        value, position = varint(message, position)
        assert tag & 7 in (0, 2), f"unexpected wire type in the tag {tag}"
        if tag & 7 == 2:
            fields[tag >> 3] = message[position : position + value]
            position += value
    return fields


def entries(data_directory: Path) -> Iterator[tuple[int, bytes]]:
    """Yields the index and the payload of each entry. The log must have no reused segment and no truncation."""
    for segment in sorted(data_directory.glob("raft/*.seg")):
        data = segment.read_bytes()
        position = FIRST_RECORD
        while length := int.from_bytes(data[position : position + 4], "little"):
            kind = data[position + 16] & ~LAST_OF_GROUP
            body = data[position + 17 : position + 8 + length]
            assert kind != TRUNCATE, f"{segment} has a truncation"
            if kind == ENTRY:
                yield struct.unpack_from("<Q", body, 16)[0], body[24:]
            position += 8 + length


def proposals(payload: bytes) -> Iterator[bytes]:
    if payload.startswith(PROPOSAL):
        yield payload[1:]
    position = 5
    while payload.startswith(MULTIPLE_WRITES) and position < len(payload):
        (length,) = struct.unpack_from(">I", payload, position + 8)
        yield payload[position + 13 : position + 12 + length]
        position += 12 + length


def long_write_steps(data_directory: Path) -> dict[str, list[int]]:
    """Returns the log indexes of each kind of step."""
    steps: dict[str, list[int]] = {name: [] for name in STEPS.values()}
    for index, payload in entries(data_directory):
        for proposal in proposals(payload):
            if write := nested(nested(proposal)[2]).get(LONG_WRITE):
                (number,) = nested(nested(write)[3])
                steps[STEPS[number]].append(index)
    return steps
