"""The settings of a client, and the construction of its requests."""

from __future__ import annotations

import json
import uuid
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote

import httpx

from . import arguments, transport
from .credentials import TokenSource
from .errors import Unexpected, reading
from .runtime import Runtime

#: The server's wait for a change, plus the round trip.
LONG_TIMEOUT = httpx.Timeout(35, connect=2)


@dataclass(frozen=True, repr=False)
class Connection:
    """A tenant's endpoint and credentials, and how to retry. Copies share the runtime."""

    runtime: Runtime
    server: str
    tenant: str
    #: Applies without `auth`.
    fixed_token: str
    auth: TokenSource | None
    #: Seconds for which a request is retried. None means one attempt.
    within: float | None = None
    idempotency_key: str | None = None
    #: Replaces the timeout of the HTTP client, in seconds.
    timeout: float | None = None

    @property
    def endpoint(self) -> str:
        return f"{self.server}/api/v1/tenants/{self.tenant}"

    @property
    def token(self) -> str:
        return self.fixed_token if self.auth is None else self.auth.token

    async def send_for_key(self, method: str, resource: str, key: str, query: dict[str, str], **parts: Any) -> httpx.Response:
        # A URL library resolves dot segments, and a proxy may merge slashes. In the query, the key stays as it is.
        if any(segment in (".", "..") for segment in arguments.text("the key", key).split("/")) or "//" in f"/{key}":
            return await self.send(method, resource, query=query | {"key": key}, **parts)
        return await self.send(method, f"{resource}/{quote(key, safe='/-_.~')}", query=query, **parts)

    async def post(self, resource: str, body: Any, query: dict[str, str] | None = None, *, is_read: bool = False) -> httpx.Response:
        headers = {"content-type": "application/json"}
        return await self.send("POST", resource, query=query, headers=headers, content=compact_json(body), is_read=is_read)

    async def send(self, method: str, resource: str, *, is_read: bool = False, **parts: Any) -> httpx.Response:
        """Sends a request with the arguments of `request`, and with an ``Idempotency-Key`` where one applies."""
        request = self.request(method, resource, **parts)
        if method in ("POST", "PATCH") and not is_read and (self.idempotency_key or self.within is not None):
            key = self.idempotency_key or str(uuid.uuid4())
            escaped = key.replace("\\", "\\\\").replace('"', '\\"')
            request.headers["idempotency-key"] = f'"{escaped}"'

        return await self.send_request(request, is_read=is_read)

    async def send_request(self, request: httpx.Request, *, is_read: bool = False, is_repeatable: bool = False) -> httpx.Response:
        """Sends a request. Every GET is a read. A repeatable write is retried like a read, but its outcome can be unknown."""
        if is_read or request.method == "GET":
            with reading():
                return await transport.send(self.runtime, request, is_read=True, within=self.within, auth=self.auth)
        return await transport.send(self.runtime, request, is_read=is_repeatable, within=self.within, auth=self.auth)

    def request(
        self,
        method: str,
        resource: str,
        *,
        query: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        content: str | bytes | None = None,
        timeout: httpx.Timeout | None = None,
    ) -> httpx.Request:
        sent = [(b"authorization", f"Bearer {self.token}".encode())] if self.token else []
        # Text of metadata travels as UTF-8.
        sent += [(name.encode(), text.encode()) for name, text in (headers or {}).items()]
        for name, given in (query or {}).items():
            if isinstance(given, (bytes, bytearray)):
                arguments.text(name, given)

        url = f"{self.endpoint}/{resource}"
        request = self.runtime.build_request(method, url, params=dict(query) if query else None, headers=sent, content=content)
        if timeout is None and self.timeout is not None:
            timeout = httpx.Timeout(self.timeout, connect=min(self.timeout, 2))
        if timeout is not None:
            request.extensions["timeout"] = timeout.as_dict()
        return request


class Calls:
    """Base class of the groups of calls. `AsyncClient` inherits them, and `Client` wraps each call."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection


def compact_json(value: Any) -> str:
    """Returns JSON without spaces and escapes, because a tenant's quota counts the bytes as they are sent."""
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"), allow_nan=False)


def read_body[T](response: httpx.Response, reader: Callable[[str], T]) -> T:
    """Passes the body to `reader`. Raises `Unexpected` if that fails."""
    try:
        return reader(response.content.decode())
    except (ValueError, LookupError, TypeError) as cause:
        raise Unexpected(response.status_code, response.text) from cause
