"""Runs the kvnode of any release as a one-member group, to record its data or to open what was recorded."""

import hashlib
import http.client
import json
import socket
import ssl
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import quote

TIMEOUT_SECONDS = 60
#: The tests issue certificates at the time of a recording.
X509_V_FLAG_NO_CHECK_TIME = 0x200000
JSON = {"Content-Type": "application/json"}


def wait_until(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while time.monotonic() < deadline:
        try:
            if condition():
                return
        except OSError:
            pass
        time.sleep(0.05)
    sys.exit(f"error: timed out waiting for {what}")


def reserve_port() -> socket.socket:
    """Binds a free port without listening. The member can still listen on it, but the kernel gives it to no one else."""
    reservation = socket.socket()
    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reservation.bind(("127.0.0.1", 0))
    return reservation


class Member:
    """A one-member group whose certificates and tokens are in `home`."""

    def __init__(self, kvnode: Path, home: Path, *certs_flags: str) -> None:
        self.kvnode, self.home = kvnode, home
        self.cluster = subprocess.check_output([kvnode, "certs", "--out", home / "certs", *certs_flags], text=True).strip()
        self.reserved = {name: reserve_port() for name in ("listen", "health-listen", "metrics-listen", "admin-listen", "peer-listen")}
        self.ports = {name: reservation.getsockname()[1] for name, reservation in self.reserved.items()}
        self.tls = ssl.create_default_context(cafile=home / "certs/ca.crt")
        self.tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
        self.tls.verify_flags |= X509_V_FLAG_NO_CHECK_TIME
        self.tls.load_cert_chain(home / "certs/operator.crt", home / "certs/operator.key")

    @contextmanager
    def running(self, *flags: str) -> Iterator[subprocess.Popen[bytes]]:
        """Starts the member, and kills it at the end of the block."""
        command = [str(self.kvnode), f"--cluster-id={self.cluster}", "--name=a", "--data-dir=data", "--tls-dir=certs"]
        command += ["--token-keys=certs/jwks.json", "--disk-reserve=1Mi", "--log-level=error", *flags]
        command += [f"--{name}=127.0.0.1:{port}" for name, port in self.ports.items()]
        with subprocess.Popen(command, cwd=self.home) as process:
            try:
                health = self.ports["health-listen"]
                wait_until("readiness", lambda: exchange(http.client.HTTPConnection("127.0.0.1", health), "GET", "/readyz")[0] == 200)
                yield process
            finally:
                process.kill()

    def bootstrap_flags(self) -> list[str]:
        return ["--bootstrap=true", f"--members=a=127.0.0.1:{self.ports['peer-listen']}"]

    def tenant_flags(self) -> list[str]:
        return ["--tenants=tenants.yaml", "--signing-key=certs/jwt.pem", "--credentials-dir=tokens"]

    def wait_for_tokens(self) -> None:
        expected = (self.home / "tenants.yaml").read_text().count("name:")
        wait_until("the tokens", lambda: len(list(self.home.glob("tokens/*.token"))) == expected)

    def wait_for_highest_level(self) -> None:
        wait_until("the highest feature level", self.has_highest_level)

    def kvbackup(self, command: str, role: str, *flags: str) -> None:
        """Runs the kvbackup that is beside kvnode."""
        member = [f"--member=127.0.0.1:{self.ports['admin-listen']}", "--shards=1", f"--certs=certs/{role}"]
        subprocess.run([self.kvnode.with_name("kvbackup"), command, *member, *flags], cwd=self.home, check=True)

    def send(self, method: str, path: str, body: bytes, headers: dict[str, str]) -> "Response":
        return exchange(http.client.HTTPConnection("127.0.0.1", self.ports["listen"]), method, f"/api/v1/{path}", body, headers)

    def token(self, tenant: str) -> str:
        return (self.home / f"tokens/{tenant}.token").read_text().strip()

    def request(self, tenant: str, method: str, path: str, body: bytes = b"", headers: dict[str, str] | None = None) -> "Response":
        headers = {"Authorization": f"Bearer {self.token(tenant)}", **(headers or {})}
        return self.send(method, f"tenants/{tenant}/{path}", body, headers)

    def call(self, tenant: str, method: str, path: str, body: bytes = b"", headers: dict[str, str] | None = None) -> Any:
        return succeeded(f"{method} {tenant}/{path}", self.request(tenant, method, path, body, headers))

    def put(self, tenant: str, key_and_query: str, value: bytes = b"value", headers: dict[str, str] | None = None) -> None:
        self.call(tenant, "PUT", f"keys/{key_and_query}", value, headers)

    def admin(self, method: str, path: str, body: object = None) -> Any:
        connection = http.client.HTTPSConnection("127.0.0.1", self.ports["admin-listen"], context=self.tls)
        content = b"" if body is None else json.dumps(body).encode()
        return succeeded(f"{method} {path}", exchange(connection, method, f"/admin/{path}", content, JSON))

    def set_limits(self, tenant: str, **limits: object) -> None:
        report = self.admin("GET", f"tenants/{tenant}")
        config = report["config"] | {name: report[name] for name in ("access", "weight") if name in report}
        self.admin("PUT", f"tenants/{tenant}", {**config, "limits": {**config["limits"], **limits}})

    def set_settings(self, **settings: object) -> None:
        self.admin("PUT", "settings", {**self.admin("GET", "settings")["settings"], **settings})

    def delete_tenant(self, tenant: str, mode: str) -> None:
        self.admin("DELETE", f"tenants/{tenant}?uid=standalone&mode={mode}")

    def has_highest_level(self) -> bool:
        stats = self.admin("GET", "stats")
        return "level" not in stats or bool(stats["level"] == stats["supportedLevels"]["highest"])

    def usage(self, tenant: str) -> Any:
        return self.admin("GET", f"tenants/{tenant}")["usage"]

    def records(self, tenant: str) -> list[Any]:
        page = self.call(tenant, "GET", "keys?limit=1000")
        assert page.get("cursor") is None
        found = []
        for envelope in page["items"]:
            del envelope["ttl_seconds"]
            _, content_type, body = self.request(tenant, "GET", f"keys/{quote(envelope['key'])}")
            found.append({"envelope": envelope, "contentType": content_type, "sha256": hashlib.sha256(body).hexdigest()})
        return found


Response = tuple[int, str | None, bytes]
"""Status, Content-Type and body."""


def exchange(
    connection: http.client.HTTPConnection, method: str, path: str, body: bytes = b"", headers: dict[str, str] | None = None
) -> Response:
    try:
        connection.request(method, path, body, headers or {})
        response = connection.getresponse()
        return response.status, response.getheader("Content-Type"), response.read()
    finally:
        connection.close()


def succeeded(what: str, response: Response) -> Any:
    status, _, body = response
    if status >= 300:
        sys.exit(f"error: {what}: {status} {body.decode()}")
    return json.loads(body) if body else None
