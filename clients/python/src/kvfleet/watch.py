"""The states of one key: its current record, and then every change."""

from __future__ import annotations

import dataclasses
import math

from . import arguments
from .bulk import BulkCalls
from .changes import Feed
from .connection import Connection
from .errors import Refused, reading
from .retries import Retrier
from .runtime import Signal
from .streams import AsyncStream, Stream
from .transport import Backoff
from .types import Change, KeyState

_REMOVALS = ("delete", "expire", "evict")


class KeyWatch:
    """The state of `Watch` and `AsyncWatch`."""

    def __init__(self, connection: Connection, key: str, give_up_after: float | None) -> None:
        self._stop = Signal()
        self._connection = dataclasses.replace(connection, within=None, runtime=connection.runtime.stopped_by(self._stop))
        self._retrier = Retrier(self._connection, give_up_after)
        self._key = arguments.text("the key", key)
        self._feed = Feed(self._connection, since=None, prefix=None, key=key, initial=False, give_up_after=give_up_after)
        self._needs_read = True
        self._last: KeyState | None = None

    async def _next(self, deadline: float = math.inf) -> KeyState:
        """Waits for a state that differs from the last one. After any exception, another call continues without a gap."""
        backoff = Backoff()
        while True:
            state = await (self._read(deadline) if self._needs_read else self._follow(backoff, deadline))
            if state is None:
                self._needs_read = True
            elif self._last is None or _record_revision(state) != _record_revision(self._last):
                self._last = state
                return state

    async def _read(self, deadline: float) -> KeyState:
        # The feed continues at the revision of the read. That of the record may have left the history.
        calls = BulkCalls(self._connection)
        with reading():
            found = await self._retrier.call(lambda: calls.get_many([self._key], consistency="linearizable"), deadline)
        self._feed._skip_to(found.revision)
        self._needs_read = False
        return KeyState(found.items[0], found.items[0].revision) if found.items else KeyState(None, found.revision)

    async def _follow(self, backoff: Backoff, deadline: float) -> KeyState | None:
        """Returns the state after the next change, or None if only a read can tell it."""
        try:
            return self._state_after(await self._feed._next(deadline))
        except Refused as error:
            if error.code != "revision-compacted":
                raise
            await self._connection.runtime.sleep(backoff.next_pause(error))
            return None

    def _state_after(self, change: Change) -> KeyState | None:
        if change.kind in _REMOVALS:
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


def _record_revision(state: KeyState) -> int:
    return 0 if state.record is None else state.record.revision


class Watch(KeyWatch, Stream[KeyState]):
    """The iterator of `Client.watch`. One thread at a time may iterate."""


class AsyncWatch(KeyWatch, AsyncStream[KeyState]):
    """The iterator of `AsyncClient.watch`. One task at a time may iterate."""
