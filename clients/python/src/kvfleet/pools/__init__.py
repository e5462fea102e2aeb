"""The interface to the HTTP libraries. docs/internals/adr/0093-python-http-libraries.md gives the reasons for their choice."""

from __future__ import annotations

import contextlib
import weakref
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from ..endpoints import Route
from ..signals import Signal

#: In seconds.
CONNECT_TIMEOUT = 2.0
IDLE_TIMEOUT = 15.0
#: The connections that a pool keeps.
MAX_CONNECTIONS = 100
#: A response has one header for each entry of its record's metadata.
MAX_HEADERS = 10_000
#: The unit of progress in a large body.
PIECE_BYTES = 64 << 10


@dataclass(slots=True)
class Request:
    method: str
    #: The encoded path and query, from ``/api``.
    target: str
    #: The names are in lower case.
    headers: dict[str, str]
    content: bytes | None
    #: Seconds for which the connection may make no progress.
    timeout: float
    #: A stream has its own connection, and its successful response has `lines` instead of `content`.
    is_stream: bool = False


class Lines:
    """The complete lines of a streamed body. Dropping the object calls `release`.

    `read_chunk` returns no bytes at the end of the body, and raises `Unreachable` if the connection fails.
    """

    def __init__(self, read_chunk: Callable[[], Awaitable[bytes]], release: Callable[[], object] = lambda: None) -> None:
        self._read_chunk = read_chunk
        self._complete: deque[bytes] = deque()
        self._partial: list[bytes] = []
        weakref.finalize(self, release).atexit = False

    @property
    def is_ready(self) -> bool:
        """Whether `read` returns without waiting."""
        return bool(self._complete)

    async def read(self) -> bytes | None:
        """Returns the next line, or None at the end."""
        while not self._complete:
            chunk = await self._read_chunk()
            if not chunk:
                return None

            first, *others = chunk.split(b"\n")
            self._partial.append(first)
            for other in others:
                self._complete.append(b"".join(self._partial))
                self._partial = [other]
        return self._complete.popleft()


async def _no_chunk() -> bytes:
    return b""


_NO_LINES = Lines(_no_chunk)


@dataclass(slots=True)
class Response:
    route: Route
    status: int
    #: Looked up by names in lower case.
    headers: Mapping[str, str]
    content: bytes = b""
    lines: Lines = _NO_LINES


class Pool(ABC):
    """The connections of one process. A pool never repeats a request, and follows no redirect."""

    def admission(self) -> contextlib.AbstractAsyncContextManager[object]:
        """Returns the context of a request other than a stream. Entering it waits until the pool has capacity."""
        return contextlib.nullcontext()

    @abstractmethod
    async def send(self, route: Route, request: Request, stops: Sequence[Signal]) -> Response:
        """Raises `Unreachable` if the connection fails. Each of `stops` aborts a stream."""

    @abstractmethod
    async def close(self) -> None: ...


def pieces(content: bytes) -> Iterator[bytes]:
    return (content[start : start + PIECE_BYTES] for start in range(0, len(content), PIECE_BYTES))


def abort_on(stops: Sequence[Signal], abort: Callable[[], object], cleanup: contextlib.ExitStack) -> None:
    """Lets each of `stops` call `abort`, until `cleanup` is closed."""
    for stop in stops:
        stop.subscribe(abort)
        cleanup.callback(stop.unsubscribe, abort)
