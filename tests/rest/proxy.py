"""A real nginx on loopback in front of a member, configured by clients/conformance/nginx.conf."""

import contextlib
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import httpx

from member import PATIENCE, ROOT, Member, free_ports


@dataclass(frozen=True)
class Proxied:
    """One member, by three addresses."""

    direct: Member
    #: nginx with its defaults and `gzip on`.
    default: Member
    #: nginx that compresses every response and normalizes paths.
    rewriting: Member


@contextlib.contextmanager
def nginx(member: Member) -> Iterator[Proxied]:
    program = subprocess.run([ROOT / "dev/nginx"], check=True, stdout=subprocess.PIPE, text=True).stdout.strip()
    default, rewriting = free_ports(2)
    upstream = httpx.URL(member.url)
    config = (ROOT / "clients/conformance/nginx.conf").read_text().replace("127.0.0.1:MEMBER_PORT", f"{upstream.host}:{upstream.port}")
    with tempfile.TemporaryDirectory(prefix="kvfleet-nginx-") as directory:
        file = Path(directory, "nginx.conf")
        file.write_text(config.replace("DEFAULT_PORT", str(default)).replace("REWRITING_PORT", str(rewriting)))
        with subprocess.Popen([program, "-p", directory, "-c", file]) as process:
            try:
                _await_port(process, rewriting)
                yield Proxied(member, *(Member(f"http://127.0.0.1:{port}", member.tokens) for port in (default, rewriting)))
            finally:
                process.kill()


def _await_port(process: subprocess.Popen, port: int) -> None:
    deadline = time.monotonic() + PATIENCE
    while process.poll() is None and time.monotonic() < deadline:
        with contextlib.suppress(ConnectionRefusedError), socket.create_connection(("127.0.0.1", port)):
            return
        time.sleep(0.02)
    raise TimeoutError("nginx does not listen: see its output")
