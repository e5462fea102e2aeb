"""The constructors and settings that `Client` and `AsyncClient` share."""

from __future__ import annotations

import copy
import dataclasses
import os
import ssl
from abc import ABC, abstractmethod
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Self

from .connection import Connection
from .credentials import TokenFile, clean_token
from .endpoints import Endpoints, SecretEndpoints
from .forks import PerProcess, refuse_inherited_http
from .pools import Pool
from .runtime import Runtime
from .trust import OptionalCaFile, trusting
lazy from .pools.custom import CustomPool

if TYPE_CHECKING:
    import httpx

_MAX_TIMEOUT = 60


class BaseClient[Http: (httpx.Client, httpx.AsyncClient)](ABC):
    _runtime_type: type[Runtime]

    def __init__(
        self,
        endpoint: str | Sequence[str],
        token: str = "",
        *,
        token_file: str | os.PathLike[str] | None = None,
        ca: str | os.PathLike[str] | None = None,
        http: Http | None = None,
    ) -> None:
        """A client for the tenant at `endpoint` (``…/api/v1/tenants/<name>``). Of a list, it uses the next URL when one fails.

        `token_file` replaces `token`. It is read again after a 401, and before a request if the last read is more than a second ago.
        Without either, the client can only `login`.

        `ca` has the only certificates to trust: PEM text, or a file that is read for each new connection. Without it, the system's roots
        apply. `http` is an httpx client of your own, for its proxies and hooks. It also decides which certificates to trust.
        All requests then share its connections, and a forked child cannot use the client.
        Raises ValueError when `endpoint` is no URL of a tenant.
        """
        endpoints = Endpoints([endpoint] if isinstance(endpoint, str) else endpoint)
        if str(token_file).startswith("eyJ"):
            raise ValueError("`token_file` is a token; pass the tenant's URL first, and the token as `token`")
        auth = None if token_file is None else TokenFile(Path(token_file))

        if http is None:
            # Reading the system's certificates takes a tenth of a second, which plain HTTP has no use for.
            is_plain = all(server.startswith("http://") for server in endpoints.servers)
            runtime = self._new_runtime(endpoints, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT) if is_plain else trusting(ca))
        else:
            pool = PerProcess[Pool](CustomPool(http), refuse_inherited_http)
            runtime = self._runtime_type(endpoints, pool, pool)
        self._connection = Connection(runtime, clean_token(token) if auth is None else "", auth)

    @staticmethod
    @abstractmethod
    def _new_pool(tls: ssl.SSLContext) -> Pool: ...

    @classmethod
    def _new_runtime(cls, endpoints: Endpoints, tls: ssl.SSLContext) -> Runtime:
        def pool() -> PerProcess[Pool]:
            return PerProcess(cls._new_pool(tls), lambda: cls._new_pool(tls))

        return cls._runtime_type(endpoints, pool(), pool())

    @classmethod
    def from_secret(cls, directory: str | os.PathLike[str], *, token_file: str | os.PathLike[str] | None = None) -> Self:
        """A client from the credentials Secret, mounted at `directory`: its files ``endpoint``, ``token`` and, if there is one, ``ca.crt``.

        It prefers ``tlsEndpoint`` to ``endpoint``, and follows changes of both, ``token`` and ``ca.crt``. `token_file` replaces ``token``.
        """
        path = Path(directory)
        endpoints = SecretEndpoints(path)
        trusted = OptionalCaFile(path / "ca.crt")
        if endpoints.servers[0].startswith("https://"):
            trusted.load()

        client = cls.__new__(cls)
        client._connection = Connection(cls._new_runtime(endpoints, trusted), "", TokenFile(Path(token_file or path / "token")))
        return client

    @classmethod
    def from_env(cls, prefix: str = "KVFLEET_") -> Self:
        """A client from ``KVFLEET_ENDPOINT``, ``KVFLEET_TOKEN`` and, if it is set, ``KVFLEET_CA``. Raises KeyError without them.

        It prefers ``KVFLEET_TLS_ENDPOINT`` to ``KVFLEET_ENDPOINT``. ``KVFLEET_TOKEN_FILE`` applies if there is no ``KVFLEET_TOKEN``. The
        CA is a file or PEM text. Commas separate several endpoints. An empty token raises ValueError.
        """
        names = ("TLS_ENDPOINT", "TOKEN", "TOKEN_FILE", "CA")
        tls_endpoint, token, token_file, ca = (os.environ.get(prefix + name, "").strip() or None for name in names)
        endpoint = (tls_endpoint or os.environ[f"{prefix}ENDPOINT"]).split(",")
        if token_file and not token:
            return cls(endpoint, token_file=token_file, ca=ca)
        if not os.environ[f"{prefix}TOKEN"].strip():
            raise ValueError(f"{prefix}TOKEN is empty: set it to the token in the Tenant's Secret, or set {prefix}TOKEN_FILE")
        return cls(endpoint, os.environ[f"{prefix}TOKEN"], ca=ca)

    def repeating(self, within: float) -> Self:
        """The same client (they share connections), which retries a call for `within` seconds instead of 30. 0 disables retries."""
        if not within >= 0:
            raise ValueError(f"within={within!r} is no retry window: give seconds, or 0 to disable retries")
        return self._with(dataclasses.replace(self._connection, within=within))

    def with_timeout(self, seconds: float) -> Self:
        """The same client, which gives the server `seconds` for each attempt instead of 5. It waits one second longer for a response."""
        if not 0 < seconds <= _MAX_TIMEOUT:
            raise ValueError(f"seconds={seconds!r} is no timeout: give more than 0 and at most {_MAX_TIMEOUT} seconds")
        return self._with(dataclasses.replace(self._connection, timeout=seconds))

    def once(self, key: str) -> Self:
        """The same client with an ``Idempotency-Key`` for the next change that it makes: 1 to 255 visible characters, such as a job's number.

        Whoever makes the same change with the same key again, in another process too, gets the first answer, and nothing is done twice. The
        server remembers it for ten minutes unless it is configured otherwise. Another change with the key is refused:
        ``idempotency-mismatch``. Reads take no key.
        """
        return self._with(dataclasses.replace(self._connection, idempotency_key=key))

    def _with(self, connection: Connection) -> Self:
        other = copy.copy(self)
        other._connection = connection
        return other
