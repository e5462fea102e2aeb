"""Requests that are meant to harm a member: each gets a 4xx or a closed connection, changes nothing, and costs memory that is bounded.

In: a member of its own, over plain sockets, because no HTTP library sends such bytes; its resident memory, from its metrics. Absent: strangers at
the other ports, and what a full port does (`tests/faults/tests/faults/connection_flood.rs`).
"""

from __future__ import annotations

import concurrent.futures
import gzip
import json
import os
import re
import resource
import select
import socket
import time
import urllib.request
from typing import NamedTuple

import httpx
import pytest

from harness import member as members
from harness.ports import free_ports

MIB = 1 << 20
#: Connections that say nothing: more than the data port has room for.
IDLE = 10_000
#: What they may cost: the port has 8,192 places. They took 132 MiB, 16 KiB each.
IDLE_MEMORY = 192 * MIB
#: The default `maxValueSize` of a member with the Redis port, which `--dev` opens.
MAX_VALUE = 8 * MIB
#: What hostile bodies may cost if no freed memory is reused. Each is buffered up to its limit: one value for PUT and PATCH, 9 MiB for a batch,
#: and six values for a line of an import. The last 26 MiB are for decoders, connections and code that is loaded on first use.
BODY_MEMORY = 2 * (2 * MAX_VALUE + 9 * MIB + 6 * MAX_VALUE) + 26 * MIB


class Target(NamedTuple):
    """A member that is attacked."""

    address: tuple[str, int]
    token: str
    metrics: str

    def connect(self) -> socket.socket:
        return socket.create_connection(self.address, timeout=members.PATIENCE)

    def resident(self) -> int:
        """Bytes of memory."""
        # Not httpx: each call of it would load certificates, and the test would measure itself.
        with urllib.request.urlopen(self.metrics) as answer:
            found = re.search(rb"^process_resident_memory_bytes (\d+)", answer.read(), re.MULTILINE)
        return int(found.group(1))

    def head(self, method: str, path: str, *headers: str) -> bytes:
        """The head of a request about the tenant, or of an absolute path."""
        path = path if path.startswith("/") else f"/api/v1/tenants/@me/{path}"
        lines = [f"{method} {path} HTTP/1.1", "host: m", f"authorization: Bearer {self.token}", "connection: close", *headers]
        return "\r\n".join([*lines, "", ""]).encode("latin-1")

    def ask(self, request: bytes) -> tuple[int, str]:
        """The status and the rest of the answer; 0 when the connection was closed without one."""
        answer = b""
        with self.connect() as connection:
            try:
                connection.sendall(request)
            except ConnectionError:
                pass  # The member has answered before it had read all.
            try:
                while part := connection.recv(65_536):
                    answer += part
            except ConnectionError:
                pass
        status, _, rest = answer.decode(errors="replace").removeprefix("HTTP/1.1 ").partition(" ")
        return int(status or 0), rest


@pytest.fixture(scope="module")
def target(tmp_path_factory):
    directory = tmp_path_factory.mktemp("hostile")
    (metrics,) = free_ports(1)
    with members.alone(directory, "--dev", "--memory-limit=512Mi", f"--metrics-listen=127.0.0.1:{metrics}") as member:
        url = httpx.URL(member.url)
        yield Target((url.host, url.port), member.tokens["demo"], f"http://127.0.0.1:{metrics}/metrics")


DOTS = "../" * 2_731  # 8 KiB
DEEP = "[" * 10_000 + "]" * 10_000
JSON = "content-type: application/json"

#: A method, a path, headers and a body; and the code of the answer: none where these bytes are no HTTP, and a plain 400 or a closed connection is
#: all that they get.
REQUESTS = {
    "dots as a key": ("GET", f"keys/{DOTS}", [], "", "key-not-found"),
    "dots as a path": ("GET", f"/{DOTS}etc/passwd", [], "", "route-not-found"),
    "dots out of the pages": ("GET", "/api/v1/docs/swagger/../../../../etc/passwd", [], "", "route-not-found"),
    "coded dots": ("GET", "/api/v1/docs/swagger/%2e%2e%2f%2e%2e%2fetc%2fpasswd", [], "", "route-not-found"),
    "dots as an error": ("GET", "/api/v1/docs/errors/../../../etc/passwd", [], "", "route-not-found"),
    "no UTF-8 in a key": ("GET", "keys/%c3%28", [], "", "invalid-key"),
    "no UTF-8 in a parameter": ("GET", "keys?prefix=%ff", [], "", "invalid-parameter"),
    "no UTF-8 in text": ("PUT", "keys/a", ["content-type: text/plain"], "\xff\xfe", "invalid-body"),
    "no UTF-8 in JSON": ("POST", "keys", [JSON], '{"key":"\xff","value":1}', "invalid-body"),
    "no UTF-8 in metadata": ("PUT", "keys/a", ["kv-meta-a: \xff"], "x", "invalid-parameter"),
    "NUL in a key": ("PUT", "keys/a%00b", [], "x", "invalid-key"),
    "NUL in a key in JSON": ("POST", "keys", [JSON], '{"key":"a\\u0000","value":1}', "invalid-key"),
    "NUL in a path": ("GET", "keys/a\0b", [], "", None),
    "NUL in a header": ("GET", "keys/a", ["kv-timeout: 1\0s"], "", None),
    "a value 10,000 deep": ("PUT", "keys/a", [JSON], DEEP, "invalid-body"),
    "an operation 10,000 deep": ("POST", "batch", [JSON], f'{{"ops":[{{"op":"put","key":"a","value":{DEEP}}}]}}', "invalid-body"),
    "a body 10,000 deep": ("POST", "batch", [JSON], f'{{"ops":{DEEP}}}', "invalid-body"),
    "a member twice": ("POST", "keys", [JSON], '{"key":"a","value":1,"value":2}', "invalid-body"),
    "a name of metadata twice": ("POST", "keys", [JSON], '{"key":"a","value":1,"meta":{"b":"1","b":"2"}}', "invalid-body"),
    "a parameter twice": ("GET", "keys?limit=1&limit=2", [], "", "invalid-parameter"),
    "a condition twice": ("PUT", "keys/a", ["kv-if-revision: 1", "kv-if-revision: 2"], "x", "invalid-parameter"),
    "two lengths": ("PUT", "keys/a", ["content-length: 2"], "x", None),
    "a huge chunk": ("PUT", "keys/b", ["transfer-encoding: chunked", "-"], f"{'f' * 17}\r\nx", None),
    "a huge length": ("PUT", "keys/a", [f"content-length: {'9' * 30}", "-"], "x", None),
    "a length beyond all limits": ("PUT", "keys/a", [f"content-length: {2**63 - 1}", "-"], "x", "value-too-large"),
    "a huge limit": ("GET", f"keys?limit={'9' * 30}", [], "", "invalid-parameter"),
    "a huge revision": ("GET", f"keys/a?min_revision={2**64}", [], "", "invalid-parameter"),
    "a huge condition": ("PUT", "keys/a", [f"kv-if-revision: {2**64}"], "x", "invalid-parameter"),
    "a huge time to live": ("PUT", f"keys/a?ttl={'9' * 30}", [], "x", "invalid-ttl"),
    "a huge moment": ("PUT", f"keys/a?expires_at={2**64 - 1}", [], "x", "invalid-ttl"),
    "a huge patience": ("GET", "keys/a", [f"kv-timeout: {2**64 - 1}ms"], "", "invalid-parameter"),
    "a huge staleness": ("GET", f"keys/a?consistency=bounded&max_staleness={2**64 - 1}h", [], "", "invalid-parameter"),
    "a huge sum": ("POST", "counters/a", [JSON], f'{{"add":{"9" * 30}}}', "invalid-body"),
    "a number without end": ("POST", "counters/a", [JSON], '{"add":1e999999999}', "invalid-body"),
    "a huge count": ("POST", "lists/a", [JSON], '{"op":"pop","count":99999999999}', "invalid-body"),
    "an overlong cursor": ("GET", f"keys?cursor={'A' * 30_000}", [], "", "invalid-cursor"),
    "an overlong path": ("GET", f"keys/{'a' * 40_000}", [], "", "request-too-large"),
    "an overlong header": ("GET", "keys/a", [f"kv-meta-a: {'a' * 40_000}"], "", "request-too-large"),
    "a head without end": ("GET", "keys/a", [f"kv-meta-a: {'a' * 400_000}"], "", "request-too-large"),
    "a thousand headers": ("GET", "keys/a", [f"kv-meta-{number}: a" for number in range(1_000)], "", "request-too-large"),
}


@pytest.mark.parametrize("name", REQUESTS)
def test_a_hostile_request_is_refused(target, name):
    method, path, headers, body, code = REQUESTS[name]
    sent = body.encode("latin-1")
    if headers[-1:] == ["-"]:
        headers = headers[:-1]
    elif sent:
        headers = [*headers, f"content-length: {len(sent)}"]
    before = _used(target)
    status, rest = target.ask(target.head(method, path, *headers) + sent)
    if code is None:
        assert status == 0 or 400 <= status < 500, (status, rest[:500])
    else:
        problem = json.loads(rest.partition("\r\n\r\n")[2])
        assert (400 <= status < 500, problem["code"]) == (True, code), problem
    assert _used(target) == before


def _used(target):
    status, rest = target.ask(target.head("GET", "usage"))
    assert status == 200, rest
    return json.loads(rest.partition("\r\n\r\n")[2])


def test_a_cursor_opens_no_other_tenant(member):
    with member.client("acme") as client:
        members.clear(client)
        for key in ("a", "b"):
            client.put(key, "one")
        cursor = client.scan(limit=1).cursor
        assert client.scan(cursor=cursor).items[0].key == "b"
    other = {"authorization": f"Bearer {member.tokens['small']}"}
    refused = httpx.get(f"{member.endpoint('small')}/keys", params={"cursor": cursor}, headers=other)
    assert (refused.status_code, refused.json()["code"]) == (400, "invalid-cursor")


def test_ten_thousand_idle_connections_cost_bounded_memory(target):
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = IDLE + 500
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(wanted, hard), max(wanted, hard)))
    before = target.resident()
    connections = []
    try:
        # As a member sees them that is attacked from many machines: no address holds more than a quarter of its port.
        for number in range(IDLE):
            connection = socket.socket()
            connections.append(connection)
            connection.bind((f"127.0.0.{2 + number % 8}", 0))
            connection.connect(target.address)
        _used(target)
        taken = target.resident() - before
        print(f"{IDLE} idle connections: {taken / MIB:.0f} MiB")
        assert taken < IDLE_MEMORY
    finally:
        for connection in connections:
            connection.close()
    _used(target)


def test_bodies_that_stand_for_gigabytes_cost_bounded_memory(target):
    """Eight at a time, each of 1 MiB that stands for 1 GiB."""
    piece = gzip.compress(b"\0" * (64 * MIB), 9)
    bomb = piece * 16
    requests = [
        target.head(method, path, *kind, "content-encoding: gzip", f"content-length: {len(bomb)}") + bomb
        for method, path, kind in [
            ("PUT", "keys/bomb", []),
            ("POST", "batch", [JSON]),
            ("POST", "import", ["content-type: application/x-ndjson"]),
            ("PATCH", "keys/bomb", ["content-type: text/plain"]),
        ]
    ]
    assert _used(target)["limits"]["maxValueSize"] == MAX_VALUE, "BODY_MEMORY depends on this limit"
    before = target.resident()
    most = before
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        answers = [pool.submit(target.ask, request) for request in requests * 2]
        while concurrent.futures.wait(answers, timeout=0.1).not_done:
            most = max(most, target.resident())
    print(f"8 bodies of 1 GiB: {(most - before) / MIB:.0f} MiB")
    assert {answer.result()[0] for answer in answers} <= {0, 413, 503}
    assert most - before < BODY_MEMORY
    _used(target)


def test_a_body_that_does_not_come_is_given_up(target):
    """A hundred at once, and others are served meanwhile."""
    slow = [target.connect() for _ in range(100)]
    try:
        for connection in slow:
            connection.sendall(target.head("PUT", "keys/slow", "content-length: 1000") + b"x")
        begun = time.monotonic()
        _used(target)
        assert os.environ.get("KVFLEET_ENFORCE_LIMITS", "0") in ("", "0") or time.monotonic() - begun < 5
        assert not select.select(slow, [], [], 0)[0], "the other request was served only after the slow ones timed out"
        answers = [connection.recv(65_536) for connection in slow]
    finally:
        for connection in slow:
            connection.close()
    assert {answer[:12] for answer in answers} <= {b"HTTP/1.1 408", b""}, answers
