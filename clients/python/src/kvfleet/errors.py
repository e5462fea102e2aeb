"""Why a call gave no answer, and what that says of a write."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterator
from typing import Any

NOT_APPLIED = "not-applied"
UNKNOWN = "unknown"

_DOUBT = "; a write may have taken effect: read before you repeat it"
_PROXY_LIMIT = "a proxy refused the size of the body; raise its limit (nginx: client_max_body_size), or send less at once"
_CA_REMEDY = "; check the endpoint's host name, and use the Secret's `ca.crt` as the CA (`ca=` or KVFLEET_CA)"

# A member sends these only after it has looked up the idempotency key. Any other refusal may precede the lookup.
_VERDICTS = {
    "key-exists",
    "key-not-found",
    "precondition-failed",
    "stale-timestamp",
    "kind-mismatch",
    "unsupported-media-type",
    "out-of-bounds",
    "conflict",
    "key-count-exceeded",
    "storage-quota-exceeded",
}


class Error(Exception):
    """Why a call gave no answer."""

    #: Decide by this: ``key-exists``, ``precondition-failed``, …; None where no member has answered.
    code: str | None = None
    #: What happened and what to do, for people.
    detail: str
    #: The HTTP status; None where there was no answer.
    status: int | None = None
    #: Whether the same call may succeed later. Look at `outcome` before you repeat a write.
    retryable: bool = False
    #: Whether a write took effect: ``not-applied`` (it did not, and will not) or ``unknown``.
    outcome: str = UNKNOWN
    #: Seconds to wait before the call is repeated, where the server says so.
    retry_after: float | None = None
    #: The server that the message names, if any.
    server: str | None = None
    #: Whether the message warns of an unknown outcome.
    _warns = False

    def __init__(self, detail: str) -> None:
        super().__init__(detail)
        self.detail = detail

    def __str__(self) -> str:
        return super().__str__() + (_DOUBT if self._warns and self.outcome == UNKNOWN else "")

    def __reduce__(self) -> tuple[Any, ...]:
        # The default calls the constructor with the message, but the subclasses take other arguments.
        return Exception.__new__, (type(self), *self.args), vars(self)

    def name_server(self, server: str) -> None:
        """Starts the message with the server's URL."""
        self.server = server
        self.detail = f"{server}: {self.detail}"
        self.args = (f"{server}: {self.args[0]}",)

    def ends_a_read_for_now(self) -> bool:
        """Whether a read that failed in this way may find an answer soon."""
        return False

    def is_verdict(self) -> bool:
        """Whether the server has judged the change itself, and not only refused to look at it."""
        return False


class Refused(Error):
    """The server refused. `problem` is its whole answer (RFC 9457)."""

    code: str
    status: int
    #: What is at fault: a JSON pointer into the body, or the name of a parameter or header.
    pointer: str | None
    #: The record's revision, where a condition did not hold or the key exists; 0 = it is absent.
    current_revision: int | None
    #: With ``stale-timestamp``: the timestamp of what is there, Unix milliseconds.
    current_timestamp: int | None
    #: The limit that was met, in its own unit: bytes, characters, keys, milliseconds.
    limit: int | None
    #: Finds the request in the member's log.
    trace_id: str | None

    def __init__(self, problem: dict[str, Any]) -> None:
        self.problem = problem
        self.code = problem["code"]
        self.status = problem["status"]
        self.retryable = problem.get("retryable", False)
        self.outcome = NOT_APPLIED if problem.get("outcome", NOT_APPLIED if self.status < 500 else UNKNOWN) == NOT_APPLIED else UNKNOWN
        self.pointer = problem.get("pointer")
        self.current_revision = problem.get("current_revision")
        self.current_timestamp = problem.get("current_timestamp")
        self.limit = problem.get("limit")
        self.trace_id = problem.get("trace_id")
        # With a revision the write stands, and waits for members that are late.
        self._warns = problem.get("outcome") not in (None, NOT_APPLIED) and self.current_revision is None
        super().__init__(f"{problem.get('detail', '')} ({self.code})")
        self.detail = problem.get("detail", "")

    def ends_a_read_for_now(self) -> bool:
        return self.status in (429, 503, 504)

    def is_verdict(self) -> bool:
        return self.code in _VERDICTS


class Unexpected(Error):
    """An answer that is no kvfleet answer: a proxy's, perhaps."""

    status: int

    def __init__(self, status: int, body: str) -> None:
        super().__init__(f"unexpected answer {status}: {body[:200]}")
        self.status = status
        self.retryable = status >= 500 or status == 429
        self.outcome = NOT_APPLIED if 400 <= status < 500 else UNKNOWN

    def ends_a_read_for_now(self) -> bool:
        return self.status in (429, 502, 503, 504)


class Unreachable(Error):
    """The connection failed or was too slow. `outcome` is ``unknown`` unless the request was a read, or was never sent."""

    _warns = True

    def __init__(self, cause: Exception | str, *, was_sent: bool = True) -> None:
        said = str(cause) or type(cause).__name__
        #: Whether certificate verification failed. Each HTTP library has its own exception, but all of them quote OpenSSL's reason.
        self.is_untrusted = "CERTIFICATE_VERIFY_FAILED" in said
        super().__init__(f"the request to the server failed: {said}{_CA_REMEDY if self.is_untrusted else ''}")
        self.retryable = True
        self.outcome = UNKNOWN if was_sent else NOT_APPLIED

    def ends_a_read_for_now(self) -> bool:
        return True


class LockLost(Error):
    """The lock of a ``with`` block was lost before the block ended, so another holder may have worked at the same time."""


class Closed(RuntimeError):
    """A call was made on a closed client, or a `close` or `release` ended an acquisition. It is no `Error`, because no retry helps."""


@contextlib.contextmanager
def reading() -> Iterator[None]:
    """Marks the error of a block that only reads as ``not-applied``."""
    try:
        yield
    except Error as error:
        error.outcome = NOT_APPLIED
        raise


def refusal(status: int, content: bytes, retry_after: str = "") -> Error:
    """The error that an answer of 300 or more stands for."""
    error: Error
    try:
        error = Refused(json.loads(content))
    except (ValueError, KeyError, TypeError):
        error = Unexpected(status, _PROXY_LIMIT if status == 413 else content.decode(errors="replace"))
    error.retry_after = float(retry_after) if retry_after.isdecimal() else None
    return error
