"""The settings of a client, and the construction of its requests."""

from __future__ import annotations

import json
import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import quote, urlencode

from . import arguments, transport
from .credentials import TokenSource
from .endpoints import TENANTS
from .errors import Unexpected, reading
from .pools import Request, Response
from .runtime import Runtime
from .slots import Slots
from .waiters import Waiters


@dataclass(frozen=True, repr=False)
class Connection:
    """A tenant's credentials, and how to retry. Copies share the runtime, the slots and the waiters."""

    runtime: Runtime
    #: Applies without `auth`.
    fixed_token: str
    auth: TokenSource | None
    #: Seconds for which a request is retried. 0 means one attempt.
    within: float = 30.0
    idempotency_key: str | None = None
    #: The server's timeout for one attempt, in seconds.
    timeout: float = transport.SERVER_TIMEOUT
    #: Seconds of silence after which an attempt fails, if that is less than `timeout` and a round trip.
    max_silence: float = math.inf
    slots: Slots = field(default_factory=Slots)
    waiters: Waiters = field(default_factory=Waiters)

    @property
    def tenant(self) -> str:
        return self.runtime.endpoints.tenant

    @property
    def endpoint(self) -> str:
        return self.runtime.endpoints.route().server + TENANTS + self.tenant

    @property
    def token(self) -> str:
        return self.fixed_token if self.auth is None else self.auth.token

    async def send_for_key(self, method: str, resource: str, key: str, query: dict[str, str], **parts: Any) -> Response:
        # A URL library resolves dot segments, and a proxy may merge slashes. In the query, the key stays as it is.
        if any(segment in (".", "..") for segment in arguments.text("the key", key).split("/")) or "//" in f"/{key}":
            return await self.send(method, resource, query=query | {"key": key}, **parts)
        return await self.send(method, f"{resource}/{quote(key, safe='/-_.~')}", query=query, **parts)

    async def post(self, resource: str, body: Any, query: dict[str, str] | None = None, *, is_read: bool = False) -> Response:
        headers = {"content-type": "application/json"}
        return await self.send("POST", resource, query=query, headers=headers, content=compact_json(body), is_read=is_read)

    async def send(self, method: str, resource: str, *, is_read: bool = False, **parts: Any) -> Response:
        """Sends a request with the arguments of `request`, and with an ``Idempotency-Key`` where one applies."""
        request = self.request(method, resource, **parts)
        if is_read or method == "GET":
            return await self.send_request(request, is_read=True)

        if self.idempotency_key:
            escaped = self.idempotency_key.replace("\\", "\\\\").replace('"', '\\"')
            request.headers["idempotency-key"] = f'"{escaped}"'
        elif self.within:
            with self.slots.take() as headers:
                request.headers |= headers
                return await self.send_request(request)
        return await self.send_request(request)

    async def send_request(self, request: Request, *, is_read: bool = False, is_repeatable: bool = False) -> Response:
        """Sends a request. Every GET is a read. A repeatable write is retried like a read, but its outcome can be unknown."""
        if is_read or request.method == "GET":
            with reading():
                return await transport.send(self.runtime, request, is_read=True, within=self.within, timeout=self.timeout, auth=self.auth)
        return await transport.send(self.runtime, request, is_read=is_repeatable, within=self.within, timeout=self.timeout, auth=self.auth)

    def request(
        self,
        method: str,
        resource: str,
        *,
        query: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        content: str | bytes | None = None,
    ) -> Request:
        """Builds a request for a resource of the tenant, or for an absolute path."""
        sent = {"authorization": f"Bearer {self.token}"} if self.token else {}
        sent |= headers or {}

        target = resource if resource.startswith("/") else f"{TENANTS}{self.tenant}/{resource}"
        if query:
            for name, given in query.items():
                if isinstance(given, (bytes, bytearray)):
                    arguments.text(name, given)
            target += f"?{urlencode(query)}"

        body = content.encode() if isinstance(content, str) else content
        return Request(method, target, sent, body, min(self.timeout + transport.ROUND_TRIP, self.max_silence))

    async def open_stream(self, resource: str, query: Mapping[str, str], headers: Mapping[str, str], max_silence: float) -> Response:
        """Makes one attempt to open a stream."""
        request = self.request("GET", resource, query=query, headers=headers)
        request.timeout = max_silence
        request.is_stream = True
        return await transport.send_once(self.runtime, request, self.auth)


class Calls:
    """Base class of the groups of calls. `AsyncClient` inherits them, and `Client` wraps each call."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection


def compact_json(value: Any) -> str:
    """Returns JSON without spaces and escapes, because a tenant's quota counts the bytes as they are sent."""
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"), allow_nan=False)


def read_body[T](response: Response, reader: Callable[[str], T]) -> T:
    """Passes the body to `reader`. Raises `Unexpected` if that fails."""
    try:
        return reader(response.content.decode())
    except (ValueError, LookupError, TypeError) as cause:
        raise Unexpected(response.status, response.content.decode(errors="replace")) from cause
