"""The constructors and settings that `Client` and `AsyncClient` share."""

from __future__ import annotations

import copy
import dataclasses
import os
import ssl
from abc import ABC, abstractmethod
from collections.abc import Callable
from pathlib import Path
from typing import Any, Self

import httpx

from .connection import Connection
from .credentials import TokenFile, clean_token
from .runtime import Runtime
from .secret import SecretOrigin, read_endpoint
from .trust import OptionalCaFile, trusting

_TENANTS = "/api/v1/tenants/"
_TIMEOUT = httpx.Timeout(65, connect=2)


class BaseClient[Http: (httpx.Client, httpx.AsyncClient)](ABC):
    def __init__(
        self,
        endpoint: str,
        token: str = "",
        *,
        token_file: str | os.PathLike[str] | None = None,
        ca: str | os.PathLike[str] | None = None,
        http: Http | None = None,
    ) -> None:
        """A client for the tenant at `endpoint` (``…/api/v1/tenants/<name>``).

        `token_file` replaces `token`. It is read again after a 401, and before a request if the last read is more than a second ago.
        Without either, the client can only `login`.

        `ca` has the only certificates to trust: PEM text, or a file that is read for each new connection. Without it, the system's roots
        apply. `http` is an HTTP client of your own: for its proxies, limits and time limits. It also decides which certificates to trust.
        Feeds then share its connections, and a forked child cannot use the client.
        Raises ValueError when `endpoint` is no URL of a tenant.
        """
        endpoint = endpoint.strip().rstrip("/")
        for name, value in (("endpoint", endpoint), ("token_file", token_file)):
            if str(value).startswith("eyJ"):
                raise ValueError(f"`{name}` is a token; pass the tenant's URL first, and the token as `token`")
        server, found, tenant = endpoint.partition(_TENANTS)
        if not server.startswith(("http://", "https://")) or not found or not tenant or "?" in tenant:
            raise ValueError(f"endpoint `{endpoint}` is not a URL like http://prod.storage.svc:8080/api/v1/tenants/acme")

        auth = None if token_file is None else TokenFile(Path(token_file))
        fixed_token = clean_token(token) if auth is None else ""
        if http is None:
            # Reading the system's certificates takes a tenth of a second, which plain HTTP has no use for.
            is_plain = server.startswith("http://")
            options = {"timeout": _TIMEOUT, "verify": ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT) if is_plain else trusting(ca)}
            runtime = self._new_runtime(self._new_http(options), options)
        else:
            runtime = self._new_runtime(http, None)
        self._connection = Connection(runtime, server, tenant, fixed_token, auth)

    @staticmethod
    @abstractmethod
    def _new_http(options: dict[str, Any]) -> Http:
        """Creates an HTTP client with these arguments."""

    @staticmethod
    @abstractmethod
    def _new_runtime(http: Http, options: dict[str, Any] | None) -> Runtime:
        """Creates the runtime. `options` are for the HTTP clients of feeds and of forked children, and None if `http` is the caller's."""

    @staticmethod
    @abstractmethod
    def _request_hook(hook: Callable[[httpx.Request], None]) -> Callable[[httpx.Request], object]:
        """Adapts a request hook to the kind of HTTP client."""

    @classmethod
    def from_secret(cls, directory: str | os.PathLike[str], *, token_file: str | os.PathLike[str] | None = None) -> Self:
        """A client from the credentials Secret, mounted at `directory`: its files ``endpoint``, ``token`` and, if there is one, ``ca.crt``.

        It prefers ``tlsEndpoint`` to ``endpoint``, and follows changes of both, ``token`` and ``ca.crt``. `token_file` replaces ``token``.
        """
        path = Path(directory)
        url, trusted = read_endpoint(path), OptionalCaFile(path / "ca.crt")
        if url.startswith("https://"):
            trusted.load()

        options = {"timeout": _TIMEOUT, "verify": trusted, "event_hooks": {"request": [cls._request_hook(SecretOrigin(path))]}}
        http = cls._new_http(options)
        client = cls(url, token_file=token_file or path / "token", http=http)
        client._connection = dataclasses.replace(client._connection, runtime=cls._new_runtime(http, options))
        return client

    @classmethod
    def from_env(cls, prefix: str = "KVFLEET_") -> Self:
        """A client from ``KVFLEET_ENDPOINT``, ``KVFLEET_TOKEN`` and, if it is set, ``KVFLEET_CA``. Raises KeyError without them.

        It prefers ``KVFLEET_TLS_ENDPOINT`` to ``KVFLEET_ENDPOINT``. ``KVFLEET_TOKEN_FILE`` applies if there is no ``KVFLEET_TOKEN``. The
        CA is a file or PEM text.
        """
        names = ("TLS_ENDPOINT", "TOKEN", "TOKEN_FILE", "CA")
        tls_endpoint, token, token_file, ca = (os.environ.get(prefix + name, "").strip() or None for name in names)
        endpoint = tls_endpoint or os.environ[f"{prefix}ENDPOINT"]
        if token_file and not token:
            return cls(endpoint, token_file=token_file, ca=ca)
        return cls(endpoint, os.environ[f"{prefix}TOKEN"], ca=ca)

    def repeating(self, within: float) -> Self:
        """The same client (they share connections), which repeats a call for so many seconds where that is safe.

        A read is repeated after a 429, a 503 and a broken connection. What is sent as POST or PATCH (`create`, `update`, `patch`, `add`,
        `push`, `pop`, batches and transactions) gets an ``Idempotency-Key``: the server does it once, however often it comes, so it is
        repeated whatever became of it. A put and a deletion are repeated only if they certainly had no effect: the server has said so, or was
        never reached. Otherwise they could undo what another client has written since. ``Retry-After`` is obeyed. The time bounds each wait
        for the server, not an answer that keeps trickling in.
        """
        return self._with(dataclasses.replace(self._connection, within=within))

    def once(self, key: str) -> Self:
        """The same client with an ``Idempotency-Key`` for the next change that it makes: 1 to 255 visible characters, such as a job's number.

        Whoever makes the same change with the same key again, in another process too, gets the first answer, and nothing is done twice. The
        server remembers it for ten minutes unless it is configured otherwise. Another change with the key is refused:
        ``idempotency-mismatch``. Reads, `put` and `delete` take no key.
        """
        return self._with(dataclasses.replace(self._connection, idempotency_key=key))

    def _with(self, connection: Connection) -> Self:
        other = copy.copy(self)
        other._connection = connection
        return other
