"""The runtime of `Client`: blocking sockets and daemon threads."""

from __future__ import annotations

import contextlib
import contextvars
import queue
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterator, Sequence
from typing import Any

from .runtime import Runtime, Task
from .signals import Signal


def run[T](coroutine: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine that awaits only a `BlockingRuntime`. It never suspends, so its first step is also its last."""
    try:
        coroutine.send(None)
    except StopIteration as finished:
        result: T = finished.value
        return result
    coroutine.close()
    raise TypeError("Client cannot wait for an asynchronous object: use AsyncClient")


class AsAsync[T](AsyncIterator[T]):
    """Presents an iterator as an asynchronous one. Unlike an async generator, it needs no event loop for its cleanup."""

    def __init__(self, items: Iterator[T]) -> None:
        self._items = items

    async def __anext__(self) -> T:
        try:
            return next(self._items)
        except StopIteration:
            raise StopAsyncIteration from None


class BlockingRuntime(Runtime):
    async def _wait(self, signals: Sequence[Signal], timeout: float | None) -> None:
        # Unlike `threading.Event`, this queue is safe in a signal handler that interrupts the waiting thread.
        wakeups: queue.SimpleQueue[None] = queue.SimpleQueue()

        def wake() -> None:
            wakeups.put(None)

        try:
            for signal in signals:
                signal.subscribe(wake)
            with contextlib.suppress(queue.Empty):
                wakeups.get(timeout=timeout)
        finally:
            for signal in signals:
                signal.unsubscribe(wake)

    def start[T](self, work: Callable[[], Awaitable[T]]) -> Task[T]:
        task = Task(work)
        # The context carries the caller's trace, for example.
        context = contextvars.copy_context()
        threading.Thread(target=lambda: context.run(run, task.run()), name="kvfleet", daemon=True).start()
        return task
