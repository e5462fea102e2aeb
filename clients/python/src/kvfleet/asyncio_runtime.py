"""The runtime of `AsyncClient`: asyncio tasks."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence

from .endpoints import Endpoints
from .forks import PerProcess
from .pools import Pool
from .runtime import Runtime, Task
from .signals import Signal

#: Maximum seconds that `close` waits for background tasks to end.
_CLOSE_TIMEOUT = 0.25


class AsyncioRuntime(Runtime):
    def __init__(self, endpoints: Endpoints, pool: PerProcess[Pool], reserved_pool: PerProcess[Pool]) -> None:
        super().__init__(endpoints, pool, reserved_pool)
        #: The event loop keeps only weak references to tasks.
        self._tasks = PerProcess[set[asyncio.Task[None]]](set(), set)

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

    def start[T](self, work: Callable[[], Awaitable[T]]) -> Task[T]:
        task = Task(work)
        running = asyncio.get_running_loop().create_task(task.run(), name="kvfleet")
        tasks = self._tasks.get()
        tasks.add(running)
        running.add_done_callback(tasks.discard)
        task.cancel = running.cancel
        return task

    async def close(self) -> None:
        self._closed.set()
        tasks = self._tasks.get()
        try:
            if tasks:
                await asyncio.wait(tasks, timeout=_CLOSE_TIMEOUT)
        finally:
            for task in tasks:
                task.cancel()
            await super().close()
