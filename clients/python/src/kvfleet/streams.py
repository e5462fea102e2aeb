"""The blocking and the asynchronous iterator of feeds, watches and mirrors."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import AsyncIterator, Iterator
from typing import Self

from .blocking_runtime import run
from .errors import Closed
from .events import EventStream


class Stream[T](Iterator[T]):
    """An iterator that waits for its next item until it is closed. After an `Error`, ``next`` continues without a gap."""

    _events: EventStream

    @abstractmethod
    async def _next(self) -> T: ...

    def __next__(self) -> T:
        try:
            return run(self._next())
        except Closed:
            raise StopIteration from None

    def close(self) -> None:
        """Ends the iteration, also while it waits. Any thread may call it."""
        self._events.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncStream[T](AsyncIterator[T]):
    """An iterator that waits for its next item until it is closed. After an `Error` or a cancellation, it continues without a gap."""

    _events: EventStream

    @abstractmethod
    async def _next(self) -> T: ...

    async def __anext__(self) -> T:
        try:
            return await self._next()
        except Closed:
            raise StopAsyncIteration from None

    async def close(self) -> None:
        """Ends the iteration, also while another task waits in it."""
        self._events.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
