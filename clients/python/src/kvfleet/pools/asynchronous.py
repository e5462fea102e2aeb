"""The connections of `AsyncClient`, on aiohttp."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections import Counter
from collections.abc import AsyncIterator, Sequence

import aiohttp
from aiohttp.http import HttpProcessingError
from yarl import URL

from ..endpoints import Route
from ..errors import Unreachable
from ..signals import Signal
from . import CONNECT_TIMEOUT, IDLE_TIMEOUT, MAX_CONNECTIONS, MAX_HEADERS, PIECE_BYTES, Lines, Pool, Request, Response, abort_on, pieces

_FAILURES = (aiohttp.ClientError, HttpProcessingError, OSError)
#: Maximum seconds that a request waits for one of the pool's connections.
_QUEUE_TIMEOUT = 30.0


class AsyncioPool(Pool):
    """aiohttp cannot drop only the idle connections. So each route has a session, which is closed when the next one has replaced it."""

    def __init__(self, tls: ssl.SSLContext) -> None:
        self._tls = tls
        self._capacity = asyncio.Semaphore(MAX_CONNECTIONS)
        #: Streams use the session under None, which reuses no connection.
        self._sessions: dict[Route | None, aiohttp.ClientSession] = {}
        self._in_flight: Counter[Route] = Counter()
        self._latest: Route | None = None

    def admission(self) -> contextlib.AbstractAsyncContextManager[object]:
        return self._queue() if self._capacity.locked() else self._capacity

    @contextlib.asynccontextmanager
    async def _queue(self) -> AsyncIterator[None]:
        try:
            await asyncio.wait_for(self._capacity.acquire(), _QUEUE_TIMEOUT)
        except TimeoutError:
            raise Unreachable(f"all {MAX_CONNECTIONS} connections were busy for {_QUEUE_TIMEOUT:g} s", was_sent=False) from None
        try:
            yield
        finally:
            self._capacity.release()

    async def send(self, route: Route, request: Request, stops: Sequence[Signal]) -> Response:
        try:
            return await (self._open_stream(route, request, stops) if request.is_stream else self._call(route, request))
        except _FAILURES as cause:
            raise Unreachable(cause) from cause

    async def close(self) -> None:
        while self._sessions:
            await self._sessions.popitem()[1].close()

    async def _call(self, route: Route, request: Request) -> Response:
        self._latest = route
        self._in_flight[route] += 1
        try:
            async with await _exchange(self._session(route), route, request) as received:
                return Response(route, received.status, received.headers, await received.read())
        finally:
            self._in_flight[route] -= 1
            if len(self._in_flight) > 1:
                await self._close_unused()

    async def _close_unused(self) -> None:
        while unused := next((route for route, count in self._in_flight.items() if count == 0 and route is not self._latest), None):
            del self._in_flight[unused]
            if session := self._sessions.pop(unused, None):
                await session.close()

    async def _open_stream(self, route: Route, request: Request, stops: Sequence[Signal]) -> Response:
        received = await _exchange(self._session(None), route, request)
        if received.status != 200:
            async with received:
                return Response(route, received.status, received.headers, await received.read())

        loop = asyncio.get_running_loop()

        def abort() -> None:
            # The garbage collector may call this in any thread, and after the loop has been closed.
            with contextlib.suppress(RuntimeError):
                loop.call_soon_threadsafe(received.close)

        async def read_chunk() -> bytes:
            try:
                return await received.content.readany()
            except _FAILURES as cause:
                raise Unreachable(cause) from cause

        cleanup = contextlib.ExitStack()
        cleanup.callback(abort)
        abort_on(stops, abort, cleanup)
        return Response(route, received.status, received.headers, lines=Lines(read_chunk, cleanup.close))

    def _session(self, route: Route | None) -> aiohttp.ClientSession:
        if route not in self._sessions:
            keepalive = IDLE_TIMEOUT if route else None
            connector = aiohttp.TCPConnector(ssl=self._tls, limit=0, force_close=not route, keepalive_timeout=keepalive, use_dns_cache=False)
            self._sessions[route] = aiohttp.ClientSession(
                connector=connector,
                cookie_jar=aiohttp.DummyCookieJar(),
                middlewares=[_send_once],
                # Without a media type, an update keeps that of the record.
                skip_auto_headers=["content-type"],
                max_headers=MAX_HEADERS,
                max_field_size=PIECE_BYTES,
            )
        return self._sessions[route]


async def _send_once(request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
    """Replaces aiohttp's errors. After some of them, it would send a PUT or DELETE again, and hide the first attempt."""
    try:
        return await send(request)
    except _FAILURES as cause:
        raise Unreachable(cause, was_sent=not isinstance(cause, (aiohttp.ClientConnectorError, aiohttp.ConnectionTimeoutError))) from cause


async def _exchange(session: aiohttp.ClientSession, route: Route, request: Request) -> aiohttp.ClientResponse:
    url = URL(route.server + request.target, encoded=True)
    timeout = aiohttp.ClientTimeout(connect=CONNECT_TIMEOUT, sock_read=request.timeout)
    content = request.content
    if content is None or len(content) <= PIECE_BYTES:
        return await session.request(request.method, url, headers=request.headers, data=content, timeout=timeout, allow_redirects=False)

    # The timeout of aiohttp starts only when the body has been sent.
    async def upload() -> AsyncIterator[bytes]:
        for piece in pieces(content):
            if is_waiting and not progress.expired():
                progress.reschedule(asyncio.get_running_loop().time() + request.timeout)
            yield piece

    headers = request.headers | {"content-length": str(len(content))}
    is_waiting = True
    try:
        async with asyncio.timeout(None) as progress:
            return await session.request(request.method, url, headers=headers, data=upload(), timeout=timeout, allow_redirects=False)
    finally:
        is_waiting = False
