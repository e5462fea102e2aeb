"""How often a request is sent, and how long its answer may take."""

from __future__ import annotations

import time

import httpx

from .errors import NOT_APPLIED, Error, Refused, Unreachable, refusal

#: Between an attempt and the next one, in seconds; doubled each time, up to the longest.
_FIRST_PAUSE = 0.05
_LONGEST_PAUSE = 1.0
#: How long a server tries to answer, unless configured. It is told only of less.
_USUAL = 5.0
#: For the way there and back, beside the time that the server is given.
_ON_THE_WAY = 1.0


def send(
    http: httpx.Client, request: httpx.Request, *, is_read: bool, within: float | None, auth: httpx.Auth | None = None
) -> httpx.Response:
    """Sends a request, and with `within` repeats it for so many seconds where that is safe. Raises what the last attempt ended with.

    What has an ``Idempotency-Key`` is done once, however often it is sent.
    """
    if within is None:
        return _once(http, request, auth)
    end = time.monotonic() + within
    pause = _FIRST_PAUSE
    tells_time = True
    is_once = "idempotency-key" in request.headers
    #: Why it is not known whether the server has done it.
    doubt: Error | None = None
    while True:
        left = max(end - time.monotonic(), 0.001)
        request.headers.pop("kv-timeout", None)
        if tells_time and left < _USUAL:
            # So a write that cannot be done in time is answered with its outcome, and not cut off.
            request.headers["kv-timeout"] = f"{max(round(left * 1000), 1)}ms"
        request.extensions["timeout"] = httpx.Timeout(left + _ON_THE_WAY, connect=min(left, 2.0)).as_dict()
        try:
            return _once(http, request, auth)
        except Error as error:
            if tells_time and _is_about_time(error):
                # The cluster allows no call as much as is left: it will answer in time by itself.
                tells_time = False
                continue
            pause = max(pause, error.retry_after or 0)
            is_safe = error.ends_a_read_for_now() if is_read else error.retryable and (is_once or error.outcome == NOT_APPLIED)
            if not is_safe or time.monotonic() + pause >= end:
                if doubt is not None and not error.is_verdict():
                    # That this attempt had no effect says nothing of an earlier one.
                    raise doubt from error
                raise
            if is_once and error.outcome != NOT_APPLIED:
                doubt = error
        time.sleep(pause)
        pause = min(pause * 2, _LONGEST_PAUSE)


def stream(http: httpx.Client, request: httpx.Request, auth: httpx.Auth | None = None) -> httpx.Response:
    """Sends a request once; the body of the answer comes as it is read. Who has read enough closes it."""
    return _once(http, request, auth, is_stream=True)


def _once(http: httpx.Client, request: httpx.Request, auth: httpx.Auth | None, *, is_stream: bool = False) -> httpx.Response:
    try:
        response = http.send(request, stream=is_stream, auth=auth or httpx.USE_CLIENT_DEFAULT)
        if response.is_success:
            return response
        response.read()
    except (httpx.TransportError, httpx.DecodingError) as cause:
        raise Unreachable(cause) from cause
    raise refusal(response)


def _is_about_time(error: Error) -> bool:
    """Whether the server has refused ``KV-Timeout``."""
    return isinstance(error, Refused) and error.code == "invalid-parameter" and (error.pointer or "").lower() == "kv-timeout"
