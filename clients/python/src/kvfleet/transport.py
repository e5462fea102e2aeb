"""How often a request is sent, and how long its answer may take."""

from __future__ import annotations

import time

from .credentials import TokenSource
from .endpoints import TENANTS, UntrustedServers
from .errors import NOT_APPLIED, Error, Refused
from .pools import Request, Response
from .runtime import Runtime

#: Between an attempt and the next one, in seconds; doubled each time, up to the longest.
_FIRST_PAUSE = 0.05
_LONGEST_PAUSE = 1.0
#: How long a server tries to answer, unless configured. It is told only of another time.
SERVER_TIMEOUT = 5.0
#: For the way there and back, beside the time that the server is given.
ROUND_TRIP = 1.0


class Backoff:
    """The pauses between the attempts of one request."""

    def __init__(self) -> None:
        self._pause = _FIRST_PAUSE

    def next_pause(self, error: Error) -> float:
        """Returns the seconds to wait after `error`, which are at least its ``Retry-After``."""
        pause = max(self._pause, error.retry_after or 0)
        self._pause = min(pause * 2, _LONGEST_PAUSE)
        return pause


async def send(runtime: Runtime, request: Request, *, is_read: bool, within: float, timeout: float, auth: TokenSource | None) -> Response:
    """Sends a request, and repeats it for `within` seconds where that is safe. Raises what the last attempt ended with.

    The server gets `timeout` seconds for each attempt. What has an ``Idempotency-Key`` is done once, however often it is sent.
    """
    end = time.monotonic() + within
    backoff = Backoff()
    untrusted = UntrustedServers(runtime.endpoints)
    tells_time = True
    is_once = "idempotency-key" in request.headers
    #: Why it is not known whether the server has done it.
    doubt: Error | None = None
    while True:
        # So a write that cannot be done in time is answered with its outcome, and not cut off.
        allowed = min(timeout, max(end - time.monotonic(), 0.001)) if within else timeout
        request.headers.pop("kv-timeout", None)
        if tells_time and allowed != SERVER_TIMEOUT:
            request.headers["kv-timeout"] = f"{max(round(allowed * 1000), 1)}ms"
        if allowed < timeout:
            request.timeout = min(request.timeout, allowed + ROUND_TRIP)
        try:
            return await send_once(runtime, request, auth)
        except Error as error:
            if tells_time and _is_about_time(error):
                # The cluster allows no call as much as is left: it will answer in time by itself.
                tells_time = False
                continue
            pause = backoff.next_pause(error)
            is_safe = error.ends_a_read_for_now() if is_read else error.retryable and (is_once or error.outcome == NOT_APPLIED)
            if not is_safe or untrusted.record(error) or time.monotonic() + pause >= end:
                if doubt is not None and not (error.is_verdict() and await _revoke(runtime, request, auth)):
                    # That this attempt had no effect says nothing of an earlier one.
                    raise doubt from error
                raise
            if is_once and error.outcome != NOT_APPLIED:
                doubt = error
        await runtime.sleep(pause)


async def _revoke(runtime: Runtime, request: Request, auth: TokenSource | None) -> bool:
    """Stores an empty write under the sequence of `request`, and returns whether that succeeded.

    A refusal is not stored, so an earlier attempt that waits in a frozen member could otherwise still be applied.
    """
    if "kv-sequence" not in request.headers:
        return False

    headers = {name: text for name, text in request.headers.items() if name in ("authorization", "idempotency-key", "kv-sequence")}
    headers["content-type"] = "application/json"
    try:
        await send_once(runtime, Request("POST", f"{TENANTS}{runtime.endpoints.tenant}/txn", headers, b"{}", request.timeout), auth)
    except Error:
        return False
    return True


async def send_once(runtime: Runtime, request: Request, auth: TokenSource | None) -> Response:
    """Makes one attempt. After a 401 it renews the token, and repeats the request once if the token has changed."""
    if auth is None:
        return await runtime.send(request)

    async def exchange(token: str) -> Response:
        if token:
            request.headers["authorization"] = f"Bearer {token}"
        return await runtime.send(request)

    await auth.renew_if_due()
    sent = auth.token
    try:
        return await exchange(sent)
    except Error as error:
        # `login-failed` is about a password in the body, not about the token.
        if error.status != 401 or error.code == "login-failed":
            raise
        await auth.renew(sent)
        if auth.token == sent:
            raise
    return await exchange(auth.token)


def _is_about_time(error: Error) -> bool:
    """Whether the server has refused ``KV-Timeout``."""
    return isinstance(error, Refused) and error.code == "invalid-parameter" and (error.pointer or "").lower() == "kv-timeout"
