"""The tokens of a user's session, and their refresh.

A refresh token works once, and the server ends the session if it is reused after 30 seconds. A refresh whose response is lost is
therefore repeated promptly, in the background.
"""

from __future__ import annotations

import contextlib
import functools
import os
import threading
import time
from asyncio import CancelledError

from .account_types import parse
from .credentials import TokenSource
from .errors import NOT_APPLIED, Closed, Error, Unreachable
from .pools import Request, Response
from .runtime import Runtime
from .signals import Signal

#: The server's default request timeout plus a margin for the round trip, in seconds.
_REFRESH_TIMEOUT = 6.0
#: Seconds after a failed refresh until the next one, unless a request is waiting for a token.
_RETRY_DELAY = 1.0
#: Seconds for which the server accepts the repetition of a refresh.
_REPEAT_WINDOW = 30.0


class Session(TokenSource):
    """Sends a session's access token, and refreshes it during the last third of its lifetime. Callers share one refresh."""

    def __init__(self, runtime: Runtime, login: Response) -> None:
        self._runtime = runtime
        self._pid = os.getpid()
        #: The end of the refresh in flight, if there is one.
        self._refreshing: Signal | None = None
        #: Held only while a caller claims the refresh, never during I/O.
        self._claiming = threading.Lock()
        self._accept(login)

    async def renew(self, stale: str) -> None:
        if self._pid != os.getpid():
            # If a forked child used the refresh token too, the server would end the parent's session.
            return

        deadline = time.monotonic() + _REFRESH_TIMEOUT
        own = Signal()
        while (refreshing := self._claim(own)) is not own:
            await self._runtime.wait(refreshing, deadline=deadline)
            if not refreshing.is_set:
                raise Unreachable("another caller's refresh of the session has not finished", was_sent=False)

        try:
            if self.token == stale:
                await self._refresh()
        finally:
            self._refreshing = None
            own.set()

    def _claim(self, own: Signal) -> Signal:
        with self._claiming:
            refreshing = self._refreshing or own
            self._refreshing = refreshing
            return refreshing

    async def renew_if_due(self) -> None:
        token, now = self.token, time.monotonic()
        if now >= self._expires_at:
            await self.renew(token)
        elif now >= self._refresh_at and self._refreshing is None:
            # The token is still valid, so the request proceeds if the refresh fails.
            with contextlib.suppress(Error):
                await self.renew(token)

    def _accept(self, response: Response) -> None:
        access, refresh, lifetime = parse(response, lambda body: (body["access_token"], body["refresh_token"], float(body["expires_in"])))
        now = time.monotonic()
        self._refresh_at, self._expires_at = now + lifetime * 2 / 3, now + lifetime
        self._refresh_token: str = refresh
        self._is_uncertain = False
        self.token = access

    async def _refresh(self) -> None:
        """Makes one refresh request. The caller has claimed the refresh."""
        start = time.monotonic()
        headers = {"authorization": f"Bearer {self._refresh_token}"}
        request = Request("POST", "/api/v1/auth/refresh", headers, None, _REFRESH_TIMEOUT)
        try:
            self._accept(await self._runtime.send(request))
        except Error as error:
            self._refresh_at = time.monotonic() + _RETRY_DELAY
            if error.outcome != NOT_APPLIED:
                self._start_repeating(start)
            # The caller reads the outcome as that of its own request, which was not executed.
            error.outcome = NOT_APPLIED
            raise
        except (CancelledError, KeyboardInterrupt):
            # The server may have used up the refresh token.
            self._start_repeating(start)
            raise

    def _start_repeating(self, sent_at: float) -> None:
        if not self._is_uncertain:
            self._is_uncertain = True
            self._runtime.start(functools.partial(self._repeat, self.token, sent_at + _REPEAT_WINDOW))

    async def _repeat(self, stale: str, deadline: float) -> None:
        while self.token == stale and time.monotonic() + _RETRY_DELAY < deadline:
            try:
                await self._runtime.sleep(_RETRY_DELAY)
                await self.renew(stale)
            except Closed:
                return
            except Error as error:
                if not error.retryable:
                    return
