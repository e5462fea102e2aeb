"""Finds the programs under test, and waits for conditions."""

import contextlib
import os
import socket
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
CACHE = Path(os.environ.get("KIND_CACHE") or Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "kvfleet-kind")
#: The limit of any wait. It allows for an overloaded machine.
TIMEOUT = 90.0


def built(name):
    """Returns the debug build of a binary, or the file in its variable, such as KVNODE_BIN."""
    variable = f"{name.upper().replace('-', '_')}_BIN"
    path = Path(os.environ.get(variable) or Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")) / "debug" / name)
    if not path.exists():
        raise FileNotFoundError(f"{path} is missing: run dev/cargo build --bin {name}, or set {variable}")
    return path


def free_ports(count):
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(socket.socket()) for _ in range(count)]
        for one in sockets:
            one.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            one.bind(("127.0.0.1", 0))
            # This leaves the port in TIME_WAIT. For a minute the kernel gives it to no other test, but a server can bind it.
            one.listen()
            with socket.create_connection(one.getsockname()):
                one.accept()[0].close()
        return [one.getsockname()[1] for one in sockets]


def wait_for(description, condition, timeout=TIMEOUT):
    """Returns the first true result of `condition`."""
    deadline = time.monotonic() + timeout
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting for {description}")
        time.sleep(0.05)
    return result
