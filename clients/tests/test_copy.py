"""A copy by export and import is identical, or fails."""

import dataclasses
import json
import time

import httpx
import pytest
from harness import member as members

from kvfleet import Client, Error, Operation, Refused, Unexpected, Unreachable
from test_client import ENDPOINT, Broken, client_of, fed_by, item, problem

#: An import gives a record new revisions and write times.
ASSIGNED = ("revision", "create_revision", "created_at", "updated_at")


@pytest.fixture(scope="module")
def target(tmp_path_factory):
    with members.alone(tmp_path_factory.mktemp("copy"), "--dev") as member:
        yield member


@pytest.fixture
def there(target):
    with target.client("demo") as client:
        client.delete_range("", all=True)
        yield client


def test_a_copy_is_identical(member, there):
    an_hour_ago = round(time.time() * 1000) - 3_600_000
    values = {
        "copy/separators": ("a\u2028b\u2029c\x85d\r\n", "text/plain"),
        "copy/json-separators": ('"a\u2028b\u2029c\x85d"', "application/json"),
        "copy/spaces": (' {"n" : 1.000}\t', "application/json"),
        "copy/lines": ('{\n"n": 1e999}\n', "application/json"),
        "copy/digits": ("9" * 5_000, "application/json"),
        "copy/bytes": (b"\xff\x00", "image/png"),
        "copy/\u2028": ("", "text/plain"),
    }
    with member.client("acme") as here:
        for key, (value, content_type) in values.items():
            here.put(key, value, content_type=content_type, meta={"owner_id": "a\u2028b"}, ttl=3_600, timestamp=an_hour_ago)
        here.add("copy/counter", 7, timestamp=an_hour_ago)
        here.push("copy/list", ["\u2029", ""])
        assert there.import_records(here.export_records(prefix="copy/")).imported == len(values) + 2

        def contents(client):
            records = client.export_records(prefix="copy/")
            return [(dataclasses.replace(record, **dict.fromkeys(ASSIGNED)), client.get(record.key).value) for record in records]

        assert contents(there) == contents(here)
    with pytest.raises(Refused, match="stale-timestamp"):
        there.add("copy/counter", 1, timestamp=an_hour_ago - 1)
    assert there.add("copy/counter", 1, timestamp=an_hour_ago + 1).value == 8


def lines(keys, last=None):
    return "".join(json.dumps(line) + "\n" for line in [*(item(key, 5) for key in keys), *([last] if last else [])])


def exported(keys, last):
    return httpx.Response(200, headers={"kv-revision": "7"}, text=lines(keys, last))


def test_an_export_with_fewer_records_than_its_count_fails_every_time():
    client, _ = client_of(exported("ac", {"end": True, "count": 3}), exported("", {"end": True, "count": 0}))
    export = client.repeating(10).export_records()
    for _ in range(2):
        with pytest.raises(Unexpected, match=r"3 records.* 2 "):
            list(export)


def test_a_copy_that_failed_continues_without_a_gap(there):
    def respond(_, query):
        if responses:
            return responses.pop()
        keys = [key for key in "abc" if key > query.get("start_after", "")]
        return exported(keys, {"end": True, "count": len(keys)})

    responses = [httpx.Response(200, headers={"kv-revision": "7"}, stream=Broken(lines("ab")))]
    export = fed_by(respond).repeating(0).export_records()
    with pytest.raises(Unreachable):
        there.import_records(export)
    there.import_records(export)
    assert [record.key for record in there.scan().items] == ["a", "b", "c"]


@pytest.mark.parametrize(("kept", "error"), [(slice(1, None), "counts 3 records, but 2"), (slice(2), "only a part")], ids=["first", "last"])
def test_an_import_request_that_lost_lines_fails(target, kept, error):
    def drop_lines(request):
        content = b"".join(request.content.splitlines(keepends=True)[kept])
        headers = {name: request.headers[name] for name in ("authorization", "content-type")}
        return httpx.post(request.url, headers=headers, content=content)

    client = Client(target.endpoint("demo"), target.tokens["demo"], http=httpx.Client(transport=httpx.MockTransport(drop_lines)))
    with pytest.raises(Error, match=error):
        client.import_records(Operation.put(key, "x") for key in "abc")


def test_an_export_reconnects_when_its_token_has_expired():
    expired = {"end": False, "problem": problem("token-expired", 401, retryable=False).json()}
    client, _ = client_of(exported("a", expired), exported("b", {"end": True, "count": 1}))
    assert [record.key for record in client.export_records()] == ["a", "b"]


def test_an_export_without_its_revision_fails():
    client = Client(ENDPOINT, "t", http=httpx.Client(transport=httpx.MockTransport(lambda _: httpx.Response(200, text=lines("a")))))
    with pytest.raises(Unexpected, match="KV-Revision"):
        next(client.export_records())
