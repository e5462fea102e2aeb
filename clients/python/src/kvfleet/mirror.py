"""A local copy of a prefix, which only ever has states that the store had."""

from __future__ import annotations

import contextlib
import math
import threading
import time
from collections.abc import Iterator, Mapping
from typing import Self

from . import arguments
from .blocking_runtime import run
from .connection import Connection
from .errors import Closed, Error
from .events import REMOVALS, Bookmark, Correction, EventStream
from .forks import PerProcess
from .retries import log
from .signals import Signal
from .streams import AsyncStream, Stream
from .types import Change, Record

#: Seconds until a loaded mirror tries again after a refusal, such as that of a revoked token.
_RETRY_DELAY = 5.0


class MirrorState(Mapping[str, Record]):
    """The records of a prefix at `revision`, by their whole keys. It never changes, and iterates in the order of the keys.

    Consecutive states share a base, and each has its own dict of the changes since. That dict becomes part of a new base when it exceeds
    the square root of the base's size. So a change among a million records copies about a thousand references.
    """

    def __init__(self, revision: int, base: dict[str, Record], recent: dict[str, Record | None]) -> None:
        if len(recent) ** 2 > len(base):
            base = {key: record for key, record in (base | recent).items() if record is not None}
            recent = {}
        self._revision = revision
        self._base = base
        self._recent = recent

    @property
    def revision(self) -> int:
        return self._revision

    def __getitem__(self, key: str) -> Record:
        record = self._recent[key] if key in self._recent else self._base[key]
        if record is None:
            raise KeyError(key)
        return record

    def __iter__(self) -> Iterator[str]:
        return iter(sorted(key for key, record in (self._base | self._recent).items() if record is not None))

    def __len__(self) -> int:
        return len(self._base) + sum((record is not None) - (key in self._base) for key, record in self._recent.items())

    def __repr__(self) -> str:
        return f"<MirrorState of {len(self)} records at revision {self._revision}>"


class PrefixMirror:
    """The state of `Mirror` and `AsyncMirror`."""

    def __init__(self, connection: Connection, prefix: str, give_up_after: float | None) -> None:
        self._prefix = arguments.text("prefix", prefix)
        self._events = EventStream(connection, give_up_after, ["revision-compacted"], whole_states=True)
        self._runtime = self._events.connection.runtime
        self._state: MirrorState | None = None
        self._delivered: MirrorState | None = None
        self._confirmed_at = -math.inf
        #: The state of the current stream, and the changes since its last bookmark. None is a removal.
        self._received = MirrorState(0, {}, {})
        self._pending: dict[str, Record | None] = {}
        #: Set and replaced with each new state.
        self._changed = Signal()
        #: Taken by the caller that starts the background work of its process.
        self._following = PerProcess(threading.Lock(), threading.Lock)

    @property
    def state(self) -> MirrorState:
        """The latest state, without waiting. Raises RuntimeError before the mirror is loaded."""
        if self._state is None:
            raise RuntimeError("the mirror is not loaded yet: enter its `with` block, or take its first state")
        self._start_following()
        return self._state

    @property
    def age(self) -> float:
        """Seconds since a member last confirmed `state`, which it does at least every 2 s. Infinite before the mirror is loaded."""
        if self._state is not None:
            self._start_following()
        return time.monotonic() - self._confirmed_at

    async def _load(self) -> None:
        self._runtime.ensure_open()
        while self._state is None:
            await self._receive()
        self._start_following()

    async def _next(self) -> MirrorState:
        await self._load()
        while True:
            # The signal is read first, so that a state that is published in between sets it.
            changed = self._changed
            state = self.state
            if state is not self._delivered:
                self._delivered = state
                return state
            await self._runtime.wait(changed)

    def _start_following(self) -> None:
        following = self._following.get()
        if following.acquire(blocking=False):
            try:
                self._runtime.start(self._follow)
            except RuntimeError:
                # A forked child has read an asynchronous mirror outside its event loop.
                following.release()
                raise

    async def _follow(self) -> None:
        with contextlib.suppress(Closed):
            while True:
                try:
                    await self._receive()
                except Error as error:
                    log.warning("the mirror of %r is %d s old, still retrying: %s", self._prefix, self.age, error)
                    await self._runtime.sleep(0 if error.ends_a_read_for_now() else _RETRY_DELAY)
                except Closed:
                    return
                except Exception:  # noqa: BLE001 (no caller waits for this task)
                    log.exception("the mirror of %r is %d s old, still retrying", self._prefix, self.age)
                    # Some events of the stream may be lost.
                    self._events.disconnect()
                    await self._runtime.sleep(_RETRY_DELAY)

    async def _receive(self) -> None:
        for event in await self._events.read({"prefix": self._prefix, "initial": "true"}) or ():
            match event:
                case Bookmark():
                    self._assemble(event)
                    self._publish()
                case Correction(change) | (Change() as change) if change.item or change.kind in REMOVALS:
                    self._pending[change.key] = change.item

    def _assemble(self, bookmark: Bookmark) -> None:
        if bookmark.records is not None:
            # A new stream has started. Changes that the previous one left pending may be half a write.
            if self._state is not None and dict(self._state) == bookmark.records:
                self._received = self._state
            else:
                self._received = MirrorState(bookmark.revision, bookmark.records, {})
        elif any(self._received.get(key) != record for key, record in self._pending.items()):
            self._received = MirrorState(bookmark.revision, self._received._base, self._received._recent | self._pending)
        self._pending = {}

    def _publish(self) -> None:
        self._confirmed_at = time.monotonic()
        if self._state is not self._received:
            self._state = self._received
            changed = self._changed
            self._changed = Signal()
            changed.set()


class Mirror(PrefixMirror, Stream[MirrorState]):
    """The result of `Client.mirror`. Any thread may read `state` and `age`, and one at a time may iterate.

    Iteration yields the current state, and then each newer one. A slow reader skips states.
    """

    def __enter__(self) -> Self:
        run(self._load())
        return self


class AsyncMirror(PrefixMirror, AsyncStream[MirrorState]):
    """Like `Mirror`. A background task follows the store."""

    async def __aenter__(self) -> Self:
        await self._load()
        return self
