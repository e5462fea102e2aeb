"""All records of a tenant, one after the other. However many there are, it needs the memory of a few.

In: a call that begins an export. Out: a record for each ``next``.
"""

from __future__ import annotations

import base64
import dataclasses
import json
import time
from collections.abc import Callable, Iterator
from typing import NoReturn

import httpx

from . import envelopes
from .errors import Error, Unexpected, Unreachable, refusal
from .headers import stated_revision
from .parts import join
from .types import Record

#: Between an attempt and the next one, in seconds; doubled each time, up to the longest.
_FIRST_PAUSE = 0.05
_LONGEST_PAUSE = 1.0


class Export(Iterator[Record]):
    """Records in the order of their keys; see `Client.export_records`. One thread at a time may use it."""

    #: The key of the last record that was given: another export goes on from here with it as `start_after`.
    reached: str | None
    #: `Client.changes` with this as `since` has all that was written during the export. None before the first record.
    revision: int | None

    def __init__(self, ask: Callable[[dict[str, str]], httpx.Response], *, start_after: str | None, within: float) -> None:
        self.reached = start_after
        self.revision = None
        self._ask = ask
        self._within = within
        self._lines: Iterator[bytes] | None = None
        self._is_over = False
        #: Records of the current response, to compare with the count in its last line.
        self._count = 0
        #: Set when records were lost before `reached`, so that resuming would leave a gap.
        self._gap: Error | None = None

    def rewind(self, reached: str | None) -> None:
        """Continues after an earlier value of `reached`."""
        self.reached, self._lines, self._is_over = reached, None, False

    def __next__(self) -> Record:
        """The next record. Raises an `Error` when the rest does not come; ``next`` after that asks for it again."""
        end = time.monotonic() + self._within
        pause = _FIRST_PAUSE
        may_reconnect = True
        while not self._is_over:
            try:
                return self._read()
            except Error as error:
                self._lines = None
                if error.status == 401 and may_reconnect:
                    # The token expired during the response. A new request renews it.
                    may_reconnect = False
                    continue
                pause = max(pause, error.retry_after or 0)
                if not error.ends_a_read_for_now() or time.monotonic() + pause >= end:
                    raise
                time.sleep(pause)
                pause = min(pause * 2, _LONGEST_PAUSE)
        raise StopIteration

    def _read(self) -> Record:
        if self._gap:
            raise self._gap
        if self._lines is None:
            self._lines, self._count = self._received(), 0
        parts: list[str] = []
        for line in self._lines:
            try:
                sent = envelopes.members(line.decode(), raw=("value",))
                if "end" not in sent and sent.get("part", sent.get("parts", 0)) != len(parts):
                    raise Unexpected(200, "a part of a large collection did not arrive; export again")
                if "part" in sent:
                    parts.append(sent.get("value") or base64.b64decode(sent["value_base64"]).decode())
                    continue
                record = envelopes.record_of(sent)
                if parts:
                    record = dataclasses.replace(record, value=join(record, parts))
            except (ValueError, LookupError, TypeError) as cause:
                self._end(line, cause)
            self.reached = record.key
            self._count += 1
            return record
        raise Unreachable(httpx.RemoteProtocolError("the export broke off before its end"))

    def _end(self, line: bytes, cause: Exception) -> NoReturn:
        """What is no record is the last line: it says that these were all, or why not."""
        try:
            last = json.loads(line)
            is_whole = last["end"]
            if is_whole and last["count"] != self._count:
                detail = f"the export counted {last['count']} records, but {self._count} arrived; start a new export"
                self._gap = Unexpected(200, detail)
                raise self._gap from None
            failure = None if is_whole else refusal(httpx.Response(last["problem"]["status"], json=last["problem"]))
        except (ValueError, LookupError, TypeError):
            raise Unexpected(200, line.decode(errors="replace")) from cause
        if failure:
            raise failure
        self._is_over, self._lines = True, None
        raise StopIteration

    def _received(self) -> Iterator[bytes]:
        """The lines of one answer. Who lets go of it gives its connection back."""
        response = self._ask({} if self.reached is None else {"start_after": self.reached})
        try:
            if self.revision is None:
                self.revision = stated_revision(response)
            parts: list[bytes] = []
            for part in response.iter_bytes():
                # Not `iter_lines`, for which text has more ends of lines than JSON.
                first, *others = part.split(b"\n")
                parts.append(first)
                for other in others:
                    yield b"".join(parts)
                    parts = [other]
        except (httpx.TransportError, httpx.DecodingError) as cause:
            raise Unreachable(cause) from cause
        finally:
            response.close()
