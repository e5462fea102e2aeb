"""The connections of `Client`, on the standard library."""

from __future__ import annotations

import contextlib
import functools
import gzip
import socket
import ssl
import time
import zlib
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection
from urllib.parse import urlsplit

from ..endpoints import Route
from ..errors import Unreachable
from ..signals import Signal
from . import CONNECT_TIMEOUT, IDLE_TIMEOUT, MAX_CONNECTIONS, MAX_HEADERS, PIECE_BYTES, Lines, Pool, Request, Response, abort_on, pieces

_FAILURES = (OSError, HTTPException, EOFError, zlib.error)
_GZIP_WINDOW = 16 + zlib.MAX_WBITS


@dataclass(slots=True)
class _Idle:
    connection: HTTPConnection
    route: Route
    since: float

    def is_usable(self, route: Route) -> bool:
        if route is not self.route or time.monotonic() > self.since + IDLE_TIMEOUT:
            return False

        # A connection that has something to read was closed by the server.
        try:
            self.connection.sock.setblocking(False)
            self.connection.sock.recv(1)
        except OSError as error:
            return isinstance(error, (BlockingIOError, ssl.SSLWantReadError))
        return False


class BlockingPool(Pool):
    """Each thread takes a connection for its request. The operations of a deque are atomic, so the pool needs no mutex."""

    def __init__(self, tls: ssl.SSLContext) -> None:
        self._tls = tls
        self._idle: deque[_Idle] = deque()
        self._is_closed = False

    async def send(self, route: Route, request: Request, stops: Sequence[Signal]) -> Response:
        try:
            return self._open_stream(route, request, stops) if request.is_stream else self._call(route, request)
        except _FAILURES as cause:
            raise Unreachable(cause) from cause

    async def close(self) -> None:
        self._is_closed = True
        self._close_idle()

    def _call(self, route: Route, request: Request) -> Response:
        connection = self._take_idle(route) or self._connect(route)
        try:
            with _exchange(connection, route, request) as received:
                response = _read_whole(route, received)
        except BaseException:
            connection.close()
            raise

        if connection.sock is None or len(self._idle) >= MAX_CONNECTIONS:
            connection.close()
        else:
            self._idle.append(_Idle(connection, route, time.monotonic()))
        if self._is_closed:
            self._close_idle()
        return response

    def _open_stream(self, route: Route, request: Request, stops: Sequence[Signal]) -> Response:
        with contextlib.ExitStack() as cleanup:
            connection = cleanup.enter_context(contextlib.closing(self._connect(route)))
            abort_on(stops, functools.partial(_shut_down, connection.sock), cleanup)
            received = cleanup.enter_context(_exchange(connection, route, request))
            if received.status != 200:
                return _read_whole(route, received)

            headers = _headers(received)
            decoder = zlib.decompressobj(_GZIP_WINDOW) if headers.get("content-encoding") == "gzip" else None

            async def read_chunk() -> bytes:
                try:
                    while chunk := received.read1(PIECE_BYTES):
                        if decoded := decoder.decompress(chunk) if decoder else chunk:
                            return decoded
                except _FAILURES as cause:
                    raise Unreachable(cause) from cause
                return b""

            return Response(route, received.status, headers, lines=Lines(read_chunk, cleanup.pop_all().close))

    def _take_idle(self, route: Route) -> HTTPConnection | None:
        with contextlib.suppress(IndexError):
            while not (idle := self._idle.pop()).is_usable(route):
                idle.connection.close()
            return idle.connection
        return None

    def _close_idle(self) -> None:
        with contextlib.suppress(IndexError):
            while True:
                self._idle.pop().connection.close()

    def _connect(self, route: Route) -> HTTPConnection:
        url = urlsplit(route.server)
        kind = functools.partial(HTTPSConnection, context=self._tls) if url.scheme == "https" else HTTPConnection
        connection = kind(url.netloc, timeout=CONNECT_TIMEOUT, max_response_headers=MAX_HEADERS)
        try:
            connection.connect()
        except OSError as cause:
            connection.close()
            raise Unreachable(cause, was_sent=False) from cause
        return connection


def _exchange(connection: HTTPConnection, route: Route, request: Request) -> HTTPResponse:
    headers = {"accept-encoding": b"gzip"} | {name: text.encode() for name, text in request.headers.items()}
    if request.content:
        headers["content-length"] = b"%d" % len(request.content)

    connection.sock.settimeout(request.timeout)
    # A server may refuse a request and close the connection before it has read the body.
    with contextlib.suppress(BrokenPipeError, ConnectionResetError, ssl.SSLEOFError):
        # The timeout applies to each piece.
        body = pieces(request.content) if request.content else None
        connection.request(request.method, urlsplit(route.server).path + request.target, body, headers)
    return connection.getresponse()


def _headers(received: HTTPResponse) -> dict[str, str]:
    return {name.lower(): text for name, text in received.getheaders()}


def _read_whole(route: Route, received: HTTPResponse) -> Response:
    headers = _headers(received)
    content = received.read()
    return Response(route, received.status, headers, gzip.decompress(content) if headers.get("content-encoding") == "gzip" else content)


def _shut_down(connected: socket.socket) -> None:
    """Wakes the socket's reader, which closing it would not. `SSLSocket.shutdown` would also drop the TLS state that the reader uses."""
    with contextlib.suppress(OSError):
        socket.socket.shutdown(connected, socket.SHUT_RDWR)
