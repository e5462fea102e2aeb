"""The retries of feeds, watches and locks."""

from __future__ import annotations

import functools
import logging
import math
import time
from collections.abc import Awaitable, Callable

import httpx

from .connection import Connection
from .errors import Error, Unreachable
from .transport import Backoff

#: Seconds of failures after which a watch or a lock gives up by default, and a feed without a limit logs a warning.
GIVE_UP_AFTER = 30.0

log = logging.getLogger("kvfleet")


class Retrier:
    """Retries requests that are safe to repeat, until they have failed for `give_up_after` seconds. None means no limit."""

    def __init__(self, connection: Connection, give_up_after: float | None) -> None:
        self._connection = connection
        self._limit = math.inf if give_up_after is None else give_up_after
        if not self._limit > 0:
            raise ValueError(f"give_up_after={give_up_after!r} is not positive: give seconds, or None for no limit")

    async def call[T](self, request: Callable[[], Awaitable[T]], deadline: float = math.inf) -> T:
        """Retries a request that the server does not hold back, so the time for which it hangs counts as a failure."""
        return await self._retry(lambda _: request(), time.monotonic(), deadline)

    async def poll[T](self, request: Callable[[bool], Awaitable[T]], deadline: float = math.inf) -> T:
        """Retries a long poll. The argument of `request` is true in a retry, which must not wait long for a change."""
        return await self._retry(request, math.inf, deadline)

    async def _retry[T](self, request: Callable[[bool], Awaitable[T]], failing_since: float, deadline: float) -> T:
        """Raises the last `Error` at the limit, and `TimeoutError` at `deadline`."""
        runtime = self._connection.runtime
        backoff = Backoff()
        failure: Error | None = None
        has_warned = False

        while time.monotonic() < (end := min(failing_since + self._limit, deadline)):
            token = self._connection.token
            try:
                return await runtime.interruptible(functools.partial(request, failure is not None), end)
            except TimeoutError:
                break
            except Error as error:
                # A renewed token may expire during its long poll too. Give up only if there was no renewal.
                was_renewed = error.status == 401 and self._connection.token != token
                if not (error.ends_a_read_for_now() or error.status == 504 or was_renewed):
                    raise
                failure = error

            now = time.monotonic()
            failing_since = min(failing_since, now)
            if now - failing_since >= GIVE_UP_AFTER and not has_warned:
                log.warning("requests to %s have failed for %d s, still retrying: %s", self._connection.endpoint, GIVE_UP_AFTER, failure)
                has_warned = True
            await runtime.wait(deadline=min(now + backoff.next_pause(failure), failing_since + self._limit, deadline))

        if deadline < failing_since + self._limit:
            raise TimeoutError
        raise failure or Unreachable(httpx.ReadTimeout(f"no response within {self._limit:g} s"))
