"""The I/O interface that separates the client's rules from threads and asyncio.

Every rule is written once, as a coroutine that awaits only a `Runtime`. `AsyncClient` awaits these coroutines. The runtime of `Client`
blocks instead of suspending, so that client runs them without an event loop.
"""

from __future__ import annotations

import copy
import math
import time
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from typing import Any

import httpx

from .errors import Closed
from .forks import PerProcess


class Signal:
    """A flag that is set once, from any thread. It takes no lock, so a signal handler may set it too."""

    def __init__(self) -> None:
        self.is_set = False
        #: The callbacks of a parent process would abort its connections.
        self._callbacks = PerProcess[set[Callable[[], object]]](set(), set)

    def set(self) -> None:
        self.is_set = True
        for callback in self._callbacks.get().copy():
            callback()

    def subscribe(self, callback: Callable[[], object]) -> None:
        """Calls `callback` at least once when the flag is set, or now if it already is."""
        self._callbacks.get().add(callback)
        if self.is_set:
            callback()

    def unsubscribe(self, callback: Callable[[], object]) -> None:
        self._callbacks.get().discard(callback)


class Task[T]:
    """Work that runs in a thread or in an asyncio task."""

    _value: T

    def __init__(self, work: Callable[[], Awaitable[T]]) -> None:
        self.done = Signal()
        #: Asks the work to stop, without waiting for it. The runtime sets it.
        self.cancel: Callable[[], object] = lambda: None
        self._work = work
        self._error: BaseException | None = None

    async def run(self) -> None:
        try:
            self._value = await self._work()
        except BaseException as error:
            self._error = error
            if not isinstance(error, Exception):
                raise
        finally:
            self.done.set()

    def result(self) -> T:
        """Returns or raises the result of a task that is done."""
        if self._error is not None:
            raise self._error
        return self._value


class Runtime(ABC):
    """Sends requests, waits and starts tasks. Deadlines are values of `time.monotonic`."""

    def __init__(self) -> None:
        self._closed = Signal()
        #: If one of these is set, `send`, `wait`, `sleep` and `interruptible` raise `Closed`.
        self._stops = [self._closed]

    @property
    @abstractmethod
    def _http(self) -> httpx.Client | httpx.AsyncClient:
        """The HTTP client of this process."""

    @abstractmethod
    async def _send(self, request: httpx.Request, options: dict[str, Any]) -> httpx.Response: ...

    @abstractmethod
    async def _wait(self, signals: Sequence[Signal], timeout: float | None) -> None: ...

    @abstractmethod
    def chunks(self, response: httpx.Response) -> AsyncIterator[bytes]:
        """Iterates over a streamed body. The connection is released at its end, or when the iterator is dropped after a read."""

    @abstractmethod
    async def discard(self, response: httpx.Response) -> None:
        """Closes a streamed response without reading it."""

    @abstractmethod
    def start[T](self, work: Callable[[], Awaitable[T]]) -> Task[T]:
        """Runs `work` in the background. It does not keep the process alive."""

    @abstractmethod
    def for_feed(self, stop: Signal) -> Runtime:
        """Returns a runtime for long polls that also ends with `stop`. Its connections are not taken from other requests."""

    @abstractmethod
    async def close(self) -> None:
        """Stops all background work, and closes the connections."""

    def build_request(self, method: str, url: str, **parts: Any) -> httpx.Request:
        return self._http.build_request(method, url, **parts)

    def stopped_by(self, stop: Signal) -> Runtime:
        """Returns a runtime that also ends with `stop`."""
        other = copy.copy(self)
        other._stops = [*self._stops, stop]
        return other

    def ensure_open(self) -> None:
        if any(stop.is_set for stop in self._stops):
            raise Closed("the client has been closed" if self._closed.is_set else "the feed or lock has been closed")

    async def send(self, request: httpx.Request, **options: Any) -> httpx.Response:
        """Sends a request once, with the options of `httpx.Client.send`. The body of a failure is always read."""
        self.ensure_open()
        return await self._send(request, options)

    async def wait(self, *signals: Signal, deadline: float = math.inf) -> None:
        """Waits until one of the signals is set, or until the deadline."""
        timeout = None if deadline == math.inf else max(deadline - time.monotonic(), 0)
        await self._wait([*signals, *self._stops], timeout)
        self.ensure_open()

    async def sleep(self, seconds: float) -> None:
        await self.wait(deadline=time.monotonic() + seconds)

    async def interruptible[T](self, work: Callable[[], Awaitable[T]], deadline: float = math.inf) -> T:
        """Runs `work`, but raises `Closed` or `TimeoutError` on time even if it hangs.

        A thread may still finish the work afterwards, so the work should return its result instead of storing it.
        """
        self.ensure_open()
        task = self.start(work)
        try:
            await self.wait(task.done, deadline=deadline)
            if not task.done.is_set:
                raise TimeoutError
            return task.result()
        finally:
            if not task.done.is_set:
                task.cancel()
