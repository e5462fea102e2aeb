"""The runtime of `Client`: blocking sockets and daemon threads."""

from __future__ import annotations

import contextlib
import contextvars
import copy
import queue
import socket
import threading
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterator, Sequence
from typing import Any

import httpx

from .forks import PerProcess, refuse_inherited_http
from .runtime import Runtime, Signal, Task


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
    """`new_http` creates the HTTP client of each feed, and that of a forked child.

    Without it, feeds share `http`, and their polls cannot be aborted.
    """

    def __init__(self, http: httpx.Client, new_http: Callable[[], httpx.Client] | None) -> None:
        super().__init__()
        self._pool = PerProcess(http, new_http or refuse_inherited_http)
        self._new_http = new_http
        self._feed: PerProcess[_FeedConnection] | None = None

    @property
    def _http(self) -> httpx.Client:
        return self._pool.get()

    async def _send(self, request: httpx.Request, options: dict[str, Any]) -> httpx.Response:
        response = (self._feed.get() if self._feed else self._http).send(request, **options)
        if not response.is_success:
            response.read()
        return response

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

    def chunks(self, response: httpx.Response) -> AsyncIterator[bytes]:
        def read() -> Iterator[bytes]:
            with contextlib.closing(response):
                yield from response.iter_bytes()

        return AsAsync(read())

    async def discard(self, response: httpx.Response) -> None:
        response.close()

    def start[T](self, work: Callable[[], Awaitable[T]]) -> Task[T]:
        task = Task(work)
        if self._feed is not None:
            task.cancel = self._feed.get().abort

        # The context carries the caller's trace, for example.
        context = contextvars.copy_context()
        threading.Thread(target=lambda: context.run(run, task.run()), name="kvfleet", daemon=True).start()
        return task

    def for_feed(self, stop: Signal) -> Runtime:
        new_http = self._new_http
        if new_http is None:
            return self.stopped_by(stop)

        stops = [*self._stops, stop]
        feed = PerProcess(_FeedConnection(new_http(), stops), lambda: _FeedConnection(new_http(), stops))

        def close() -> None:
            if connection := feed.peek():
                connection.close()

        other = copy.copy(self)
        other._stops = stops
        other._feed = feed
        # A program may drop a feed without closing it.
        weakref.finalize(other, close)
        return other

    async def close(self) -> None:
        self._closed.set()
        if http := self._pool.peek():
            http.close()


class _FeedConnection:
    """The one connection of a feed. Closing a socket does not wake its reader, so this keeps the socket in order to shut it down."""

    def __init__(self, http: httpx.Client, stops: list[Signal]) -> None:
        self._http = http
        self._stops = stops
        self._socket: socket.socket | None = None
        self._sending = threading.Lock()
        self._is_closed = False
        for stop in stops:
            stop.subscribe(self.close)

    def send(self, request: httpx.Request, **options: Any) -> httpx.Response:
        request.extensions["trace"] = self._trace
        try:
            with self._sending:
                return self._http.send(request, **options)
        finally:
            if self._is_closed:
                self.close()

    def abort(self) -> None:
        """Fails the request in flight, which also frees the feed at the server."""
        if self._socket is not None:
            # The socket may be closed already. `SSLSocket.shutdown` would also drop the TLS state, which the reader still uses.
            with contextlib.suppress(OSError):
                socket.socket.shutdown(self._socket, socket.SHUT_RDWR)

    def close(self) -> None:
        self._is_closed = True
        for stop in self._stops:
            stop.unsubscribe(self.close)
        self.abort()

        # If a request is in flight, its thread closes the connection.
        if self._sending.acquire(blocking=False):
            try:
                self._http.close()
            finally:
                self._sending.release()

    def _trace(self, event: str, details: dict[str, Any]) -> None:
        if event.endswith((".connect_tcp.complete", ".start_tls.complete")):
            self._socket = details["return_value"].get_extra_info("socket")
            if self._is_closed:
                self.abort()
