"""The stream of the change feed, which feeds, watches and mirrors read."""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Collection, Mapping

from . import envelopes
from .bulk import BulkCalls
from .connection import Connection
from .errors import Error, Refused, Unexpected, Unreachable, reading
from .forks import PerProcess
from .pools import Response
from .retries import Retrier
from .signals import Signal
from .types import Change, Record

#: In seconds. A member sends a bookmark at least every 2 s.
_MAX_SILENCE = 5.0
_HEADERS = {"accept": "application/x-ndjson", "accept-encoding": "identity"}
REMOVALS = ("delete", "expire", "evict")


@dataclasses.dataclass(frozen=True)
class Bookmark:
    """The stream has sent all changes up to `revision`."""

    revision: int
    #: In the first bookmark of a stream with ``initial``: all records at that revision.
    records: dict[str, Record] | None = None


@dataclasses.dataclass(frozen=True)
class Correction:
    """Keeps a local copy whole, but is no change: a value that a put lacked, or a removal that is reported later."""

    change: Change


type Event = Change | Correction | Bookmark


class EventStream:
    """Keeps one connection open between reads. A forked child opens its own.

    With `whole_states`, each bookmark marks a state of the store that has every write from before its connection.
    """

    def __init__(
        self, connection: Connection, give_up_after: float | None, retried_codes: Collection[str] = (), *, whole_states: bool = False
    ) -> None:
        self._whole_states = whole_states
        self._stop = Signal()
        self.connection = dataclasses.replace(connection, within=0, runtime=connection.runtime.stopped_by(self._stop))
        self.retrier = Retrier(self.connection, give_up_after, retried_codes)
        self._subscription = PerProcess[_Subscription | None](None, lambda: None)

    async def read(self, query: Mapping[str, str], deadline: float = math.inf) -> list[Event] | None:
        """Returns the next events. If the stream has failed, it waits until a retry is due, and returns None.

        `query` applies if there is no connection, which is the case after None and after any exception.
        """
        try:
            try:
                with reading():
                    return await self._read(query, deadline)
            except Error as error:
                await self.retrier.back_off(error, deadline)
                return None
        except BaseException:
            self.retrier.reset()
            raise

    async def _read(self, query: Mapping[str, str], deadline: float) -> list[Event]:
        subscription = self._subscription.get()
        if subscription is None:
            subscription = _Subscription(self.connection, query, whole_states=self._whole_states)
            self._subscription.set(subscription)
            self.retrier.start_clock()

        try:
            events = await self.retrier.attempt(subscription.read, deadline)
        except BaseException:
            self._subscription.set(None)
            subscription.abort.set()
            raise

        # Initial records do not end an outage, because they may never become complete.
        if events or self.retrier.failure is None:
            self.retrier.reset()
        return events

    def disconnect(self) -> None:
        """Makes the next read open a new connection."""
        if subscription := self._subscription.get():
            subscription.abort.set()
        self._subscription.set(None)

    def close(self) -> None:
        self._stop.set()
        self._subscription.set(None)


class _Subscription:
    """One request and its response."""

    def __init__(self, connection: Connection, query: Mapping[str, str], *, whole_states: bool) -> None:
        self.abort = Signal()
        self._connection = dataclasses.replace(connection, runtime=connection.runtime.stopped_by(self.abort))
        self._query = query
        self._response: Response | None = None
        self._needs_whole_states = whole_states
        #: A lower bookmark is skipped, because its member lags.
        self._min_revision = 0
        #: The initial records, until they are complete.
        self._records: dict[str, Record] | None = {} if "initial" in query else None
        #: The reason for the stream's end, until the events before it have been delivered.
        self._end: Error | None = None

    async def read(self) -> list[Event]:
        """Waits for a line, and returns the events of all lines that have arrived."""
        runtime = self._connection.runtime
        if self._response is None:
            if self._needs_whole_states:
                calls = BulkCalls(self._connection)
                page = await calls.scan(prefix=self._query["prefix"], limit=1, keys_only=True, consistency="linearizable")
                self._min_revision = page.revision
            self._response = await self._connection.open_stream("changes", self._query, _HEADERS, _MAX_SILENCE)
        lines = self._response.lines

        events: list[Event] = []
        while self._end is None:
            try:
                if event := self._parse(await lines.read()):
                    events.append(event)
            except Error as error:
                runtime.ensure_open()
                runtime.endpoints.report_failure(self._response.route, error)
                # If the token has expired during the stream, the next request renews it or fails.
                self._end = Unreachable(error) if error.status == 401 else error
            if not lines.is_ready:
                break

        if self._end and not events:
            raise self._end
        return events

    def _parse(self, line: bytes | None) -> Event | None:
        if line is None:
            raise Unreachable("the stream of changes broke off")
        try:
            sent, texts = envelopes.parse(line.decode())
            if sent["type"] == "end":
                raise Refused(sent["problem"])
            if sent["type"] == "bookmark":
                return self._bookmark(sent["revision"], sent.get("whole"))
            change = envelopes.change_of(sent, texts)
        except (ValueError, LookupError, TypeError) as cause:
            raise Unexpected(200, line.decode(errors="replace")) from cause

        if self._records is None:
            return Correction(change) if sent.get("initial") else change
        if change.item:
            self._records[change.key] = change.item
        elif change.kind in REMOVALS:
            self._records.pop(change.key, None)
        return None

    def _bookmark(self, revision: int, whole: object) -> Bookmark | None:
        if self._needs_whole_states and not whole:
            raise Unexpected(200, "the member is too old to mark whole states in its feed; upgrade the members to release 0.8.0 or later")
        if revision < self._min_revision:
            return None
        records = self._records
        self._records = None
        return Bookmark(revision, records)
