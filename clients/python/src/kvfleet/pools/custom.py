"""The httpx client that a caller has passed as `http`. Only that caller needs to install httpx."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Iterator, Sequence

import httpx

from ..endpoints import Route
from ..errors import Unreachable
from ..signals import Signal
from . import CONNECT_TIMEOUT, Lines, Pool, Request, Response


class CustomPool(Pool):
    def __init__(self, http: httpx.Client | httpx.AsyncClient) -> None:
        self._http = http

    async def send(self, route: Route, request: Request, stops: Sequence[Signal]) -> Response:
        http = self._http
        headers = {name.encode(): text.encode() for name, text in request.headers.items()}
        timeout = httpx.Timeout(request.timeout, connect=CONNECT_TIMEOUT)
        sent = http.build_request(request.method, route.server + request.target, headers=headers, content=request.content, timeout=timeout)
        # An empty `Auth` keeps that of the HTTP client from replacing the token.
        auth = httpx.Auth() if "authorization" in request.headers else http.auth

        chunks: Iterator[bytes] | AsyncIterator[bytes]
        with _as_unreachable():
            if isinstance(http, httpx.Client):
                received = http.send(sent, auth=auth, stream=True, follow_redirects=False)
                chunks = _read_blocking(received)
            else:
                received = await http.send(sent, auth=auth, stream=True, follow_redirects=False)
                chunks = _read_asynchronously(received)

        async def read_chunk() -> bytes:
            with _as_unreachable():
                return next(chunks, b"") if isinstance(chunks, Iterator) else await anext(chunks, b"")

        if request.is_stream and received.status_code == 200:
            # Dropping the generator closes the response.
            return Response(route, received.status_code, received.headers, lines=Lines(read_chunk))

        content = bytearray()
        while chunk := await read_chunk():
            content += chunk
        return Response(route, received.status_code, received.headers, bytes(content))

    async def close(self) -> None:
        if isinstance(self._http, httpx.Client):
            self._http.close()
        else:
            await self._http.aclose()


def _read_blocking(response: httpx.Response) -> Iterator[bytes]:
    with contextlib.closing(response):
        yield from response.iter_bytes()


async def _read_asynchronously(response: httpx.Response) -> AsyncIterator[bytes]:
    async with contextlib.aclosing(response):
        async for chunk in response.aiter_bytes():
            yield chunk


@contextlib.contextmanager
def _as_unreachable() -> Iterator[None]:
    try:
        yield
    except (httpx.TransportError, httpx.DecodingError) as cause:
        raise Unreachable(cause, was_sent=not isinstance(cause, (httpx.ConnectError, httpx.ConnectTimeout, httpx.PoolTimeout))) from cause
