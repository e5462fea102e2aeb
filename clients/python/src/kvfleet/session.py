"""The tokens of a user's session, and their refresh.

A refresh token works once, and the server ends the session if it is reused after 30 seconds. A refresh whose response is lost is
therefore repeated promptly, by a background thread.
"""

from __future__ import annotations

import contextlib
import threading
import time

import httpx

from .account_types import parse
from .credentials import TokenSource
from .errors import NOT_APPLIED, Error, Unreachable
from .transport import send

#: The server's default request timeout plus a margin for the round trip, in seconds.
_REFRESH_TIMEOUT = 6.0
#: Seconds after a failed refresh until the next one, unless a request is waiting for a token.
_RETRY_DELAY = 1.0
#: Seconds for which the server accepts the repetition of a refresh.
_REPEAT_WINDOW = 30.0


class Session(TokenSource):
    """Sends a session's access token, and refreshes it during the last third of its lifetime. Threads share one refresh."""

    def __init__(self, http: httpx.Client, refresh_url: str, login: httpx.Response) -> None:
        self._http = http
        self._refresh_url = refresh_url
        #: Held during a refresh request.
        self._refreshing = threading.Lock()
        self._accept(login)

    def renew(self, stale: str) -> None:
        if not self._refreshing.acquire(timeout=_REFRESH_TIMEOUT):
            raise Unreachable(httpx.PoolTimeout("another thread's refresh of the session has not finished"))
        try:
            if self.token == stale:
                self._refresh()
        finally:
            self._refreshing.release()

    def renew_if_due(self) -> None:
        token, now = self.token, time.monotonic()
        if now >= self._expires_at:
            self.renew(token)
        elif now >= self._refresh_at and not self._refreshing.locked():
            # The token is still valid, so the request proceeds if the refresh fails.
            with contextlib.suppress(Error):
                self.renew(token)

    def _accept(self, response: httpx.Response) -> None:
        access, refresh, lifetime = parse(response, lambda body: (body["access_token"], body["refresh_token"], float(body["expires_in"])))
        now = time.monotonic()
        self._refresh_at, self._expires_at = now + lifetime * 2 / 3, now + lifetime
        self._refresh_token: str = refresh
        self._is_uncertain = False
        self.token = access

    def _refresh(self) -> None:
        """Makes one refresh request. The caller holds the lock."""
        start = time.monotonic()
        headers = {"authorization": f"Bearer {self._refresh_token}"}
        request = self._http.build_request("POST", self._refresh_url, headers=headers, timeout=_REFRESH_TIMEOUT)
        try:
            self._accept(send(self._http, request, is_read=False, within=None))
        except Error as error:
            self._refresh_at = time.monotonic() + _RETRY_DELAY
            if error.outcome != NOT_APPLIED and not self._is_uncertain:
                self._is_uncertain = True
                threading.Thread(target=self._repeat, args=(self.token, start + _REPEAT_WINDOW), daemon=True).start()
            # The caller reads the outcome as that of its own request, which was not executed.
            error.outcome = NOT_APPLIED
            raise

    def _repeat(self, stale: str, deadline: float) -> None:
        while self.token == stale and time.monotonic() + _RETRY_DELAY < deadline:
            time.sleep(_RETRY_DELAY)
            if self._http.is_closed:
                return
            try:
                self.renew(stale)
            except Error as error:
                if not error.retryable:
                    return
