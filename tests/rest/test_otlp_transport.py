"""The connection to an OpenTelemetry collector: retries, TLS and headers."""

import contextlib
import http.server
import json
import queue
import ssl
import subprocess
import threading
import time

import httpx
import pytest

import member as members

TRACEPARENT = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"


@contextlib.contextmanager
def collector(statuses=(), certificates=None):
    """Yields the URL and a queue of requests for each signal. Responds to spans with `statuses` in turn, then with 200."""
    received = {"traces": queue.Queue(), "metrics": queue.Queue()}
    statuses = iter(statuses)

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            signal = self.path.removeprefix("/otlp/v1/")
            received[signal].put((self.headers, json.loads(self.rfile.read(int(self.headers["Content-Length"])))))
            self.send_response(next(statuses, 200) if signal == "traces" else 200)
            self.send_header("Content-Length", "0")
            self.end_headers()

        def log_message(self, *_):
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        if certificates:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificates / "tls.crt", certificates / "tls.key")
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"{'https' if certificates else 'http'}://127.0.0.1:{server.server_port}/otlp", received
        server.shutdown()


def traced_request(member):
    """Returns the id of the request's span."""
    headers = {"Authorization": f"Bearer {member.tokens['demo']}", "traceparent": TRACEPARENT}
    return httpx.get(f"{member.endpoint('demo')}/keys/none", headers=headers).headers["traceparent"].split("-")[2]


def next_span(received):
    """Returns the headers of the next request with spans, and the id of its last span."""
    headers, message = received["traces"].get(timeout=members.PATIENCE)
    return headers, message["resourceSpans"][0]["scopeSpans"][0]["spans"][-1]["spanId"]


def await_log(directory, text):
    deadline = time.monotonic() + members.PATIENCE
    while text not in (directory / "log").read_text():
        assert time.monotonic() < deadline, f"the log lacks {text}"
        time.sleep(0.02)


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
