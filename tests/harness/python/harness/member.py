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
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import httpx
import pytest
import yaml

from harness.group import Group, Kvnode, as_flags
from harness.programs import ROOT, built, wait_for
from kvfleet import Client, Error, Refused

TENANTS = ROOT / "clients/conformance/tenants.yaml"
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

    def http(self, tenant: str) -> httpx.Client:
        """Returns a plain HTTP client with the tenant's endpoint and token."""
        return httpx.Client(base_url=self.endpoint(tenant), headers={"authorization": f"Bearer {self.tokens[tenant]}"}, timeout=PATIENCE)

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
    return [str(built("kvnode"))]


@contextlib.contextmanager
def with_tenants() -> Iterator[Member]:
    """A member with the tenants of the conformance suite."""
    if url := os.environ.get("KVFLEET_URL"):
        yield Member(url.rstrip("/"), _tokens(Path(os.environ["KVFLEET_TOKENS"])))
        return
    with tempfile.TemporaryDirectory(prefix="kvfleet-clients-") as name:
        directory = Path(name)
        tenants = yaml.safe_load(TENANTS.read_text())["tenants"]
        with Group(directory, tenants, grant=None, program=program(directory)).running() as group:
            yield _risen(Member(group.members[0].url, _tokens(directory / "tokens"), group.certs), "acme")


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
    log = directory / "log"
    log.unlink(missing_ok=True)
    node = Kvnode("dev", log)
    flags = as_flags(node.listen_settings(), arguments)
    with node.running(start(flags) if start else [*program(directory), *flags]):
        # What it prints for people has all that there is to know.
        line = r"^curl .*Bearer ([^']+)'.* '(http://[^/]+)/"
        token, url = node.wait_for("the banner", lambda: re.search(line, log.read_text(), re.MULTILINE)).groups()
        admin = re.search(r"^Admin token.*: (\S+)$", log.read_text(), re.MULTILINE)
        yield _risen(Member(at or url, {"demo": token, **({"demo.admin": admin[1]} if admin else {})}), "demo")


def _risen(member: Member, tenant: str) -> Member:
    """The member, once its group has agreed on its feature level: for a moment after its start it refuses what is new."""
    # Without retries, the client sends no sequence, which earlier releases reject.
    with member.client(tenant).repeating(0) as client:
        wait_for("the first write", lambda: client.add("ready", 1), PATIENCE, retry_on=Error)
        wait_for("the first deletion", lambda: [client.delete("ready")], PATIENCE, retry_on=Error)
    return member


def _tokens(directory: Path) -> dict[str, str]:
    return {file.stem: file.read_text().strip() for file in directory.glob("*.token")}
