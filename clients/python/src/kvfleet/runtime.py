"""The I/O interface that separates the client's rules from threads and asyncio.

Every rule is written once, as a coroutine that awaits only a `Runtime`. `AsyncClient` awaits these coroutines. The runtime of `Client`
blocks instead of suspending, so that client runs them without an event loop.
"""

from __future__ import annotations

import copy
import math
import time
from abc import ABC, abstractmethod
from asyncio import CancelledError
from collections.abc import Awaitable, Callable, Sequence
from typing import Self

from .endpoints import Endpoints
from .errors import Closed, Error, refusal
from .forks import PerProcess
from .pools import Pool, Request, Response
from .signals import Signal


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

    def __init__(self, endpoints: Endpoints, pool: PerProcess[Pool], reserved_pool: PerProcess[Pool]) -> None:
        self.endpoints = endpoints
        self._pool = pool
        self._reserved_pool = reserved_pool
        self._closed = Signal()
        #: If one of these is set, `send`, `wait`, `sleep` and `interruptible` raise `Closed`, and streams are aborted.
        self._stops = [self._closed]

    @abstractmethod
    async def _wait(self, signals: Sequence[Signal], timeout: float | None) -> None: ...

    @abstractmethod
    def start[T](self, work: Callable[[], Awaitable[T]]) -> Task[T]:
        """Runs `work` in the background. It does not keep the process alive."""

    async def close(self) -> None:
        """Stops all background work, and closes the connections."""
        self._closed.set()
        for pool in {self._pool.peek(), self._reserved_pool.peek()}:
            if pool is not None:
                await pool.close()

    def reserved(self) -> Self:
        """Returns a runtime for held locks and for sessions, whose requests never queue behind other calls."""
        other = copy.copy(self)
        other._pool = self._reserved_pool
        return other

    def stopped_by(self, stop: Signal) -> Self:
        """Returns a runtime that also ends with `stop`."""
        other = copy.copy(self)
        other._stops = [*self._stops, stop]
        return other

    def _is_stopped(self) -> bool:
        return any(stop.is_set for stop in self._stops)

    def ensure_open(self) -> None:
        if self._is_stopped():
            raise Closed("the client has been closed" if self._closed.is_set else "the feed or lock has been closed")

    async def send(self, request: Request) -> Response:
        """Sends a request once, to the current endpoint. Raises an `Error` unless the response is a success."""
        pool = self._pool.get()
        if request.is_stream:
            return await self._exchange(pool, request)
        # The endpoint is chosen after the wait, because it may change meanwhile.
        async with pool.admission():
            return await self._exchange(pool, request)

    async def _exchange(self, pool: Pool, request: Request) -> Response:
        self.ensure_open()
        route = self.endpoints.route()
        sent_at = time.monotonic()
        try:
            response = await pool.send(route, request, self._stops)
            if not 200 <= response.status < 300:
                raise refusal(response.status, response.content, response.headers.get("retry-after", ""))
            route.failing_since = math.inf
            return response
        except Error as error:
            # The endpoint may be down, have the wrong port, or belong to another server.
            if error.code in (None, "route-not-found"):
                error.name_server(route.server)
            # An aborted stream says nothing about its server.
            if not self._is_stopped():
                self.endpoints.report_failure(route, error)
            raise
        except CancelledError:
            # Every caller's deadline may be shorter than the request's timeout.
            self.endpoints.report_unavailable(route, sent_at, request.timeout)
            raise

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
