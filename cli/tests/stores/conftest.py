"""Starts the servers of other stores on loopback. dev/redis and dev/store download them."""

import contextlib
import subprocess

import pytest
from harness.programs import ROOT, wait_for


@pytest.fixture(scope="session")
def program():
    def find(name):
        command = [ROOT / "dev/redis"] if name == "redis-server" else [ROOT / "dev/store", name]
        return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()

    return find


@pytest.fixture
def serve(tmp_path, program):
    """Starts a server in `tmp_path`, waits until it logs `ready`, and kills it after the test."""
    with contextlib.ExitStack() as stack:

        def start(name, *arguments, ready):
            log = tmp_path / f"{name}.log"
            output = stack.enter_context(log.open("w"))
            command = [program(name), *map(str, arguments)]
            process = stack.enter_context(subprocess.Popen(command, cwd=tmp_path, stdout=output, stderr=subprocess.STDOUT))
            stack.callback(process.kill)
            wait_for(f"{name}; see {log}", lambda: ready in log.read_text() or process.poll() is not None)
            assert process.poll() is None, log.read_text()

        yield start
