"""A FastAPI service with open watches exits after SIGTERM. `dev/pytest clients/tests/test_fastapi.py -s` prints how long that takes."""

import os
import subprocess
import time

import httpx
import pytest
from harness.ports import free_ports
from harness.programs import TIMEOUT, background, tool, wait_for

pytestmark = pytest.mark.interop


def test_service_with_open_watches_exits_after_sigterm_and_releases_its_lock(member, other):
    (port,) = free_ports(1)
    command = [tool("uvicorn"), "fastapi_service:app", "--host=127.0.0.1", f"--port={port}", "--no-access-log"]
    environment = os.environ | {"KVFLEET_ENDPOINT": member.endpoint("acme"), "KVFLEET_TOKEN": member.tokens["acme"]}

    def settings():
        return httpx.get(f"http://127.0.0.1:{port}/settings", timeout=TIMEOUT).json()

    with background(command, env=environment, stderr=subprocess.PIPE, text=True) as service:
        wait_for("the watches and the lock", lambda: len(settings()) == 21, retry_on=httpx.TransportError)
        other.put("setting/7", "on")
        wait_for("the change", lambda: settings()["setting/7"] == "on")

        start = time.monotonic()
        service.terminate()
        log = service.communicate(timeout=TIMEOUT)[1]
        print(f"the service exited {time.monotonic() - start:.3f} s after SIGTERM")

    assert "Application shutdown complete" in log and "Traceback" not in log and "Warning" not in log, log
    assert other.get("leader") is None
