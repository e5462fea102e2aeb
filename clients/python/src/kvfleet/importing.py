"""Splits the records of an import into requests that the server writes whole or not at all."""

from __future__ import annotations

import base64
import json
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from .operations import Operation
from .transfer import Export
from .types import Imported, Record

#: The server writes this many records in one step.
_MAX_RECORDS = 500
#: Keeps a request, with its last line, within 1 MiB: one step of the server, and the default body limit of nginx.
_MAX_BYTES = (1 << 20) - 64


def import_all(records: Iterable[Record | Operation], write: Callable[[bytes], Imported]) -> Imported:
    """Calls `write` for each request body and adds up the results. After a failure, an `Export` resumes at the first unwritten record."""
    total = Imported(imported=0, skipped=0, revision=None)
    written_through = records.reached if isinstance(records, Export) else None
    try:
        for lines, last_key in _chunks(records):
            # The server refuses a request whose count differs from the lines that arrived.
            part = write(b"".join(lines) + _encoded({"end": True, "count": len(lines)}))
            total = Imported(total.imported + part.imported, total.skipped + part.skipped, part.revision or total.revision)
            written_through = last_key
    except BaseException:
        if isinstance(records, Export):
            records.rewind(written_through)
        raise
    return total


def _chunks(records: Iterable[Record | Operation]) -> Iterator[tuple[list[bytes], str]]:
    """Yields the lines of each request, and the key of the last one. A line above the size limit gets a request of its own."""
    lines: list[bytes] = []
    size, last_key = 0, ""
    for record in records:
        members = _members(record)
        line = _encoded(members)
        if lines and size + len(line) > _MAX_BYTES:
            yield lines, last_key
            lines, size = [], 0
        lines.append(line)
        size, last_key = size + len(line), members["key"]
        if len(lines) == _MAX_RECORDS:
            yield lines, last_key
            lines, size = [], 0
    if lines:
        yield lines, last_key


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
