"""What the Python client does when a member does not answer well: against a server made of functions, no member."""

import json
import time

import httpx
import pytest

from kvfleet import Client, Operation, Refused, Unexpected, Unreachable

ENDPOINT = "http://kv.example:8080/api/v1/tenants/acme"


def problem(code, status, headers=None, **more):
    body = {"type": "", "title": "", "status": status, "code": code, "detail": "why", "retryable": True, "trace_id": "0"}
    return httpx.Response(status, headers=headers, json={**body, **more})


def client_of(*answers):
    """A client whose requests get these answers, the last one again and again; and the requests."""
    requests = []

    def answer(request):
        requests.append((request.method, dict(request.headers), time.monotonic()))
        given = answers[min(len(requests), len(answers)) - 1]
        if isinstance(given, Exception):
            raise given
        return given

    return Client(ENDPOINT, "t", http=httpx.Client(transport=httpx.MockTransport(answer))), requests


CREATED = httpx.Response(201, headers={"etag": '"7"'})
FOUND = httpx.Response(200, headers={"etag": '"7"'}, content=b"one")


@pytest.mark.parametrize(
    "failure",
    [
        problem("no-leader", 503, outcome="not-applied"),
        problem("deadline-exceeded", 504, outcome="not-applied"),
        problem("rate-limited", 429),
        httpx.Response(429, text="a proxy"),
        httpx.ConnectError("refused"),
    ],
    ids=str,
)
def test_a_write_without_effect_is_repeated(failure):
    client, requests = client_of(failure, failure, CREATED)
    assert client.repeating(10).put("a", "one").revision == 7
    assert len(requests) == 3


@pytest.mark.parametrize(
    ("failure", "error"),
    [
        (problem("deadline-exceeded", 504, outcome="unknown"), Refused),
        (problem("internal", 500), Refused),
        (httpx.Response(502, text="a proxy"), Unexpected),
        (httpx.ReadTimeout("slow"), Unreachable),
        (httpx.RemoteProtocolError("gone"), Unreachable),
    ],
    ids=str,
)
def test_a_write_of_unknown_outcome_that_takes_no_key_is_not(failure, error):
    client, requests = client_of(failure, CREATED)
    for call in (lambda: client.import_records([Operation.put("a", "one")]), lambda: client.delete_user("ada")):
        requests.clear()
        with pytest.raises(error) as raised:
            call()
        assert (raised.value.outcome, raised.value.retryable, len(requests)) == ("unknown", True, 1)
        assert "read before you repeat it" in str(raised.value) or raised.value.code == "internal" or error is Unexpected


ADDED = httpx.Response(200, json={"key": "a", "status": 201, "revision": 7, "value": "1"})


@pytest.mark.parametrize(
    "failure",
    [problem("deadline-exceeded", 504, outcome="unknown"), problem("internal", 500), httpx.Response(502), httpx.ReadTimeout("slow")],
    ids=str,
)
def test_what_has_a_key_is_repeated_whatever_became_of_it(failure):
    client, requests = client_of(failure, ADDED)
    assert client.add("a", 1).revision == 7
    client.add("a", 1)
    client.once('order "17"').add("a", 1)
    client.repeating(0).add("a", 1)
    sent = [(headers.get("idempotency-key"), headers.get("kv-sequence")) for _, headers, _ in requests]
    slot = sent[0][0]
    assert slot and sent == [(slot, "1"), (slot, "1"), (slot, "2"), (r'"order \"17\""', None), (None, None)]


def test_a_refusal_may_state_an_unknown_outcome():
    assert Refused({"code": "idempotency-mismatch", "status": 422, "outcome": "unknown"}).outcome == "unknown"


@pytest.mark.parametrize(("code", "status"), [("rate-limited", 429), ("invalid-ttl", 400)])
def test_an_attempt_without_effect_says_nothing_of_an_earlier_one(code, status):
    client, requests = client_of(httpx.ReadError("broken"), problem(code, status, {"retry-after": "60"}, retryable=status == 429))
    with pytest.raises(Unreachable) as raised:
        client.repeating(10).add("a", 1)
    assert (raised.value.outcome, len(requests)) == ("unknown", 2)


@pytest.mark.parametrize(("key", "count"), [(None, 3), ("of the caller", 2)])
def test_verdict_is_hidden_if_the_lost_attempt_cannot_be_revoked(key, count):
    client, requests = client_of(httpx.ReadError("broken"), problem("key-exists", 409, retryable=False), httpx.Response(502))
    with pytest.raises(Unreachable) as raised:
        (client.once(key) if key else client).create("a", "one")
    assert (raised.value.outcome, len(requests)) == ("unknown", count)


def test_redirect_is_not_followed():
    transport = httpx.MockTransport(lambda request: httpx.Response(302, headers={"location": "/"}) if request.method == "PUT" else FOUND)
    with pytest.raises(Unexpected, match="302"):
        Client(ENDPOINT, "t", http=httpx.Client(transport=transport, follow_redirects=True)).put("a", "one")


def test_endpoints_need_one_scheme():
    with pytest.raises(ValueError, match="scheme"):
        Client([ENDPOINT.replace("http:", "https:"), ENDPOINT], "t")


@pytest.mark.parametrize(
    "failure", [problem("no-leader", 503), problem("deadline-exceeded", 504), httpx.Response(502), httpx.ReadError("broken")], ids=str
)
def test_a_read_is_repeated_after_anything_that_passes(failure):
    client, requests = client_of(failure, FOUND)
    assert client.get("a").value == b"one"
    assert len(requests) == 2


def test_retries_can_be_disabled():
    client, requests = client_of(problem("no-leader", 503), FOUND)
    with pytest.raises(Refused, match="no-leader"):
        client.repeating(0).get("a")
    assert len(requests) == 1


def test_a_refusal_is_final():
    client, requests = client_of(problem("tenant-read-only", 403, retryable=False))
    with pytest.raises(Refused) as raised:
        client.repeating(10).put("a", "one")
    assert (raised.value.code, raised.value.detail, raised.value.outcome, len(requests)) == ("tenant-read-only", "why", "not-applied", 1)


def test_the_server_says_when():
    client, requests = client_of(problem("rate-limited", 429, {"retry-after": "1"}), FOUND)
    client.repeating(10).get("a")
    assert requests[1][2] - requests[0][2] >= 1
    client, requests = client_of(problem("rate-limited", 429, {"retry-after": "60"}))
    begun = time.monotonic()
    with pytest.raises(Refused):
        client.repeating(10).get("a")
    assert time.monotonic() - begun < 5 and len(requests) == 1, "it would be too late"


def test_the_deadline_ends_it():
    client, requests = client_of(problem("no-leader", 503))
    begun = time.monotonic()
    with pytest.raises(Refused):
        client.repeating(0.5).get("a")
    assert time.monotonic() - begun < 2
    assert len(requests) > 2
    told = [int(headers["kv-timeout"].removesuffix("ms")) for _, headers, _ in requests]
    assert told[0] <= 500 and told == sorted(told, reverse=True)


def test_a_cluster_that_allows_less_time_is_not_told_any():
    client, requests = client_of(problem("invalid-parameter", 400, pointer="KV-Timeout", retryable=False), FOUND)
    assert client.repeating(4).get("a").value == b"one"
    assert ["kv-timeout" in headers for _, headers, _ in requests] == [True, False]


def test_what_is_no_answer_of_kvfleet_is_said():
    client, _ = client_of(httpx.Response(200, text="<html>welcome"))
    with pytest.raises(Unexpected, match="welcome"):
        client.usage()


def test_a_client_comes_from_a_secret(tmp_path, monkeypatch):
    def seen(client):
        return client._connection.endpoint, client._connection.token

    (tmp_path / "endpoint").write_text(f"{ENDPOINT}/\n")
    (tmp_path / "token").write_text("t\n")
    (tmp_path / "tenant").write_text("acme")
    assert seen(Client.from_secret(tmp_path)) == (ENDPOINT, "t")
    monkeypatch.setenv("KV_ENDPOINT", ENDPOINT)
    monkeypatch.setenv("KV_TOKEN", "t")
    assert seen(Client.from_env("KV_")) == (ENDPOINT, "t")
    for endpoint in ("", "kv.example", "http://kv.example", "http://kv.example/api/v1/tenants/", f"{ENDPOINT}?a=1", f"{ENDPOINT},{ENDPOINT}"):
        with pytest.raises(ValueError, match="is not a URL like"):
            Client(endpoint, "t")
    for endpoints in ([], [ENDPOINT, f"{ENDPOINT}2"]):
        with pytest.raises(ValueError, match="of the same tenant"):
            Client(endpoints, "t")


def test_mistaken_environment_is_named(monkeypatch):
    monkeypatch.setenv("KV_TOKEN", " ")
    for endpoint, message in (
        (f"{ENDPOINT} {ENDPOINT}", "acme http.* is not a URL"),
        (f"{ENDPOINT};{ENDPOINT}", "acme;http.* is not a URL"),
        (f"{ENDPOINT},{ENDPOINT}2", "tenants/acme'.*tenants/acme2'"),
    ):
        monkeypatch.setenv("KV_ENDPOINT", endpoint)
        with pytest.raises(ValueError, match="KV_TOKEN is empty"):
            Client.from_env("KV_")
        with pytest.raises(ValueError, match=message):
            Client(endpoint.split(","), "t")


def test_json_is_not_parsed():
    item = {"key": "a", "revision": 1, "create_revision": 1, "created_at": "", "updated_at": "", "expires_at": None, "kind": "json"}
    text = json.dumps({"items": [item, {**item, "kind": "string", "value": "ü\n"}], "revision": 2})
    text = text.replace('"kind": "json"', '"kind": "json", "value" : {"n": [1.00000000000000000001, "}"], "n": 1e999} ')
    client, _ = client_of(httpx.Response(200, text=text))
    assert [record.value.decode() for record in client.scan().items] == ['{"n": [1.00000000000000000001, "}"], "n": 1e999}', "ü\n"]


@pytest.mark.parametrize("text", ['"plain"', r'"\u00fc"', r'"\"value\":1"', '{"value":{"value":1.0}}', r'{"a\"value":1}', "null", "7"])
def test_text_that_resembles_an_envelope_is_kept(text):
    sent = {**item('a"value', 1), "meta": {'b"value': "1\n", "value": "2\n"}, "kind": "json", "value": None}
    body = json.dumps({"items": [sent, sent], "revision": 2}).replace('"value": null', f'"value":{text}')
    client, _ = client_of(httpx.Response(200, text=body))
    assert [(record.key, record.value.decode(), record.meta) for record in client.scan().items] == [(sent["key"], text, sent["meta"])] * 2


def item(key, revision):
    times = {"created_at": "", "updated_at": "", "ttl_seconds": None, "expires_at": None}
    return {"key": key, "kind": "string", "value": str(revision), "revision": revision, "create_revision": 1, **times}


def put(key, revision, **more):
    return {"type": "put", "key": key, "revision": revision, "time": "", "item": item(key, revision), **more}


def bookmark(revision, **more):
    return {"type": "bookmark", "revision": revision, "time": "", **more}


def fed(*events):
    """A stream of the feed that breaks off after these events."""
    return httpx.Response(200, text="".join(json.dumps(event) + "\n" for event in events))


def fed_by(answer):
    """A client whose requests `answer` answers, by their path and query."""

    def handle(request):
        given = answer(request.url.path.rpartition("/")[2], dict(request.url.params))
        if isinstance(given, Exception):
            raise given
        return given

    return Client(ENDPOINT, "t", http=httpx.Client(transport=httpx.MockTransport(handle)))


def test_a_feed_goes_on_where_it_broke():
    asked = []
    expiry = {"type": "expire", "key": "b", "revision": 7, "time": ""}
    answers = [
        fed(bookmark(5)),
        httpx.ReadTimeout("slow"),
        fed(put("a", 6), bookmark(7), expiry),
        problem("too-stale", 503),
        httpx.Response(502, text="a proxy"),
        fed(expiry, put("b", 8), {"type": "end", "problem": problem("revision-compacted", 410, retryable=False).json()}),
        fed(put("c", 15)),
    ]

    def answer(resource, query):
        asked.append(query.get("since"))
        assert (resource, query.get("prefix")) == ("changes", "p")
        return answers[len(asked) - 1]

    changes = fed_by(answer).changes(prefix="p")
    assert changes.revision is None
    assert [(next(changes).revision, changes.revision) for _ in range(3)] == [(6, 7), (7, 7), (8, 8)]
    assert asked == [None, "5", "5", "7", "7", "7"], "nothing is asked for twice, and nothing is left out"
    with pytest.raises(Refused, match="revision-compacted"):
        next(changes)
    assert next(changes).key == "c", "who wants to may go on"


def test_a_feed_with_records_gives_no_change_twice():
    """The first stream breaks before its records are complete, and `gone` is deleted before the second."""
    records = [put("b", 9, initial=True), put("a", 10, initial=True), put("b", 11), bookmark(11, whole=True)]
    answers = [fed(put("gone", 3, initial=True)), fed(*records, put("a", 12), put("a", 12, initial=True)), fed(put("b", 14))]
    asked = []

    def answer(_, query):
        asked.append(query)
        return answers.pop(0)

    changes = fed_by(answer).changes(initial=True)
    seen = [(change.key, change.revision, changes.revision) for change in (next(changes) for _ in range(4))]
    assert seen == [("a", 10, None), ("b", 11, 11), ("a", 12, 12), ("b", 14, 14)]
    assert asked == [{"initial": "true"}, {"initial": "true"}, {"since": "12"}]
    with pytest.raises(ValueError, match="leave `since` out"):
        fed_by(answer).changes(initial=True, since=1)


class Broken(httpx.SyncByteStream):
    """The beginning of an answer; the connection breaks behind it."""

    def __init__(self, text):
        self.text = text

    def __iter__(self):
        yield self.text.encode()
        raise httpx.ReadError("broken")


def test_an_export_goes_on_where_it_broke():
    asked = []
    lines = {key: json.dumps(item(key, 5)) + "\n" for key in "abcd"}
    failed = {"end": False, "start_after": "c", "problem": problem("too-stale", 503).json()}
    answers = [
        httpx.Response(200, headers={"kv-revision": "7"}, stream=Broken(lines["a"] + lines["b"] + lines["c"][:20])),
        problem("no-leader", 503),
        httpx.Response(200, headers={"kv-revision": "9"}, text=lines["c"] + json.dumps(failed)),
        httpx.Response(200, headers={"kv-revision": "9"}, text=json.dumps(failed) + "\n"),
        httpx.Response(200, headers={"kv-revision": "9"}, text=lines["d"] + '{"end":true,"count":1,"revision":9}\n'),
    ]

    def answer(resource, query):
        asked.append(query.get("start_after"))
        assert (resource, query["prefix"], query.get("revision")) == ("export", "p", "7" if "start_after" in query else None)
        return answers[len(asked) - 1]

    export = fed_by(answer).repeating(10).export_records(prefix="p")
    assert [(record.key, export.reached, export.revision) for record in export] == [(key, key, 7) for key in "abcd"]
    assert next(export, None) is None and asked == [None, "b", "b", "c", "c"], "nothing twice, and nothing left out"


def test_an_export_that_may_not_repeat_goes_on_when_it_is_asked_to():
    lines = json.dumps(item("a", 5)) + "\n", '{"end":true,"count":0,"revision":9}\n'
    answers = [httpx.Response(200, headers={"kv-revision": "7"}, stream=Broken(lines[0])), httpx.Response(200, text=lines[1])]
    export = fed_by(lambda *_: answers.pop(0)).repeating(0).export_records()
    assert next(export).key == "a"
    with pytest.raises(Unreachable, match="broken"):
        next(export)
    assert next(export, None) is None


def test_an_import_is_sent_in_parts_that_are_whole_or_absent():
    sizes = []

    def handle(request):
        *lines, last = (json.loads(line) for line in request.content.splitlines())
        assert last == {"end": True, "count": len(lines)}
        sizes.append(len(lines))
        return httpx.Response(200, json={"imported": len(lines), "skipped": 0, "revision": sum(sizes), "end_seen": True})

    client = Client(ENDPOINT, "t", http=httpx.Client(transport=httpx.MockTransport(handle)))
    done = client.import_records(Operation.put(str(number), "x") for number in range(1_200))
    assert (sizes, done.imported, done.revision) == ([500, 500, 200], 1_200, 1_200)
    sizes.clear()
    client.import_records(Operation.put(str(number), "x" * 400_000) for number in range(7))
    assert sizes == [2, 2, 2, 1]


def test_the_elements_of_a_list_are_no_text():
    client, requests = client_of(CREATED)
    for push in (client.push, Operation.push):
        with pytest.raises(TypeError, match="given as a list"):
            push("a", "text")
    assert not requests
