"""Splits the records of an import into requests that the server writes whole or not at all."""

from __future__ import annotations

import base64
import dataclasses
import json
import secrets
from collections.abc import AsyncIterator, Iterator
from typing import Any

from .connection import Connection, read_body
from .errors import Unexpected
from .operations import Operation
from .parts import split
from .transfer import ExportReader
from .types import Imported, Record

#: The server writes this many records in one step.
_MAX_RECORDS = 500
#: Keeps a request, with its last line, within 1 MiB: one step of the server, and the default body limit of nginx.
_MAX_BYTES = (1 << 20) - 64
#: In seconds. A large collection takes the server several steps, and an abandoned request cannot be retried.
_MAX_SILENCE = 65.0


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


async def import_all(connection: Connection, source: object, records: AsyncIterator[Record | Operation], on_conflict: str) -> Imported:
    """Imports `records`, the iterator over `source`. If that is an export, a failure rewinds it to the first unwritten record."""
    total = Imported(imported=0, skipped=0, revision=None)
    written_through = source.reached if isinstance(source, ExportReader) else None
    chunker = _Chunker()

    async def write(chunks: Iterator[Chunk]) -> None:
        nonlocal total, written_through
        for chunk in chunks:
            part = await _send(connection, chunk, on_conflict)
            total = Imported(total.imported + part.imported, total.skipped + part.skipped, part.revision or total.revision)
            written_through = chunk.last_key or written_through

    try:
        async for record in records:
            await write(chunker.add(record))
        await write(chunker.flush())
    except BaseException:
        if isinstance(source, ExportReader):
            source.rewind(written_through)
        raise
    return total


async def _send(connection: Connection, chunk: Chunk, on_conflict: str) -> Imported:
    query = {"on_conflict": on_conflict} | ({} if chunk.upload is None else {"upload": chunk.upload})
    headers = {"content-type": "application/x-ndjson"}
    # Not `Connection.send`, because an import refuses an `Idempotency-Key`.
    request = connection.request("POST", "import", query=query, headers=headers, content=chunk.body())
    request.timeout = max(request.timeout, _MAX_SILENCE)
    response = await connection.send_request(request, is_repeatable=chunk.last_key is None)
    return read_body(response, lambda text: _imported(json.loads(text)))


def _imported(sent: dict[str, Any]) -> Imported:
    if not sent["end_seen"]:
        raise Unexpected(200, "only a part of the import request arrived; import again")
    return Imported(imported=sent["imported"], skipped=sent["skipped"], revision=sent.get("revision"))


class _Chunker:
    """Collects records into requests. A line above the size limit gets a request of its own, and so does each part."""

    def __init__(self) -> None:
        self._lines: list[bytes] = []
        self._size = 0
        self._last_key = ""

    def add(self, record: Record | Operation) -> Iterator[Chunk]:
        """Yields the requests that are complete with this record."""
        if isinstance(record, Record) and (parts := list(split(record))):
            yield from self.flush()
            yield from _large_collection(record, parts)
            return

        members = _members(record)
        line = _encoded(members)
        if self._size + len(line) > _MAX_BYTES:
            yield from self.flush()

        self._lines.append(line)
        self._size += len(line)
        self._last_key = members["key"]
        if len(self._lines) == _MAX_RECORDS:
            yield from self.flush()

    def flush(self) -> Iterator[Chunk]:
        if self._lines:
            yield Chunk(self._lines, self._last_key)
            self._lines = []
            self._size = 0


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
