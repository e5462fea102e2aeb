"""The endpoint in a mounted Secret, which changes with the cluster's TLS settings."""

from __future__ import annotations

import contextlib
import time
from pathlib import Path

import httpx

from .credentials import read_text

#: Minimum seconds between two reads of the endpoint.
_POLL_INTERVAL = 1.0


def read_endpoint(directory: Path) -> str:
    """Prefers TLS. Only the absence of its file selects plain HTTP, never a failure to read it."""
    try:
        return read_text(directory / "tlsEndpoint").strip()
    except FileNotFoundError:
        return read_text(directory / "endpoint").strip()


class SecretOrigin:
    """A request hook that applies the scheme, host and port of the last valid endpoint. The path, and so the tenant, stays."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory.absolute()
        self._url: httpx.URL | None = None
        self._next_poll = time.monotonic() + _POLL_INTERVAL

    def __call__(self, request: httpx.Request) -> None:
        if time.monotonic() >= self._next_poll:
            with contextlib.suppress(OSError, UnicodeError, httpx.InvalidURL):
                read = httpx.URL(read_endpoint(self._directory))
                if read.host and "/api/v1/tenants/" in read.path:
                    self._url = read
            self._next_poll = time.monotonic() + _POLL_INTERVAL
        url = self._url
        if url is not None and (url.scheme, url.netloc) != (request.url.scheme, request.url.netloc):
            request.url = url.copy_with(raw_path=request.url.raw_path)
            request.headers["host"] = url.netloc.decode()
