"""The servers of a tenant, and the one that requests currently go to."""

from __future__ import annotations

import contextlib
import math
import re
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

from .credentials import read_text
from .errors import Error, Unreachable

TENANTS = "/api/v1/tenants/"
#: Minimum seconds between two reads of a Secret's endpoint.
_POLL_INTERVAL = 1.0
#: Seconds for which a server may be unavailable before the client leaves it. During an election, the next one may be the lost leader.
_ELECTION_TIME = 3.0


@dataclass(eq=False)
class Route:
    """One period of using a server. A connection is reused only during the route that opened it."""

    server: str
    position: int
    #: When the server was first silent or unavailable after its last other response.
    failing_since: float = math.inf


class Endpoints:
    """Raises ValueError unless all `urls` have the same scheme and tenant."""

    def __init__(self, urls: Sequence[str]) -> None:
        parts = [_split(url) for url in urls]
        # With mixed schemes, a failed certificate check would send the token in clear text.
        if len({(urlsplit(server).scheme, tenant) for server, tenant in parts}) != 1:
            raise ValueError(f"`endpoint` takes one URL, or a list of URLs of the same tenant and scheme, but is {list(urls)}")

        self.tenant = parts[0][1]
        self.servers = [server for server, _ in parts]
        self._route = Route(self.servers[0], 0)

    def route(self) -> Route:
        return self._route

    def leave(self, route: Route) -> None:
        """Continues with the next server, on new connections. Requests that fail together advance only once."""
        if route is self._route:
            position = (route.position + 1) % len(self.servers)
            self._route = Route(self.servers[position], position)

    def report_failure(self, route: Route, error: Error) -> None:
        if isinstance(error, Unreachable):
            self.leave(route)
        elif error.status in (502, 503, 504) and error.code != "overloaded":
            self.report_unavailable(route, time.monotonic(), _ELECTION_TIME)
        else:
            route.failing_since = math.inf

    def report_unavailable(self, route: Route, since: float, limit: float) -> None:
        """Leaves the server once it has been unavailable for `limit` seconds."""
        route.failing_since = min(route.failing_since, since)
        if time.monotonic() >= route.failing_since + limit:
            self.leave(route)


class SecretEndpoints(Endpoints):
    """Follows the last valid endpoint of a mounted Secret, which changes with the cluster's TLS settings. The tenant stays."""

    def __init__(self, directory: Path) -> None:
        super().__init__([read_endpoint(directory)])
        self._directory = directory.absolute()
        self._next_poll = time.monotonic() + _POLL_INTERVAL

    def route(self) -> Route:
        if time.monotonic() >= self._next_poll:
            with contextlib.suppress(OSError, ValueError):
                server, _ = _split(read_endpoint(self._directory))
                if self.servers != [server]:
                    self.servers = [server]
                    self.leave(self._route)
            self._next_poll = time.monotonic() + _POLL_INTERVAL
        return self._route


class UntrustedServers:
    """The servers that have failed certificate verification in the latest consecutive attempts of one call."""

    def __init__(self, endpoints: Endpoints) -> None:
        self._endpoints = endpoints
        self._failed: set[str | None] = set()

    def record(self, error: Error) -> bool:
        """Returns whether all servers have now failed. Each attempt has read the CA file again, so a retry would not help."""
        if isinstance(error, Unreachable) and error.is_untrusted:
            self._failed.add(error.server)
        else:
            self._failed.clear()
        return self._failed.issuperset(self._endpoints.servers)


def read_endpoint(directory: Path) -> str:
    """Prefers TLS. Only the absence of its file selects plain HTTP, never a failure to read it."""
    try:
        return read_text(directory / "tlsEndpoint").strip()
    except FileNotFoundError:
        return read_text(directory / "endpoint").strip()


def _split(url: str) -> tuple[str, str]:
    """Returns the server and the tenant."""
    url = url.strip().rstrip("/")
    if url.startswith("eyJ"):
        raise ValueError("`endpoint` is a token; pass the tenant's URL first, and the token as `token`")

    server, _, tenant = url.partition(TENANTS)
    address = urlsplit(server)
    is_server = address.scheme in ("http", "https") and address.hostname and address.port != 0
    if not is_server or not tenant or re.search(r"[/?,;\s]", tenant):
        raise ValueError(f"endpoint `{url}` is not a URL like http://prod.storage.svc:8080/api/v1/tenants/acme")
    return server, tenant
