"""The runtime of `AsyncClient`: asyncio tasks."""

from __future__ import annotations

import asyncio
import contextlib
import copy
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from typing import Any

import httpx

from .runtime import Runtime, Signal, Task

#: Maximum seconds that `close` waits for background tasks to end.
_CLOSE_TIMEOUT = 0.25


class AsyncioRuntime(Runtime):
    """`new_http` creates the HTTP client that all feeds share. Without it, they use `http`."""

    def __init__(self, http: httpx.AsyncClient, new_http: Callable[[], httpx.AsyncClient] | None) -> None:
        super().__init__(http)
        self._http = http
        self._feed_http = http if new_http is None else new_http()
        #: The event loop keeps only weak references to tasks.
        self._tasks: set[asyncio.Task[None]] = set()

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
        self._tasks.add(running)
        running.add_done_callback(self._tasks.discard)
        task.cancel = running.cancel
        return task

    def for_feed(self, stop: Signal) -> Runtime:
        other = copy.copy(self)
        other._stops = [*self._stops, stop]
        other._http = self._feed_http
        return other

    async def close(self) -> None:
        self._closed.set()
        try:
            if self._tasks:
                await asyncio.wait(self._tasks, timeout=_CLOSE_TIMEOUT)
        finally:
            for task in self._tasks:
                task.cancel()
            await self._http.aclose()
            await self._feed_http.aclose()
