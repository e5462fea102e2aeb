"""Splits the records of an import into requests that the server writes whole or not at all."""

from __future__ import annotations

import base64
import dataclasses
import json
import secrets
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from .operations import Operation
from .parts import split
from .transfer import Export
from .types import Imported, Record

#: The server writes this many records in one step.
_MAX_RECORDS = 500
#: Keeps a request, with its last line, within 1 MiB: one step of the server, and the default body limit of nginx.
_MAX_BYTES = (1 << 20) - 64


@dataclasses.dataclass(frozen=True)
class Chunk:
    """The lines of one request."""

    lines: list[bytes]
    #: The key of the last record. None for a part of a large collection, which is safe to send twice.
    last_key: str | None
    #: Connects the requests of a large collection.
    upload: str | None = None

    def body(self) -> bytes:
        """Returns the lines with an end line. The server refuses a request whose count differs from the records that arrived."""
        return b"".join(self.lines) + _encoded({"end": True, "count": 0 if self.last_key is None else len(self.lines)})


def import_all(records: Iterable[Record | Operation], write: Callable[[Chunk], Imported]) -> Imported:
    """Calls `write` for each request and adds up the results. After a failure, an `Export` resumes at the first unwritten record."""
    total = Imported(imported=0, skipped=0, revision=None)
    written_through = records.reached if isinstance(records, Export) else None
    try:
        for chunk in _chunks(records):
            part = write(chunk)
            total = Imported(total.imported + part.imported, total.skipped + part.skipped, part.revision or total.revision)
            written_through = chunk.last_key or written_through
    except BaseException:
        if isinstance(records, Export):
            records.rewind(written_through)
        raise
    return total


def _chunks(records: Iterable[Record | Operation]) -> Iterator[Chunk]:
    """Yields the lines of each request. A line above the size limit gets a request of its own, and so does each part."""
    lines: list[bytes] = []
    size, last_key = 0, ""
    for record in records:
        if isinstance(record, Record) and (parts := list(split(record))):
            if lines:
                yield Chunk(lines, last_key)
                lines, size = [], 0
            yield from _large_collection(record, parts)
            continue
        members = _members(record)
        line = _encoded(members)
        if lines and size + len(line) > _MAX_BYTES:
            yield Chunk(lines, last_key)
            lines, size = [], 0
        lines.append(line)
        size, last_key = size + len(line), members["key"]
        if len(lines) == _MAX_RECORDS:
            yield Chunk(lines, last_key)
            lines, size = [], 0
    if lines:
        yield Chunk(lines, last_key)


def _large_collection(record: Record, parts: list[bytes]) -> Iterator[Chunk]:
    upload = secrets.token_hex(16)
    shared = {"part_of": record.key, "kind": record.kind, "content_type": record.content_type}
    for number, part in enumerate(parts):
        yield Chunk([_encoded({**shared, "part": number, "value_base64": base64.b64encode(part).decode()})], None, upload)
    yield Chunk([_encoded(_members(dataclasses.replace(record, value=None)) | {"parts": len(parts)})], record.key, upload)


def _encoded(members: dict[str, Any]) -> bytes:
    return json.dumps(members, ensure_ascii=False, separators=(",", ":"), allow_nan=False).encode() + b"\n"


def _members(record: Record | Operation) -> dict[str, Any]:
    if isinstance(record, Operation):
        # The server refuses any other operation.
        return {name: member for name, member in record.body.items() if (name, member) != ("op", "put")}
    if not isinstance(record, Record):
        raise TypeError(f"an import takes a Record or an Operation.put for each record, not a {type(record).__name__}")
    members = {
        "key": record.key,
        "kind": record.kind,
        # Base64 keeps the white space of a JSON value.
        "value_base64": None if record.value is None else base64.b64encode(record.value).decode(),
        "content_type": record.content_type,
        "expires_at": record.expires_at,
        "meta": record.meta,
    }
    return members if record.timestamp is None else members | {"timestamp": record.timestamp}
