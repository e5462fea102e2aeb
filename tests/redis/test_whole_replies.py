"""A reply that a limit or a failure can shorten is whole, says that it has a rest, or fails."""

import json

import httpx
import pytest
from harness.parts import compact, post
from harness.redis_group import RedisGroup, issue
from kvfleet import Client, Refused

#: More than one page of a scan examines.
SMALL = [f"small/{number:05}" for number in range(10_500)]
#: More than one response, and than the buffers of a socket, can hold.
LARGE = [f"large/{number:02}" for number in range(24)]
MIB = 1 << 20


@pytest.fixture(scope="module")
def alone(tmp_path_factory):
    with RedisGroup(tmp_path_factory.mktemp("whole"), size=1) as started:
        started.use_longest_timeout()
        started.http.headers["Accept-Encoding"] = "identity"
        yield started


@pytest.fixture(scope="module")
def full(alone):
    tenant = alone.new_tenant()
    records = [{"key": key, "value": ""} for key in SMALL] + [{"key": key, "value": "x" * (MIB - 1000)} for key in LARGE]
    post(alone, records, tenant.name).raise_for_status()
    # Another tenant's keys must not count.
    post(alone, [{"key": "small/other", "value": ""}]).raise_for_status()
    return tenant


@pytest.fixture
def call(alone, full):
    return lambda method, resource, **options: alone.request(method, resource, full.name, **options)


def open_export(alone, tenant):
    return alone.http.stream("GET", f"{alone.endpoint(tenant.name)}/export", headers={"Authorization": f"Bearer {tenant.token}"})


@pytest.mark.parametrize(
    ("method", "resource", "keys", "expected"),
    [
        ("GET", "keys?prefix=small/&count=true", None, {"count": len(SMALL), "cursor": False}),
        ("DELETE", "keys?prefix=small/&dry_run=true", None, {"would_delete": len(SMALL)}),
        ("GET", "keys?prefix=small/", None, {"items": 100, "cursor": True}),
        ("GET", "keys?prefix=large/", None, {"items": 1, "cursor": True}),
        ("POST", "batch/get", LARGE[:8], {"items": 8, "left": False}),
        ("GET", f"keys?key={LARGE[0]}&key={LARGE[1]}", None, {"items": 2, "left": False}),
        ("POST", "batch/get", LARGE[:9], {"code": "batch-too-large", "limit": 8 * MIB}),
        ("POST", f"batch/get?max_bytes={2 * MIB}", LARGE[:9], {"items": 2, "left": 7}),
    ],
    ids=["count", "dry run", "scan by items", "scan by bytes", "batch get", "several keys", "too large", "max_bytes"],
)
def test_rest_reply_is_whole_or_marked(call, method, resource, keys, expected):
    body = call(method, resource, json=keys and {"keys": keys}).json()
    found = {name: len(value) if isinstance(value, list) else value for name, value in body.items()} | {"cursor": "cursor" in body}
    assert {name: found.get(name, False) for name in expected} == expected


def test_redis_reply_is_whole_or_fails(full):
    client = full.client()
    assert len(client.keys("small/*")) == len(list(client.scan_iter("small/*", count=5000))) == len(SMALL)
    assert client.dbsize() >= len(SMALL) + len(LARGE)
    assert all(client.mget(LARGE[:9]))
    with pytest.raises(Exception, match="repl"):
        client.mget(LARGE * 2)


def test_feed_continues_after_its_last_returned_change(call):
    since = call("GET", f"keys/{LARGE[0]}?view=item").json()["revision"] - 1
    page = call("GET", f"changes?prefix=large/&since={since}").json()
    assert ([change["key"] for change in page["changes"]], page["revision"]) == (LARGE[:1], since + 1)


def test_client_reads_all_keys_from_one_revision_or_fails(alone, full, call):
    with Client(alone.endpoint(full.name), full.token) as client:
        assert [record.key for record in client.get_many(["absent", *LARGE[:10]]).items] == LARGE[:10]

    def write_before_the_rest(request):
        if "revision" in request.url.params:
            call("PATCH", f"keys/{LARGE[9]}?ttl=1h").raise_for_status()

    http = httpx.Client(trust_env=False, event_hooks={"request": [write_before_the_rest]})
    with Client(alone.endpoint(full.name), full.token, http=http) as client, pytest.raises(Refused, match="revision-compacted"):
        client.get_many(LARGE[:10])


def test_export_has_a_moved_job_once(alone, full, call):
    call("PUT", "keys/waiting", content="job").raise_for_status()
    with open_export(alone, full) as response:
        lines = response.iter_lines()
        first = next(lines)
        move = [{"op": "delete", "key": "waiting"}, {"op": "put", "key": "done", "value": "job"}]
        call("POST", "batch", json={"ops": move}).raise_for_status()
        records = [json.loads(line) for line in [first, *lines]]
    assert [record["key"] for record in records if record.get("value") == "job"] == ["waiting"]
    assert records[-1] == {"end": True, "count": len(records) - 1, "revision": int(response.headers["KV-Revision"])}


def test_failed_export_sends_its_problem_and_aborts_the_body(alone, full, call):
    reader = issue(alone, full, "", "read")
    with open_export(alone, reader) as response:
        chunks = response.iter_bytes()
        received = [next(chunks)]
        call("DELETE", f"tokens/{call('GET', 'tokens').json()['items'][0]['id']}").raise_for_status()
        with pytest.raises(httpx.RemoteProtocolError, match="incomplete"):
            for chunk in chunks:
                received.append(chunk)  # noqa: PERF402
    end = json.loads(b"".join(received).splitlines()[-1])
    assert (end["end"], end["problem"]["status"]) == (False, 401)


@pytest.mark.parametrize(
    ("method", "resource", "is_continued"),
    [
        ("PUT", "keys/k/a", True),
        ("PUT", "keys/other", True),
        ("PUT", "keys/k/b0000", False),
        ("PUT", "keys/k/new", False),
        ("DELETE", "keys/k/b0000", False),
        ("DELETE", "keys?prefix=k/b", False),
    ],
)
def test_resumed_export_fails_if_a_remaining_record_has_changed(alone, method, resource, is_continued):
    tenant = alone.new_tenant().name
    # A range delete of this many records only hides them at first.
    keys = ["k/a", *(f"k/b{number:04}" for number in range(1100))]
    post(alone, [{"key": key, "value": ""} for key in keys], tenant).raise_for_status()
    revision = alone.request("GET", "keys?limit=1", tenant).json()["revision"]
    alone.request("PUT", "keys/k/b0000").raise_for_status()
    alone.request(method, resource, tenant).raise_for_status()

    response = alone.request("GET", f"export?prefix=k/&start_after=k/a&revision={revision}", tenant)
    last = json.loads(response.text.splitlines()[-1])
    if is_continued:
        assert (last["count"], last["revision"]) == (1100, revision)
    else:
        assert (response.status_code, last["code"], "kvbackup export" in last["detail"]) == (410, "revision-compacted", True)


def test_import_of_an_export_without_its_end_line_fails(alone, call):
    *records, end = call("GET", "export?prefix=small/0000").content.splitlines(keepends=True)
    target = alone.new_tenant()
    for body in (records[:3], records, [*records, end, *records[:3]]):
        response = post(alone, b"".join(body), target.name)
        assert (response.status_code, "may be truncated" in response.text) == (400, True), response.text
    assert alone.used(target)["keys"] == 0
    assert post(alone, b"".join(records[:3]) + compact({"end": True}), target.name).json()["imported"] == 3
    assert post(alone, b"".join([*records, end]), target.name).json()["imported"] == len(records)
