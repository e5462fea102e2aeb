"""Runs a real Redis, by default 7.0. A test that uses it needs the marker `interop` or `apps`."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

from harness.ports import free_ports
from harness.programs import background, tool, wait_for
from harness.redis_group import Tenant


@contextlib.contextmanager
def redis_server(directory: Path, *flags: str, port: int | None = None, program: str = "redis-7.0") -> Iterator[Tenant]:
    """Yields the server as a tenant. The user `default` may log in with any password."""
    port, log = port or free_ports(1)[0], directory / "redis.log"
    # A high `hz` ends blocking pops on time.
    own = ["--dir", directory, "--log-dir", "stdout"] if program == "kvrocks" else ["--save", "", "--hz", "500"]
    command = [tool(program), "--bind", "127.0.0.1", "--port", str(port), *own, *flags]
    with log.open("w") as file, background(command, cwd=directory, stdout=file):
        wait_for("Redis", lambda: "Ready to accept connections" in log.read_text())
        yield Tenant("kvrocks" if program == "kvrocks" else "default", "any", ("127.0.0.1", port))
