"""The change feed: each change once and in order, across broken connections and members."""

from __future__ import annotations

import dataclasses
import functools
import math
from collections import deque

import httpx

from . import arguments, envelopes
from .bulk import BulkCalls
from .connection import LONG_TIMEOUT, Connection, read_body
from .errors import reading
from .retries import Retrier
from .runtime import Signal
from .streams import AsyncStream, Stream
from .types import Change, Page

#: A retry waits only briefly for a change, so that it soon shows whether the server is back. No cluster limits polls to less.
_RETRY_WAIT = "1s"
_RETRY_TIMEOUT = httpx.Timeout(10, connect=2)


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
        self._stop = Signal()
        self._connection = dataclasses.replace(connection, within=None, runtime=connection.runtime.for_feed(self._stop))
        self._retrier = Retrier(self._connection, give_up_after)
        self._prefix = prefix
        self._key = None if key is None else arguments.text("the key", key)
        #: Changes that were received but not delivered, each with the value of `revision` after it.
        self._waiting: deque[tuple[Change, int | None]] = deque()
        #: The revision up to which changes were received.
        self._through = since
        #: Whether initial records remain, and the cursor of their next page.
        self._has_records = initial
        self._cursor: str | None = None
        #: The revisions of initial records that were written during the scan, and the highest one. Older changes of them are dropped.
        self._newer: dict[str, int] = {}
        self._newest = 0

    async def _next(self, deadline: float = math.inf) -> Change:
        """Waits for the next change. After any exception, another call continues without a gap."""
        self._connection.runtime.ensure_open()
        while not self._waiting:
            with reading():
                await self._fetch(deadline)
        change, self.revision = self._waiting.popleft()
        return change

    async def _fetch(self, deadline: float) -> None:
        through = self._through
        if through is None:
            # Learn the current revision without waiting. Otherwise, a broken connection could hide a change.
            changes, through = await self._retrier.call(lambda: self._request({"timeout": "0s"}, _RETRY_TIMEOUT), deadline)
            self._take([] if self._has_records else changes, through)
        elif self._has_records:
            self._take_records(await self._retrier.call(functools.partial(self._read_records, through), deadline), through)
        else:
            self._take(*await self._retrier.poll(functools.partial(self._poll, through), deadline))

    async def _poll(self, since: int, is_retry: bool) -> tuple[list[Change], int]:
        if is_retry:
            return await self._request({"since": str(since), "timeout": _RETRY_WAIT}, _RETRY_TIMEOUT)
        return await self._request({"since": str(since)}, LONG_TIMEOUT)

    async def _request(self, query: dict[str, str], timeout: httpx.Timeout) -> tuple[list[Change], int]:
        selection = {name: text for name, text in [("key", self._key), ("prefix", self._prefix)] if text is not None}
        response = await self._connection.send("GET", "changes", query=query | selection, timeout=timeout)
        return read_body(response, envelopes.changes)

    async def _read_records(self, begun: int) -> Page:
        # Any member will do that has all changes up to where the feed continues.
        calls = BulkCalls(self._connection)
        if self._key is None:
            return await calls.scan(prefix=self._prefix, cursor=self._cursor, consistency="any", min_revision=begun)
        found = await calls.get_many([self._key], consistency="any", min_revision=begun)
        return Page(items=found.items, prefixes=[], cursor=None, revision=found.revision)

    def _take(self, changes: list[Change], through: int) -> None:
        news = [change for change in changes if change.revision > self._newer.get(change.key, 0)]
        reached = [*(change.revision for change in news[:-1]), through]
        self._waiting.extend((change, self._known(revision)) for change, revision in zip(news, reached, strict=False))
        self._through = through
        if not news:
            self.revision = self._known(through)
        if through >= self._newest:
            self._newer.clear()

    def _known(self, revision: int) -> int | None:
        return None if self._has_records or revision < self._newest else revision

    def _skip_to(self, revision: int) -> None:
        self._waiting.clear()
        self._through = revision
        self.revision = revision

    def _take_records(self, page: Page, begun: int) -> None:
        self._cursor = page.cursor
        self._has_records = page.cursor is not None
        for record in page.items:
            if record.revision > begun:
                self._newer[record.key] = record.revision
                self._newest = max(self._newest, record.revision)
            self._waiting.append((Change("put", record.key, record.revision, record.updated_at, record), None))
        if self._has_records:
            return
        if self._waiting:
            self._waiting[-1] = (self._waiting[-1][0], self._known(begun))
        else:
            self.revision = self._known(begun)


class Changes(Feed, Stream[Change]):
    """The iterator of `Client.changes`. One thread at a time may iterate."""


class AsyncChanges(Feed, AsyncStream[Change]):
    """The iterator of `AsyncClient.changes`. One task at a time may iterate."""
