"""What docs/api promises, over plain HTTP: status, headers and problem documents. (covers row 95)

In: a member (`member.py`). Out: nothing that a client library could hide. Absent: what takes minutes or a second member, which the node's own
tests and the proof show.
"""

from __future__ import annotations

import json
import re
from typing import Any, NamedTuple

import httpx
import pytest

from harness.member import ROOT, clear

JSON = {"content-type": "application/json"}
TEXT = {"content-type": "text/plain"}


@pytest.fixture(scope="module")
def http(member):
    """Sends a request about a tenant: `http("GET", "acme", "keys/a")`. The tenant's own token goes along unless the headers have another."""
    with httpx.Client(timeout=30) as client:

        def send(method, tenant, path, headers=None, body=None):
            headers = {"authorization": f"Bearer {member.tokens.get(tenant, member.tokens['acme'])}", **(headers or {})}
            headers = {name: text for name, text in headers.items() if text is not None}
            at = f"/api/v1/tenants/{tenant}/{path}" if tenant else path
            url = httpx.URL(member.url).copy_with(raw_path=at.encode())
            if body is not None and not isinstance(body, (str, bytes)):
                body = json.dumps(body)
            return client.request(method, url, headers=headers, content=body)

        yield send


@pytest.fixture(scope="module")
def seeded(member, http):
    """Records of every kind to be refused with."""
    for tenant in ("acme", "small"):
        with member.client(tenant) as client:
            clear(client)
    http("PUT", "acme", "keys/text", TEXT, "one").raise_for_status()
    http("PUT", "acme", "keys/json", JSON, "{}").raise_for_status()
    http("POST", "acme", "counters/counter", JSON, {"add": 5}).raise_for_status()
    for key in ("a", "b", "c"):
        http("PUT", "small", f"keys/{key}", TEXT, "one").raise_for_status()
    return http


class Refusal(NamedTuple):
    """A request, and the answer that it must have."""

    code: str
    status: int
    method: str
    tenant: str
    path: str
    headers: dict[str, str | None] | None = None
    body: Any = None
    #: More members of the problem document.
    says: dict[str, Any] | None = None


REFUSALS = [
    Refusal("invalid-key", 400, "PUT", "acme", "keys/", TEXT, "one"),
    Refusal("invalid-key", 400, "GET", "acme", "keys/%00"),
    Refusal("invalid-key", 400, "GET", "acme", "keys/%ff"),
    Refusal("invalid-key", 400, "PUT", "acme", f"keys/{'k' * 513}", TEXT, "one", {"limit": 512}),
    Refusal("invalid-key", 400, "PUT", "small", f"keys/{'k' * 33}", TEXT, "one", {"limit": 32}),
    Refusal("invalid-key", 400, "POST", "acme", "keys", JSON, {"key": "", "value": 1}),
    Refusal("invalid-ttl", 400, "PUT", "acme", "keys/a?ttl=500ms", TEXT, "one", {"pointer": "ttl"}),
    Refusal("invalid-ttl", 400, "PUT", "acme", "keys/a?ttl=soon", TEXT, "one", {"pointer": "ttl"}),
    Refusal("invalid-ttl", 400, "PUT", "acme", "keys/a?ttl=1h&expires_at=1", TEXT, "one"),
    Refusal("invalid-ttl", 400, "PUT", "acme", "keys/a?expires_at=2020-01-01T00:00:00Z", TEXT, "one", {"pointer": "expires_at"}),
    Refusal("invalid-ttl", 400, "PUT", "small", "keys/a?ttl=0", TEXT, "one"),
    Refusal("invalid-cursor", 400, "GET", "acme", "keys?cursor=AAAA", says={"pointer": "cursor"}),
    Refusal("invalid-body", 400, "PUT", "acme", "keys/a", JSON, "{"),
    Refusal("invalid-body", 400, "PUT", "acme", "keys/a", TEXT, b"\xff"),
    Refusal("invalid-body", 400, "POST", "acme", "keys", JSON, {"value": 1}),
    Refusal("invalid-body", 400, "POST", "acme", "keys", JSON, {"key": "a", "value": 1, "colour": "red"}),
    Refusal(
        "invalid-body", 400, "POST", "acme", "batch", JSON, {"ops": [{"op": "put", "key": "a", "value": 1}, {"op": "sing", "key": "a"}]}
    ),
    Refusal("invalid-body", 400, "POST", "acme", "lists/a", JSON, {"op": "pop", "count": 0}, {"pointer": "/count"}),
    Refusal("invalid-body", 400, "PUT", "acme", "keys/a", {"content-encoding": "gzip"}, "no gzip"),
    Refusal("invalid-body", 400, "DELETE", "acme", "keys/text", TEXT, "one"),
    Refusal("invalid-parameter", 400, "GET", "acme", "keys/a?colour=red", says={"pointer": "colour"}),
    Refusal("invalid-parameter", 400, "GET", "acme", "keys?limit=1&limit=2", says={"pointer": "limit"}),
    Refusal("invalid-parameter", 400, "GET", "acme", "keys?limit=1001", says={"pointer": "limit"}),
    Refusal("invalid-parameter", 400, "PUT", "acme", "keys/a", {"kv-colour": "red"}, "one", {"pointer": "kv-colour"}),
    Refusal("invalid-parameter", 400, "DELETE", "acme", "keys?prefix=", says={"pointer": "all"}),
    Refusal("invalid-parameter", 400, "GET", "acme", "changes?timeout=31s", says={"pointer": "timeout"}),
    Refusal("invalid-parameter", 400, "GET", "acme", "changes?initial=true", says={"pointer": "initial"}),
    Refusal("invalid-parameter", 400, "PUT", "acme", "keys/a", {"if-match": "42"}, "one", {"pointer": "If-Match"}),
    Refusal("timestamp-in-future", 400, "PUT", "acme", "keys/a?timestamp=9999-01-01T00:00:00Z", TEXT, "one", {"pointer": "timestamp"}),
    Refusal("token-missing", 401, "GET", "acme", "keys/text", {"authorization": None}),
    Refusal("token-invalid", 401, "GET", "acme", "keys/text", {"authorization": "Bearer a.b.c"}),
    Refusal("tenant-forbidden", 403, "GET", "nobody", "keys/text"),
    Refusal(
        "storage-quota-exceeded",
        403,
        "POST",
        "small",
        "batch",
        JSON,
        {"ops": [{"op": "put", "key": k, "value": "x" * 1024} for k in "abc"]},
    ),
    Refusal("key-count-exceeded", 403, "PUT", "small", "keys/d", TEXT, "one", {"limit": 3}),
    Refusal("tenant-suspended", 403, "GET", "barred", "keys/a"),
    Refusal("tenant-suspended", 403, "GET", "barred", "usage"),
    Refusal("tenant-read-only", 403, "PUT", "reader", "keys/a", TEXT, "one"),
    Refusal("key-not-found", 404, "GET", "acme", "keys/none"),
    Refusal("key-not-found", 404, "GET", "acme", "keys?key=none"),
    Refusal("key-not-found", 404, "POST", "acme", "lists/none", JSON, {"op": "pop"}),
    Refusal("key-not-found", 404, "PATCH", "acme", "keys/none?ttl=1h"),
    Refusal("route-not-found", 404, "GET", "", "/api/v2/whoami"),
    Refusal("route-not-found", 404, "GET", "", "/api/v1/docs/errors/no-such-code"),
    Refusal("method-not-allowed", 405, "DELETE", "acme", "usage"),
    Refusal("method-not-allowed", 405, "GET", "acme", "txn"),
    Refusal("key-exists", 409, "POST", "acme", "keys", JSON, {"key": "text", "value": 1}),
    Refusal("kind-mismatch", 409, "POST", "acme", "counters/text", JSON, {"add": 1}),
    Refusal("kind-mismatch", 409, "PATCH", "acme", "keys/text", JSON, "{}"),
    Refusal("kind-mismatch", 409, "POST", "acme", "lists/text", JSON, {"op": "push", "values": ["a"]}),
    Refusal("out-of-bounds", 409, "POST", "acme", "counters/counter", JSON, {"add": 1, "max": 5}),
    Refusal("stale-timestamp", 409, "PUT", "acme", "keys/text?timestamp=1000", TEXT, "two", {"pointer": "timestamp"}),
    Refusal("stale-timestamp", 409, "DELETE", "acme", "keys/text?timestamp=2020-01-01T00:00:00Z", says={"pointer": "timestamp"}),
    Refusal("precondition-failed", 412, "PUT", "acme", "keys/text", {"if-none-match": "*", **TEXT}, "two"),
    Refusal("precondition-failed", 412, "PUT", "acme", "keys/none", {"if-match": '"1"', **TEXT}, "two", {"current_revision": 0}),
    Refusal("precondition-failed", 412, "GET", "acme", "keys/text", {"if-match": '"1"'}),
    Refusal("value-too-large", 413, "PUT", "acme", "keys/a", TEXT, "x" * (2**20 + 1), {"limit": 2**20}),
    Refusal("value-too-large", 413, "PUT", "small", "keys/a", TEXT, "x" * 1025, {"limit": 1024}),
    Refusal("batch-too-large", 413, "POST", "acme", "batch/get", JSON, {"keys": ["a"] * 1001}, {"limit": 1000}),
    Refusal("batch-too-large", 413, "POST", "acme", "batch", JSON, {"ops": [{"op": "delete", "key": "a"}] * 1001}, {"limit": 1000}),
    Refusal("request-too-large", 414, "GET", "acme", f"keys?prefix={'k' * 40_000}"),
    Refusal("unsupported-media-type", 415, "PUT", "acme", "keys/a", {"content-encoding": "br"}, "one"),
    Refusal("unsupported-media-type", 415, "POST", "acme", "batch", TEXT, "{}"),
    Refusal(
        "unsupported-patch",
        415,
        "PATCH",
        "acme",
        "keys/json",
        {"content-type": "application/json-patch+json"},
        [{"op": "remove", "path": "a"}],
        {"pointer": "a"},
    ),
    Refusal(
        "conflict",
        409,
        "PATCH",
        "acme",
        "keys/json",
        {"content-type": "application/json-patch+json"},
        [{"op": "remove", "path": "/a"}],
        {"pointer": "/a"},
    ),
    Refusal("invalid-parameter", 400, "PUT", "acme", "keys/a", {"kv-sequence": "1", **TEXT}, "one", {"pointer": "KV-Sequence"}),
]

#: Codes of 4xx that no request here can bring about, and why.
ELSEWHERE = {
    "token-expired": "a tenant's own token does not expire",
    "scope-missing": "a tenant's own token has every scope",
    "request-timeout": "it takes 10 seconds: node/core/src/http/tests/server.rs",
    "rate-limited": "it has a test of its own below",
    "too-many-feeds": "it takes more open requests than the limit: node/core/src/http/tests/feeds.rs",
    "revision-compacted": "it takes changes that are no longer kept: node/core/src/http/tests/feeds.rs",
    "idempotency-mismatch": "the key must belong to another request: it has a test of its own below",
    "tenant-name-taken": "of the admin port",
    "login-failed": "it needs a user: clients/conformance/access.yaml",
    "user-exists": "it needs an admin: clients/conformance/access.yaml",
    "collection-too-large": "it needs a collection above 8 MiB: tests/redis/test_large_records.py",
    "user-not-found": "it needs an admin: clients/conformance/access.yaml",
    "too-many-credentials": "it needs 1,000 tokens: node/state/src/state/tests/accounts/tokens.rs",
    "tls-required": "it needs a member that requires TLS: node/tests/process/tls.rs",
}


@pytest.mark.parametrize("refusal", REFUSALS, ids=lambda refusal: f"{refusal.code}-{refusal.method}-{refusal.tenant}-{refusal.path[:30]}")
def test_a_refusal_is_a_problem_document_and_changes_nothing(seeded, refusal):
    before = _state(seeded)
    answer = seeded(refusal.method, refusal.tenant, refusal.path, refusal.headers, refusal.body)
    problem = _problem(answer)
    assert (problem["status"], problem["code"]) == (refusal.status, refusal.code), problem
    says = refusal.says or {}
    assert {name: problem.get(name) for name in says} == says, problem
    assert problem["retryable"] is False
    page = seeded("GET", "", problem["type"], {"authorization": None})
    assert page.status_code == 200 and refusal.code in page.text
    assert _state(seeded) == before


def _problem(answer: httpx.Response) -> dict[str, Any]:
    """The problem document, after a look at what every one must have."""
    assert answer.headers["content-type"] == "application/problem+json", (answer.status_code, answer.text[:200])
    problem = answer.json()
    assert problem["status"] == answer.status_code
    assert problem["type"] == f"/api/v1/docs/errors/{problem['code']}"
    assert problem["title"] and problem["detail"]
    assert re.fullmatch("[0-9a-f]{32}", problem["trace_id"]) and problem["trace_id"] in answer.headers["traceparent"]
    return problem


def _state(http) -> list[Any]:
    """What a refusal must not move: the revision, and what tenants use."""
    revision = http("GET", "acme", "keys?limit=1").json()["revision"]
    return [revision, *(http("GET", tenant, "usage").json() for tenant in ("acme", "small", "reader"))]


def test_every_refusal_of_the_guide_is_tried():
    table = (ROOT / "docs/api/errors.md").read_text()
    rows = re.findall(r"^\| 4\d\d.*$", table, re.MULTILINE)
    codes = {code for row in rows for code in re.findall(r"errors/([a-z-]+)\.md", row)}
    assert len(codes) > 20
    untried = codes - {refusal.code for refusal in REFUSALS} - ELSEWHERE.keys()
    assert not untried, f"{untried}: give each a row in REFUSALS of tests/rest/test_http.py, or a reason in ELSEWHERE"


def test_a_tenant_that_sends_too_much_is_told_when_to_come_back(http):
    """Its burst is one request; a member that takes a second for each would never refuse."""
    answers = [http("PUT", "slow", "keys/a", TEXT, "one") for _ in range(20)]
    refused = [answer for answer in answers if answer.status_code == 429]
    assert refused and {answer.status_code for answer in answers} <= {201, 204, 429}
    problem = _problem(refused[0])
    assert (problem["code"], problem["retryable"]) == ("rate-limited", True)
    assert refused[0].headers["retry-after"] == "1"
    assert refused[0].headers["ratelimit-policy"] == '"requests";q=1;w=1'
    assert http("GET", "acme", "usage").status_code == 200, "others do not notice"


def test_another_tenant_and_none_look_the_same(member, http):
    mine = {"authorization": f"Bearer {member.tokens['acme']}"}
    other, absent = (_problem(http("GET", tenant, "keys/a", mine)) for tenant in ("small", "nobody"))
    assert other["code"] == "tenant-forbidden"
    assert {**other, "trace_id": ""} == {**absent, "trace_id": ""}
    assert http("GET", "@me", "usage", mine).json() == http("GET", "acme", "usage").json()


def test_a_wrong_method_is_told_the_right_ones(http):
    assert http("POST", "acme", "keys/a").headers["allow"] == "GET, HEAD, PUT, PATCH, DELETE"


def test_a_put_tells_new_from_replaced(seeded):
    """covers row 78"""
    first = seeded("PUT", "acme", "keys/new?ttl=1h", {"kv-meta-owner": "ann", **TEXT}, "one")
    assert (first.status_code, first.content) == (201, b"")
    assert first.headers["etag"] == f'"{first.headers["kv-revision"]}"'
    assert first.headers["location"].endswith("/api/v1/tenants/acme/keys/new")
    assert "kv-expires" in first.headers
    read = seeded("GET", "acme", "keys/new")
    assert (read.status_code, read.text, read.headers["content-type"]) == (200, "one", "text/plain")
    assert (read.headers["etag"], read.headers["kv-kind"], read.headers["kv-meta-owner"]) == (first.headers["etag"], "string", "ann")
    assert read.headers["kv-expires"] == first.headers["kv-expires"]

    second = seeded("PUT", "acme", "keys/new", TEXT, "two")
    assert second.status_code == 204
    assert int(second.headers["kv-revision"]) > int(first.headers["kv-revision"])
    again = seeded("GET", "acme", "keys/new", {"if-none-match": second.headers["etag"]})
    assert (again.status_code, again.content) == (304, b"")
    read = seeded("GET", "acme", "keys/new")
    assert "kv-meta-owner" not in read.headers and "kv-expires" not in read.headers


def test_a_key_is_in_the_path_or_a_parameter(seeded):
    """covers row 79"""
    assert seeded("PUT", "acme", "keys?key=a%2F..%2Fb", TEXT, "one").status_code == 201
    for path in ("keys/a%2F..%2Fb", "keys?key=a/../b", "keys/YS8uLi9i?key_encoding=base64url"):
        assert seeded("GET", "acme", path).text == "one", path
    head = seeded("HEAD", "acme", "keys?key=a/../b")
    assert (head.status_code, head.headers["content-length"], head.content) == (200, "3", b"")
    assert seeded("HEAD", "acme", "keys/b").status_code == 404


def test_an_error_inside_the_cluster_is_a_problem_document_too(seeded):
    """As far as a request can bring one about: no member has this revision."""
    problem = _problem(seeded("GET", "acme", "keys/text?min_revision=1000000000"))
    assert (problem["status"], problem["code"], problem["retryable"]) == (503, "too-stale", True)


def test_a_change_needs_a_record(seeded):
    """covers row 81"""
    assert _problem(seeded("PATCH", "acme", "keys/none", TEXT, "one"))["code"] == "key-not-found"
    changed = seeded("PATCH", "acme", "keys/text?ttl=1h", {"kv-meta-owner": "ann"})
    assert changed.status_code == 200
    envelope = changed.json()
    assert (envelope["value"], envelope["meta"]) == ("one", {"owner": "ann"})
    assert 3_590 < envelope["ttl_seconds"] <= 3_600
    assert seeded("GET", "acme", "keys/text?view=item").json().keys() == envelope.keys()


def test_a_deletion_can_be_repeated(seeded):
    """covers row 82"""
    seeded("PUT", "acme", "keys/old", TEXT, "one")
    answers = [seeded("DELETE", "acme", "keys/old") for _ in range(3)]
    assert [answer.status_code for answer in answers] == [204] * 3
    assert [answer.headers["kv-existed"] for answer in answers] == ["true", "false", "false"]
    assert ["kv-revision" in answer.headers for answer in answers] == [True, False, False]


def test_a_key_belongs_to_one_request(seeded):
    key = {"idempotency-key": '"order 17"', **JSON}
    first, again = (seeded("POST", "acme", "counters/sold", key, {"add": 3}) for _ in range(2))
    assert first.status_code == 200 and first.json() == again.json() and first.headers["etag"] == again.headers["etag"]
    problem = _problem(seeded("POST", "acme", "counters/sold", key, {"add": 4}))
    assert (problem["status"], problem["code"], problem["pointer"]) == (422, "idempotency-mismatch", "Idempotency-Key")
    assert seeded("GET", "acme", "keys/sold").text == "3"


def test_a_batch_says_which_records_exist(seeded):
    """covers rows 83, 84"""
    update = [{"op": "update", "key": key, "value": "two"} for key in ("text", "none")]
    partly = seeded("POST", "acme", "batch", JSON, {"atomic": False, "ops": update})
    assert (partly.status_code, partly.json()["updated"]) == (207, ["text"])
    assert [result["status"] for result in partly.json()["results"]] == [204, 404]
    whole = seeded("POST", "acme", "batch", JSON, {"atomic": False, "ops": update[:1]})
    assert (whole.status_code, whole.json()["updated"]) == (200, ["text"])
    refused = _problem(seeded("POST", "acme", "batch", JSON, {"ops": update}))
    assert (refused["status"], refused["pointer"]) == (404, "/ops/1")


def test_usage_is_exact(member, http):
    with member.client("small") as client:
        clear(client)
    empty = http("GET", "small", "usage").json()
    assert empty["storage"] == {"used": 0, "provisioned": 2048} and empty["keys"] == {"used": 0, "provisioned": 3}
    http("PUT", "small", "keys/%C3%BC", {"kv-meta-no": "y", **TEXT}, "seven..")
    full = http("GET", "small", "usage").json()
    assert (full["storage"]["used"], full["keys"]["used"]) == (12, 1)
    http("DELETE", "small", "keys/%C3%BC")
    again = http("GET", "small", "usage").json()
    assert again == http("GET", "small", "usage").json()
    assert again["history"]["used"] > full["history"]["used"] > empty["history"]["used"]
    assert again | {"history": None} == empty | {"history": None}
