"""A member to test against: a process of this machine, or a container of an image.

In: `KVNODE_IMAGE` (an image; `ENGINE` runs it: docker or podman), else `KVNODE_BIN` (a program), else the one that cargo has built. With
`KVFLEET_URL` and `KVFLEET_TOKENS` (a directory with `<tenant>.token`) nothing is started: the member there must have
`clients/conformance/tenants.yaml`. Out: a `Member` with an address and tokens.
"""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from kvfleet import Client, Refused

ROOT = Path(__file__).resolve().parents[2]
TENANTS = ROOT / "clients/conformance/tenants.yaml"
#: The settings of a member's ports; the first is the data port's.
PORTS = ("listen", "health-listen", "metrics-listen", "admin-listen")
#: How long a member may take to serve, on a busy machine.
PATIENCE = 60.0


@dataclass(frozen=True)
class Member:
    """Where a member serves, and the tokens of its tenants. A grant's token is under `<tenant>.<grant>`."""

    url: str
    tokens: dict[str, str]
    #: The member's ``--tls-dir``, if it was started by `with_tenants`.
    certs: Path | None = None

    def endpoint(self, tenant: str) -> str:
        return f"{self.url}/api/v1/tenants/{tenant}"

    def admin(self, tenant: str) -> Client:
        """Returns a client with the token of the tenant's grant `admin`."""
        return Client(self.endpoint(tenant), self.tokens[f"{tenant}.admin"]).repeating(PATIENCE)

    def client(self, tenant: str) -> Client:
        """A client for one of its tenants."""
        return Client(self.endpoint(tenant), self.tokens[tenant]).repeating(PATIENCE)


def clear(client: Client) -> None:
    """Deletes all records of a tenant that has any."""
    try:
        for page in client.pages(keys_only=True):
            for record in page.items:
                client.delete(record.key)
    except Refused as error:
        if error.code != "tenant-suspended":
            raise


def engine() -> str:
    """What runs images."""
    return os.environ.get("ENGINE") or ("podman" if shutil.which("podman") else "docker")


def program(directory: Path) -> list[str]:
    """How kvnode is started, with `directory` at its own path inside a container too."""
    if image := os.environ.get("KVNODE_IMAGE"):
        owner = f"{os.getuid()}:{os.getgid()}"
        return [engine(), "run", "--rm", "--network=host", f"--user={owner}", f"--volume={directory}:{directory}", image]
    built = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")) / "debug/kvnode"
    found = Path(os.environ.get("KVNODE_BIN", built))
    if not found.exists():
        raise FileNotFoundError(f"{found} is not there: cargo build -p kvfleet-node --bin kvnode, or set KVNODE_BIN or KVNODE_IMAGE")
    return [str(found)]


@contextlib.contextmanager
def with_tenants() -> Iterator[Member]:
    """A member with the tenants of the conformance suite."""
    if url := os.environ.get("KVFLEET_URL"):
        yield Member(url.rstrip("/"), _tokens(Path(os.environ["KVFLEET_TOKENS"])))
        return
    with tempfile.TemporaryDirectory(prefix="kvfleet-clients-") as name:
        directory = Path(name)
        kvnode = program(directory)
        made = subprocess.run([*kvnode, "certs", "--out", f"{name}/certs"], check=True, stdout=subprocess.PIPE, text=True)
        shutil.copy(TENANTS, directory / "tenants.yaml")
        peer, *ports = free_ports(1 + len(PORTS))
        arguments = {
            "cluster-id": made.stdout.strip(),
            "name": "a",
            "data-dir": f"{name}/data",
            "peer-listen": f"127.0.0.1:{peer}",
            "members": f"a=127.0.0.1:{peer}",
            "bootstrap": "true",
            "tls-dir": f"{name}/certs",
            "token-keys": f"{name}/certs/jwks.json",
            "signing-key": f"{name}/certs/jwt.pem",
            "tenants": f"{name}/tenants.yaml",
            "credentials-dir": f"{name}/tokens",
            "drain-delay": "0s",
            "log-format": "text",
            "disk-reserve": "16Mi",
            **{port: f"127.0.0.1:{number}" for port, number in zip(PORTS, ports, strict=True)},
        }
        log = directory / "log"
        with _running([*kvnode, *(f"--{option}={value}" for option, value in arguments.items())], log) as process:
            wanted = [*re.findall(r"^- name: (\w+)", TENANTS.read_text(), re.MULTILINE), "team.admin"]
            tokens = _until(process, log, lambda: _complete(_tokens(directory / "tokens"), wanted))
            yield _risen(Member(f"http://127.0.0.1:{ports[0]}", tokens, directory / "certs"), "acme")


@contextlib.contextmanager
def alone(
    directory: Path, *arguments: str, start: Callable[[list[str]], list[str]] | None = None, at: str | None = None
) -> Iterator[Member]:
    """A member alone, with its tenant `demo`. `directory` is where it may keep its data. Ports that it is not given are free ones.

    `start` makes the command of its flags, unless the program itself is to be started. `at` is the address of its data port, unless that is
    the one that it prints.
    """
    if "KVFLEET_URL" in os.environ:
        pytest.skip("it needs a member of its own")
    names = [name for name in PORTS if not any(argument.startswith(f"--{name}=") for argument in arguments)]
    ports = [f"--{name}=127.0.0.1:{port}" for name, port in zip(names, free_ports(len(names)), strict=True)]
    log = directory / "log"
    flags = [*arguments, *ports]
    with _running(start(flags) if start else [*program(directory), *flags], log) as process:
        # What it prints for people has all that there is to know.
        line = r"^curl .*Bearer ([^']+)'.* '(http://[^/]+)/"
        token, url = _until(process, log, lambda: re.search(line, log.read_text(), re.MULTILINE)).groups()
        admin = re.search(r"^Admin token.*: (\S+)$", log.read_text(), re.MULTILINE)
        yield _risen(Member(at or url, {"demo": token, **({"demo.admin": admin[1]} if admin else {})}), "demo")


def _risen(member: Member, tenant: str) -> Member:
    """The member, once its group has agreed on its feature level: for a moment after its start it refuses what is new."""
    with member.client(tenant) as client:
        client.add("ready", 1)
        client.delete("ready")
    return member


def _tokens(directory: Path) -> dict[str, str]:
    return {file.stem: file.read_text().strip() for file in directory.glob("*.token")}


def _complete(tokens: dict[str, str], wanted: list[str]) -> dict[str, str] | None:
    return tokens if all(tokens.get(tenant) for tenant in wanted) else None


def free_ports(count: int) -> list[int]:
    """Ports that were free a moment ago, all different."""
    with contextlib.ExitStack() as open_ones:
        sockets = [open_ones.enter_context(socket.socket()) for _ in range(count)]
        for one in sockets:
            one.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            one.bind(("127.0.0.1", 0))
            # This leaves the port in TIME_WAIT. For a minute the kernel gives it to no other test, but a server can bind it.
            one.listen()
            with socket.create_connection(one.getsockname()):
                one.accept()[0].close()
        return [one.getsockname()[1] for one in sockets]


@contextlib.contextmanager
def _running(command: list[str], log: Path) -> Iterator[subprocess.Popen]:
    with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=subprocess.STDOUT) as process:
        try:
            yield process
        except BaseException:
            print(f"--- the end of the member's log\n{log.read_text()[-4000:]}")
            raise
        finally:
            ended = process.poll()
            process.terminate()
            process.wait(PATIENCE)
        assert ended is None, f"kvnode has ended by itself with {ended}: {log.read_text()[-4000:]}"


def _until(process: subprocess.Popen, log: Path, found):
    """What `found` finds, once it does."""
    end = time.monotonic() + PATIENCE
    while time.monotonic() < end and process.poll() is None:
        if answer := found():
            return answer
        time.sleep(0.02)
    raise TimeoutError(f"kvnode does not serve: {log.read_text()[-4000:]}")
