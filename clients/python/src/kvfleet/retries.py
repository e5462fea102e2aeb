"""The retries of feeds, watches, mirrors and locks."""

from __future__ import annotations

import logging
import math
import time
from collections.abc import Awaitable, Callable, Collection

from .connection import Connection
from .errors import Error, Unreachable
from .transport import Backoff

#: Seconds of failures after which a watch or a lock gives up by default, and a feed without a limit logs a warning.
GIVE_UP_AFTER = 30.0

log = logging.getLogger("kvfleet")


class Retrier:
    """Retries requests that are safe to repeat, until they have failed for `give_up_after` seconds. None means no limit.

    It also retries the refusals in `codes`. Its methods raise the last `Error` at the limit, and `TimeoutError` at their `deadline`.
    """

    def __init__(self, connection: Connection, give_up_after: float | None, codes: Collection[str] = ()) -> None:
        self._connection = connection
        self._codes = codes
        self._limit = math.inf if give_up_after is None else give_up_after
        if not self._limit > 0:
            raise ValueError(f"give_up_after={give_up_after!r} is not positive: give seconds, or None for no limit")
        self.reset()

    def reset(self) -> None:
        """Forgets the failures so far."""
        self.failure: Error | None = None
        self._failing_since = math.inf
        self._backoff = Backoff()
        self._has_warned = False

    def start_clock(self) -> None:
        """Counts the time from now on as a failure, so that the limit also applies to a request that hangs."""
        self._failing_since = min(self._failing_since, time.monotonic())

    async def call[T](self, request: Callable[[], Awaitable[T]], deadline: float = math.inf) -> T:
        self.reset()
        self.start_clock()
        while True:
            try:
                return await self.attempt(request, deadline)
            except Error as error:
                await self.back_off(error, deadline)

    async def attempt[T](self, request: Callable[[], Awaitable[T]], deadline: float) -> T:
        end = self._failing_since + self._limit
        try:
            return await self._connection.runtime.interruptible(request, min(end, deadline))
        except TimeoutError:
            if deadline < end:
                raise
            raise self.failure or Unreachable(f"no response within {self._limit:g} s from {self._connection.endpoint}") from None

    async def back_off(self, error: Error, deadline: float) -> None:
        """Waits until the next attempt is due. Raises `error` if there is to be none."""
        if not (error.ends_a_read_for_now() or error.code in self._codes):
            raise error
        self.failure = error
        self.start_clock()

        now = time.monotonic()
        end = self._failing_since + self._limit
        if self._failing_since + GIVE_UP_AFTER <= now < end and not self._has_warned:
            log.warning("requests to %s have failed for %d s, still retrying: %s", self._connection.endpoint, GIVE_UP_AFTER, error)
            self._has_warned = True

        due = now + self._backoff.next_pause(error)
        await self._connection.runtime.wait(deadline=min(due, end, deadline))
        if min(end, deadline) <= due:
            raise TimeoutError if deadline < end else error
