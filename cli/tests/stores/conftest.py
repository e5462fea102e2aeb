"""Starts the servers of other stores on loopback."""

import contextlib
import subprocess

import pytest
from harness.programs import background, tool, wait_for


@pytest.fixture
def serve(tmp_path):
    """Starts a server in `tmp_path`, waits until it logs `ready`, and kills it after the test."""
    with contextlib.ExitStack() as stack:

        def start(name, *arguments, ready):
            log = tmp_path / f"{name}.log"
            output = stack.enter_context(log.open("w"))
            command = [tool(name), *map(str, arguments)]
            process = stack.enter_context(background(command, cwd=tmp_path, stdout=output, stderr=subprocess.STDOUT))
            wait_for(f"{name}; see {log}", lambda: ready in log.read_text() or process.poll() is not None)
            assert process.poll() is None, log.read_text()

        yield start
