"""Reads an export record by record, in constant memory, and resumes it after a broken connection."""

from __future__ import annotations

import base64
import contextlib
import dataclasses
import json
import math
import time
from collections.abc import AsyncIterator, Iterator

from . import envelopes
from .blocking_runtime import run
from .connection import Connection
from .endpoints import UntrustedServers
from .errors import Error, Refused, Unexpected, Unreachable, reading
from .forks import PerProcess
from .headers import stated_revision
from .parts import join
from .pools import Lines, Response
from .transport import Backoff
from .types import Record

#: In seconds. The server may take 30 s for a page.
_MAX_SILENCE = 35.0


class ExportReader:
    """The state of `Export` and `AsyncExport`."""

    #: The key of the last record that was given: another export goes on from here with it as `start_after`.
    reached: str | None
    #: The revision of the exported state: `Client.changes` with this as `since` has every later write. None before the first record.
    revision: int | None

    def __init__(self, connection: Connection, prefix: str | None, start_after: str | None, query: dict[str, str]) -> None:
        self.reached = start_after
        self.revision = None
        self._start_after = start_after
        self._connection = connection
        self._query = query if prefix is None else {"prefix": prefix} | query
        #: The open response. A forked child requests the rest itself.
        self._response = PerProcess[Response | None](None, lambda: None)
        self._is_over = False
        #: Records of the current response, to compare with the count in its last line.
        self._count = 0
        #: Set when records were lost before `reached`, so that resuming would leave a gap.
        self._gap: Error | None = None

    def rewind(self, reached: str | None) -> None:
        """Continues after an earlier value of `reached`."""
        self.reached, self._is_over = reached, False
        self._response.set(None)

    async def _next_record(self) -> Record | None:
        """Returns the next record, or None after the last one. After any exception, another call requests the rest again."""
        end = math.inf
        backoff = Backoff()
        untrusted = UntrustedServers(self._connection.runtime.endpoints)
        may_reconnect = True
        while not self._is_over:
            try:
                with reading():
                    return await self._read()
            except BaseException as error:
                self._response.set(None)
                if not isinstance(error, Error):
                    raise
                if error.status == 401 and may_reconnect:
                    # The token expired during the response. A new request renews it.
                    may_reconnect = False
                    continue
                end = min(end, time.monotonic() + self._connection.within)
                pause = backoff.next_pause(error)
                if not error.ends_a_read_for_now() or untrusted.record(error) or time.monotonic() + pause >= end:
                    raise
            await self._connection.runtime.sleep(pause)
        return None

    async def _read(self) -> Record | None:
        if self._gap:
            raise self._gap
        response = self._response.get()
        if response is None:
            response = await self._open()
            self._response.set(response)
            self._count = 0
        try:
            return await self._read_record(response.lines)
        except Error as error:
            self._connection.runtime.endpoints.report_failure(response.route, error)
            raise

    async def _read_record(self, lines: Lines) -> Record | None:
        parts: list[str] = []
        while (line := await lines.read()) is not None:
            try:
                sent, texts = envelopes.parse(line.decode())
                if "end" not in sent and sent.get("part", sent.get("parts", 0)) != len(parts):
                    raise Unexpected(200, "a part of a large collection did not arrive; export again")
                if "part" in sent:
                    parts.append(texts[sent["value"]] if "value" in sent else base64.b64decode(sent["value_base64"]).decode())
                    continue
                record = envelopes.record_of(sent, texts)
                if parts:
                    record = dataclasses.replace(record, value=join(record, parts))
            except (ValueError, LookupError, TypeError) as cause:
                self._end(line, cause)
                self._response.set(None)
                return None
            self.reached = record.key
            self._count += 1
            return record
        raise Unreachable("the export broke off before its end")

    def _end(self, line: bytes, cause: Exception) -> None:
        """What is no record is the last line: it says that these were all, or why not."""
        try:
            last = json.loads(line)
            is_whole = last["end"]
            if is_whole and last["count"] != self._count:
                detail = f"the export counted {last['count']} records, but {self._count} arrived; start a new export"
                self._gap = Unexpected(200, detail)
                raise self._gap from None
            failure = None if is_whole else Refused(last["problem"])
        except (ValueError, LookupError, TypeError):
            raise Unexpected(200, line.decode(errors="replace")) from cause
        if failure:
            raise failure
        self._is_over = True

    async def _open(self) -> Response:
        query = self._query | ({} if self.reached is None else {"start_after": self.reached})
        # Before the first record, any revision will do.
        is_resumed = self.reached != self._start_after
        if is_resumed:
            query["revision"] = str(self.revision)
        response = await self._connection.open_stream("export", query, {}, _MAX_SILENCE)
        if not is_resumed:
            self.revision = stated_revision(response)
        return response


class Export(ExportReader, Iterator[Record]):
    """The iterator of `Client.export_records`. One thread at a time may use it."""

    def __next__(self) -> Record:
        """Returns the next record. After an `Error`, ``next`` requests the rest again."""
        record = run(self._next_record())
        if record is None:
            raise StopIteration
        return record


class AsyncExport(ExportReader, AsyncIterator[Record]):
    """The iterator of `AsyncClient.export_records`. One task at a time may use it."""

    async def __anext__(self) -> Record:
        record = await self._next_record()
        if record is None:
            raise StopAsyncIteration
        return record
