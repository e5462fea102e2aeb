"""The connection to an OpenTelemetry collector: retries, TLS and headers."""

import contextlib
import json
import queue
import subprocess

import httpx
import pytest
from harness import member as members
from harness.programs import TIMEOUT, wait_for
from harness.servers import Handler, Server, server_tls

TRACEPARENT = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"


@contextlib.contextmanager
def collector(statuses=(), certificates=None):
    """Yields the URL and a queue of requests for each signal. Responds to spans with `statuses` in turn, then with 200."""
    received = {"traces": queue.Queue(), "metrics": queue.Queue()}
    statuses = iter(statuses)

    class Collector(Handler):
        def respond(self):
            signal = self.path.removeprefix("/otlp/v1/")
            received[signal].put((self.headers, json.loads(self.body)))
            return next(statuses, 200) if signal == "traces" else 200, b""

    with Server(Collector, certificates and server_tls(certificates, "tls")) as server:
        yield f"{server.url}/otlp", received


def traced_request(member):
    """Returns the id of the request's span."""
    headers = {"Authorization": f"Bearer {member.tokens['demo']}", "traceparent": TRACEPARENT}
    return httpx.get(f"{member.endpoint('demo')}/keys/none", headers=headers).headers["traceparent"].split("-")[2]


def next_span(received):
    """Returns the headers of the next request with spans, and the id of its last span."""
    headers, message = received["traces"].get(timeout=TIMEOUT)
    return headers, message["resourceSpans"][0]["scopeSpans"][0]["spans"][-1]["spanId"]


def await_log(directory, text):
    wait_for(f"{text} in the log", lambda: text in (directory / "log").read_text())


@pytest.mark.parametrize("statuses", [(429, 502), (503, 504)])
def test_a_retryable_status_is_retried_and_another_is_not(tmp_path, statuses):
    with collector([*statuses, 400]) as (url, received), members.alone(tmp_path, "--dev", f"--otlp-endpoint={url}") as member:
        first = traced_request(member)
        assert [next_span(received)[1] for _ in range(3)] == [first] * 3
        second = traced_request(member)
        assert next_span(received)[1] == second
        await_log(tmp_path, "spans were dropped")


def test_tls_is_verified_and_rotated_files_need_no_restart(tmp_path):
    for name in ("right", "wrong"):
        made = [*members.program(tmp_path), "certs", "--out", tmp_path / name, "--host", "127.0.0.1"]
        subprocess.run(made, check=True, stdout=subprocess.DEVNULL)
    ca, headers = tmp_path / "wrong/ca.crt", tmp_path / "headers"
    with collector(certificates=tmp_path / "right") as (url, received):
        flags = (f"--otlp-endpoint={url}", f"--otlp-ca-file={ca}", f"--otlp-headers-file={headers}")
        with members.alone(tmp_path, "--dev", *flags) as member:
            await_log(tmp_path, "otlpHeadersFile")
            headers.write_text("Authorization: Bearer first-secret\n")
            traced_request(member)
            await_log(tmp_path, "invalid peer certificate")
            assert received["traces"].empty()

            (tmp_path / "right/ca.crt").replace(ca)
            traced_request(member)
            assert next_span(received)[0]["Authorization"] == "Bearer first-secret"
            headers.write_text("Authorization: Bearer second-secret\n")
            wanted = traced_request(member)
            while (sent := next_span(received))[1] != wanted:
                pass
            assert sent[0]["Authorization"] == "Bearer second-secret"
    assert "-secret" not in (tmp_path / "log").read_text()
