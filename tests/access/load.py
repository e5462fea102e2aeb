"""Requests of both clients, made from a mounted Secret. They do not retry, and open a new connection for each request."""

import contextlib
import subprocess

from harness.programs import TIMEOUT, built
from kvfleet import Client


@contextlib.contextmanager
def both_clients(secret):
    """Yields a function with which each client writes a new value and reads it back. It returns the number of its calls."""
    command, calls = [built("secret-client"), secret], 0
    with (
        Client.from_secret(secret).repeating(0) as python,
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as rust,
    ):
        endpoints = python._connection.runtime.endpoints

        def exchange():
            nonlocal calls
            calls += 1
            print(calls, file=rust.stdin, flush=True)
            # A new route reuses no connection.
            endpoints.leave(endpoints.route())
            python.put("python", str(calls))
            endpoints.leave(endpoints.route())
            assert (python.get("python").value, rust.stdout.readline()) == (b"%d" % calls, f"{calls}\n")
            return calls

        yield exchange
        rust.communicate(timeout=TIMEOUT)
