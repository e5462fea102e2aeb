"""The states of one key: its current record, and then every change."""

from __future__ import annotations

import dataclasses
import math
from collections import deque

from . import arguments
from .bulk import BulkCalls
from .connection import Connection
from .errors import Error, reading
from .events import REMOVALS, Correction, EventStream
from .retries import Retrier
from .streams import AsyncStream, Stream
from .types import Change, KeyState


class KeyWatch:
    """The state of `Watch` and `AsyncWatch`."""

    def __init__(self, connection: Connection, key: str, give_up_after: float | None) -> None:
        self._key = arguments.text("the key", key)
        self._events = EventStream(connection, give_up_after, ["revision-compacted"])
        self._retrier = Retrier(self._events.connection, give_up_after)
        #: Changes that were received but not delivered, and the revision up to which all were received. None requires a read.
        self._waiting: deque[Change] = deque()
        self._through: int | None = None
        #: The revision of the last read, which includes all changes up to it.
        self._read_at = 0
        self._last: KeyState | None = None

    async def _next(self, deadline: float = math.inf) -> KeyState:
        """Waits for a state that differs from the last one. After any exception, another call continues."""
        self._events.connection.runtime.ensure_open()
        while True:
            state = await (self._read(deadline) if self._through is None else self._follow(self._through, deadline))
            if state is not None and (self._last is None or _version(state) != _version(self._last)):
                self._events.retrier.reset()
                self._last = state
                return state

    async def _read(self, deadline: float) -> KeyState:
        # The feed continues at the revision of the read. That of the record may have left the history.
        calls = BulkCalls(self._events.connection)
        with reading():
            found = await self._retrier.call(lambda: calls.get_many([self._key], consistency="linearizable"), deadline)
        self._waiting.clear()
        self._through = found.revision
        self._read_at = found.revision
        return KeyState(found.items[0], found.items[0].revision) if found.items else KeyState(None, found.revision)

    async def _follow(self, since: int, deadline: float) -> KeyState | None:
        """Returns the state after the next change, or None if that needs more events or a read."""
        if self._waiting:
            state = self._state_after(self._waiting.popleft())
            if state is None:
                self._through = None
            return state

        # Each failure requires a read, because the store may have returned with other data at the same revisions.
        try:
            events = await self._events.read({"key": self._key, "since": str(since)}, deadline)
        except Error:
            self._through = None
            raise
        if events is None:
            self._through = None
            return None

        self._waiting.extend(event for event in events if isinstance(event, Change) and event.revision > self._read_at)
        self._through = max([since, *(event.revision for event in events if not isinstance(event, Correction))])
        return None

    def _state_after(self, change: Change) -> KeyState | None:
        if change.kind in REMOVALS:
            return KeyState(None, change.revision)
        record = change.item
        if record is None:
            return None
        if record.value is not None:
            return KeyState(record, change.revision)

        # The event omits the value of a large collection, and a large value that the write did not change.
        previous = self._last.value if self._last else None
        if previous is None or record.count is not None or record.kind == "list":
            return None
        return KeyState(dataclasses.replace(record, value=previous), change.revision)


def _version(state: KeyState) -> tuple[int, str] | None:
    return None if state.record is None else (state.record.revision, state.record.updated_at)


class Watch(KeyWatch, Stream[KeyState]):
    """The iterator of `Client.watch`. One thread at a time may iterate."""


class AsyncWatch(KeyWatch, AsyncStream[KeyState]):
    """The iterator of `AsyncClient.watch`. One task at a time may iterate."""
