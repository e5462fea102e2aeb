"""The change feed: each change once and in order, across broken connections and members."""

from __future__ import annotations

from collections import deque

from . import arguments
from .connection import Connection
from .events import Bookmark, Event, EventStream
from .streams import AsyncStream, Stream
from .types import Change


class Feed:
    """The state of `Changes` and `AsyncChanges`."""

    #: All changes up to this revision were delivered: pass it as `since` to continue later. None before the first response, and with
    #: `initial` until all records have been delivered.
    revision: int | None

    def __init__(
        self, connection: Connection, *, since: int | None, prefix: str | None, key: str | None, initial: bool, give_up_after: float | None
    ) -> None:
        if initial and since is not None:
            raise ValueError("`initial` begins with the records as they are: leave `since` out")
        if key is not None and prefix is not None:
            raise ValueError("`key` follows exactly one key: leave `prefix` out")

        self.revision = since
        self._events = EventStream(connection, give_up_after)
        self._selection = {name: arguments.text(name, text) for name, text in [("key", key), ("prefix", prefix)] if text is not None}
        self._start = {"initial": "true"} if initial else {}
        #: Changes that were received but not delivered, each with the value of `revision` after it.
        self._waiting: deque[tuple[Change, int | None]] = deque()
        #: The revision up to which changes were received, and the last one of them.
        self._through = since
        self._last: Change | None = None

    async def _next(self) -> Change:
        """Waits for the next change. After any exception, another call continues without a gap."""
        self._events.connection.runtime.ensure_open()
        while not self._waiting:
            position = self._start if self._through is None else {"since": str(self._through)}
            for event in await self._events.read(self._selection | position) or ():
                self._take(event)
        change, self.revision = self._waiting.popleft()
        return change

    def _take(self, event: Event) -> None:
        # A stream that resumes between an expiry and the put that caused it repeats the expiry.
        if isinstance(event, Change) and event != self._last:
            self._waiting.append((event, event.revision))
            self._through = event.revision
            self._last = event
        elif isinstance(event, Bookmark):
            for key, record in sorted((event.records or {}).items()):
                self._waiting.append((Change("put", key, record.revision, record.updated_at, record, record.value is None), None))
            self._through = event.revision
            if self._waiting:
                self._waiting[-1] = (self._waiting[-1][0], event.revision)
            else:
                self.revision = event.revision


class Changes(Feed, Stream[Change]):
    """The iterator of `Client.changes`. One thread at a time may iterate."""


class AsyncChanges(Feed, AsyncStream[Change]):
    """The iterator of `AsyncClient.changes`. One task at a time may iterate."""
