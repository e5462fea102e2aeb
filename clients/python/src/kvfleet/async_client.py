"""The client for asyncio."""

from __future__ import annotations

import asyncio
import ssl
import threading
from collections.abc import AsyncIterable, AsyncIterator, Iterable
from datetime import timedelta
from typing import TYPE_CHECKING, Self, Unpack

from .accounts import AccountCalls
from .asyncio_runtime import AsyncioRuntime
from .base import BaseClient
from .blocking_runtime import AsAsync
from .bulk import BulkCalls, ScanOptions
from .changes import AsyncChanges
from .importing import import_all
from .lock import DEFAULT_TTL, LockState
from .mirror import AsyncMirror
from .operations import Duration, Operation
from .parameters import read_query
from .pools import Pool
from .records import RecordCalls
from .retries import GIVE_UP_AFTER
from .transfer import AsyncExport
from .types import Imported, Page, Record
from .watch import AsyncWatch

# A program that only uses `Client` does not pay for the import of aiohttp.
lazy from .pools.asynchronous import AsyncioPool

if TYPE_CHECKING:
    import httpx  # noqa: F401 (the base class names it in a string)


class AsyncClient(BaseClient["httpx.AsyncClient"], RecordCalls, BulkCalls, AccountCalls):
    """A client for one tenant, with the methods, arguments and errors of `Client`. The tasks of one event loop may share it.

    Close it, or use it in an ``async with``. A write that is cancelled may still take effect.
    """

    _runtime_type = AsyncioRuntime

    async def pages(self, **options: Unpack[ScanOptions]) -> AsyncIterator[Page]:
        """Like `Client.pages`, for ``async for``."""
        while True:
            page = await self.scan(**options)
            yield page
            if page.cursor is None:
                return
            options["cursor"] = page.cursor

    def changes(
        self,
        *,
        since: int | None = None,
        prefix: str | None = None,
        key: str | None = None,
        initial: bool = False,
        give_up_after: float | None = None,
    ) -> AsyncChanges:
        """Like `Client.changes`, for ``async for``."""
        return AsyncChanges(self._connection, since=since, prefix=prefix, key=key, initial=initial, give_up_after=give_up_after)

    def watch(self, key: str, *, give_up_after: float | None = GIVE_UP_AFTER) -> AsyncWatch:
        """Like `Client.watch`, for ``async for``."""
        return AsyncWatch(self._connection, key, give_up_after)

    def mirror(self, prefix: str = "", *, give_up_after: float | None = GIVE_UP_AFTER) -> AsyncMirror:
        """Like `Client.mirror`, for ``async with`` and ``async for``."""
        return AsyncMirror(self._connection, prefix, give_up_after)

    def lock(
        self, key: str, *, holder: str | None = None, ttl: float | timedelta = DEFAULT_TTL, give_up_after: float | None = GIVE_UP_AFTER
    ) -> AsyncLock:
        """Like `Client.lock`, for ``async with``."""
        return AsyncLock(self._connection, key, holder=holder, ttl=ttl, give_up_after=give_up_after)

    def export_records(
        self,
        *,
        prefix: str | None = None,
        start_after: str | None = None,
        consistency: str | None = None,
        max_staleness: Duration | None = None,
        min_revision: int | None = None,
    ) -> AsyncExport:
        """Like `Client.export_records`, for ``async for``."""
        return AsyncExport(self._connection, prefix, start_after, read_query(consistency, max_staleness, min_revision))

    async def import_records(
        self, records: Iterable[Record | Operation] | AsyncIterable[Record | Operation], *, on_conflict: str = "overwrite"
    ) -> Imported:
        """Like `Client.import_records`. `records` may also be asynchronous, such as an export."""
        iterator = aiter(records) if isinstance(records, AsyncIterable) else AsAsync(iter(records))
        return await import_all(self._connection, records, iterator, on_conflict)

    async def login(self, username: str, password: str) -> Self:
        """Like `Client.login`."""
        return self._with(await self._login(username, password))

    async def close(self) -> None:
        """Closes the connections of this client and its copies, and ends their feeds, watches, mirrors and locks."""
        await self._connection.runtime.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    @staticmethod
    def _new_pool(tls: ssl.SSLContext) -> Pool:
        return AsyncioPool(tls)


class AsyncLock(LockState[asyncio.Event]):
    """Like `Lock`. A background task renews it, so code that blocks the event loop can lose the lock.

    While the event loop is blocked, `held` is up to date, but `lost` is not.
    """

    _event_type = asyncio.Event
    _loop: asyncio.AbstractEventLoop | None = None

    def _notify_lost(self) -> None:
        # `held` may notice the loss in a worker thread, but only the loop's own thread may set the event.
        if self._loop is None or self._loop_thread == threading.get_ident():
            self.lost.set()
        else:
            self._loop.call_soon_threadsafe(self.lost.set)

    async def acquire(self, timeout: float | None = None) -> bool:
        """Like `Lock.acquire`. If it is cancelled, it removes a record that it may have written."""
        self._loop = asyncio.get_running_loop()
        self._loop_thread = threading.get_ident()
        return await self._acquire(timeout)

    async def try_acquire(self) -> bool:
        """Like `Lock.try_acquire`."""
        return await self.acquire(timeout=0)

    async def release(self) -> None:
        """Like `Lock.release`."""
        await self._release()

    async def __aenter__(self) -> Self:
        await self.acquire()
        return self

    async def __aexit__(self, _type: object, error: BaseException | None, _traceback: object) -> None:
        await self._leave_block(error)
