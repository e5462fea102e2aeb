"""Finds and runs programs, and waits for conditions."""

import contextlib
import os
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

ROOT = Path(__file__).resolve().parents[4]
CACHE = Path(os.environ.get("KIND_CACHE") or Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "kvfleet-kind")
#: The limit of any wait. It allows for an overloaded machine.
TIMEOUT = 90.0
#: The commit of each version, oldest first.
RELEASES = dict(line.split() for line in (ROOT / "tests/compat/releases").read_text().splitlines() if line and not line.startswith("#"))


def built(name):
    """Returns the debug build of a binary, or the file in its variable, such as KVNODE_BIN."""
    variable = f"{name.upper().replace('-', '_')}_BIN"
    path = Path(os.environ.get(variable) or Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")) / "debug" / name)
    if not path.exists():
        raise FileNotFoundError(f"{path} is missing: run dev/cargo build --bin {name}, or set {variable}")
    return path.absolute()


def tool(name):
    """Returns the path of another project's program, which is installed on first use."""
    return output(ROOT / "dev/tool", name)


def output(*command):
    return subprocess.check_output(command, cwd=ROOT, text=True).strip()


@contextlib.contextmanager
def background(command, **options):
    """Starts a process, and kills it at the end of the block."""
    with subprocess.Popen(command, **options) as process:
        try:
            yield process
        finally:
            process.kill()


@contextlib.contextmanager
def repeatedly(action, interval=0):
    """Calls `action` in a thread until the end of the block, and then raises its error, if any."""
    stop = threading.Event()

    def repeat():
        while not stop.wait(interval):
            action()

    with ThreadPoolExecutor(1) as pool:
        task = pool.submit(repeat)
        try:
            yield
        finally:
            stop.set()
            task.result()


def wait_for(description, condition, timeout=TIMEOUT, retry_on=()):
    """Returns the first true result of `condition`. An exception in `retry_on` counts as false."""
    deadline, cause = time.monotonic() + timeout, None
    while True:
        try:
            if result := condition():
                return result
        except retry_on as error:
            cause = error
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting for {description}") from cause
        time.sleep(0.05)
