"""The runtime of `AsyncClient`: asyncio tasks."""

from __future__ import annotations

import asyncio
import contextlib
import copy
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from typing import Any

import httpx

from .forks import PerProcess, refuse_inherited_http
from .runtime import Runtime, Signal, Task

#: Maximum seconds that `close` waits for background tasks to end.
_CLOSE_TIMEOUT = 0.25
#: Each waiting feed needs a connection. The server limits the number of feeds.
_FEED_LIMITS = httpx.Limits(max_connections=None)


class AsyncioRuntime(Runtime):
    """`new_http` creates the HTTP client that all feeds share, and those of a forked child. Without it, feeds use `http`."""

    def __init__(self, http: httpx.AsyncClient, new_http: Callable[..., httpx.AsyncClient] | None) -> None:
        super().__init__()
        self._pool = PerProcess(http, new_http or refuse_inherited_http)
        self._feed_pool = self._pool
        if new_http is not None:
            self._feed_pool = PerProcess(new_http(limits=_FEED_LIMITS), lambda: new_http(limits=_FEED_LIMITS))
        #: The event loop keeps only weak references to tasks.
        self._tasks = PerProcess[set[asyncio.Task[None]]](set(), set)

    @property
    def _http(self) -> httpx.AsyncClient:
        return self._pool.get()

    async def _send(self, request: httpx.Request, options: dict[str, Any]) -> httpx.Response:
        response = await self._http.send(request, **options)
        if not response.is_success:
            await response.aread()
        return response

    async def _wait(self, signals: Sequence[Signal], timeout: float | None) -> None:
        loop = asyncio.get_running_loop()
        woken: asyncio.Future[None] = loop.create_future()

        def wake() -> None:
            loop.call_soon_threadsafe(woken.cancel)

        try:
            for signal in signals:
                signal.subscribe(wake)
            await asyncio.wait([woken], timeout=timeout)
        finally:
            for signal in signals:
                signal.unsubscribe(wake)

    async def chunks(self, response: httpx.Response) -> AsyncIterator[bytes]:
        async with contextlib.aclosing(response):
            async for chunk in response.aiter_bytes():
                yield chunk

    async def discard(self, response: httpx.Response) -> None:
        await response.aclose()

    def start[T](self, work: Callable[[], Awaitable[T]]) -> Task[T]:
        task = Task(work)
        running = asyncio.create_task(task.run(), name="kvfleet")
        tasks = self._tasks.get()
        tasks.add(running)
        running.add_done_callback(tasks.discard)
        task.cancel = running.cancel
        return task

    def for_feed(self, stop: Signal) -> Runtime:
        other = copy.copy(self)
        other._stops = [*self._stops, stop]
        other._pool = self._feed_pool
        return other

    async def close(self) -> None:
        self._closed.set()
        tasks = self._tasks.get()
        try:
            if tasks:
                await asyncio.wait(tasks, timeout=_CLOSE_TIMEOUT)
        finally:
            for task in tasks:
                task.cancel()
            for pool in (self._pool, self._feed_pool):
                if http := pool.peek():
                    await http.aclose()
