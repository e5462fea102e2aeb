"""REST reads, exports and imports of paged collections, on both sides of 8 MiB."""

import contextlib
import json
import random

import httpx
import pytest
from harness.parts import MAX_JOINED, compact, elements, exported, in_parts, joined, post, typed
from harness.redis_group import RedisGroup, issue


@pytest.fixture
def alone(tmp_path):
    """One member, so that large values are stored only once."""
    with RedisGroup(tmp_path, size=1) as started:
        started.http.headers["Accept-Encoding"] = "identity"
        yield started


def push(client, key, words):
    for start in range(0, len(words), 8):
        client.rpush(key, *words[start : start + 8])


def used(group, tenant):
    usage = group.request("GET", "usage", tenant.name).json()
    return usage["keys"]["used"], usage["storage"]["used"]


def test_one_byte_above_8_mib_changes_reads_and_exports(alone):
    tenant, words = alone.new_tenant(), elements(MAX_JOINED)
    client = tenant.client()
    client.mset({"a": 1, "z": 2})
    push(client, "jobs", words)

    def call(method, resource, **options):
        return alone.request(method, resource, tenant.name, **options)

    assert call("GET", "keys/jobs").content == compact(words)
    words[-1] += "y"
    client.lset("jobs", -1, words[-1])
    for view in ("value", "item"):
        problem = call("GET", f"keys/jobs?view={view}").json()
        assert (problem["status"], problem["code"], "Redis port" in problem["detail"]) == (409, "collection-too-large", True)
    head = call("HEAD", "keys/jobs", headers={"Accept-Encoding": "gzip"})
    assert (head.status_code, head.headers["content-length"], head.headers["kv-kind"]) == (200, str(MAX_JOINED + 1), "list")
    assert call("GET", "keys/jobs", headers={"If-None-Match": head.headers["etag"]}).status_code == 304
    with pytest.raises(Exception, match="WRONGTYPE"):
        client.get("jobs")

    patched = call("PATCH", "keys/jobs?ttl=1h").json()
    pages = [call("GET", "keys?max_bytes=100"), call("POST", "batch/get", json={"keys": ["a", "jobs", "z"]})]
    for item in [patched, *(item for _, item, _ in (page.json()["items"] for page in pages))]:
        assert (item["count"], item["size"], "value" in item, item["ttl_seconds"] > 0) == (len(words), MAX_JOINED + 1, False, True)
    (change,) = call("GET", f"changes?since={patched['revision'] - 1}").json()["changes"]
    assert (change["item"]["count"], "value" in change["item"]) == (len(words), False)
    assert exported(alone, tenant.name)[0] == {"a": b'"1"', "jobs": compact(words), "z": b'"2"'}

    assert call("POST", "lists/jobs", json={"op": "pop"}).json()["values"] == [words.pop()]
    assert call("GET", "keys/jobs").content == compact(words)


@pytest.mark.slow
def test_export_imports_again_with_default_limits(alone):
    source, target, rng = alone.new_tenant(), alone.new_tenant(), random.Random(1)
    client = source.client()
    for size in (MAX_JOINED, MAX_JOINED + 1):
        push(client, f"list/{size}", elements(size))
    for start in range(0, 120_000, 10_000):
        client.rpush("long", *range(start, start + 10_000))
    for _ in range(40):
        client.zadd("board", {rng.randbytes(16): rng.random() for _ in range(500)})
    for word in elements(MAX_JOINED + 1):
        client.pipeline().hset("hash", word[:4], word).xadd("events", {"f": word}).execute()
    client.xgroup_create("events", "workers", 0)
    client.xreadgroup("workers", "ann", {"events": ">"}, count=2)
    client.rpush("binary", b"\xff" * (1 << 20))
    client.expire("hash", 3600)
    patch = {"content": "{}", "headers": {"Content-Type": "application/merge-patch+json"}}
    assert alone.request("PATCH", "keys/hash", source.name, **patch).json()["code"] == "collection-too-large"

    export = alone.request("GET", "export", source.name).content
    summary = post(alone, export, target.name).json()
    assert (summary.get("imported"), summary.get("end_seen")) == (7, True), summary
    assert exported(alone, target.name) == joined(export)
    # The two lists that fit `maxValueSize` are imported flat, where an element counts up to 4 bytes less.
    keys, storage = used(alone, source)
    assert used(alone, target)[0] == keys
    assert 0 <= storage - used(alone, target)[1] <= 4 * (len(elements(MAX_JOINED)) + 1)
    for command in ("ZRANGE board 0 -1 WITHSCORES", "XPENDING events workers", "XINFO GROUPS events", "LINDEX long 77777"):
        assert target.client().execute_command(*command.split()) == client.execute_command(*command.split())
    assert alone.request("PUT", "keys/hash", target.name, content="small").status_code == 204
    assert alone.request("DELETE", "keys/events", target.name).headers["kv-existed"] == "true"


@pytest.mark.parametrize(("changes", "other_mib"), [(True, 0), (False, 90), (True, 90)])
@pytest.mark.slow
def test_slow_export_has_one_revision_of_a_key_or_fails(alone, changes, other_mib):
    # More than the socket buffers hold.
    tenant, words = alone.new_tenant(), elements(5 * MAX_JOINED)
    client = tenant.client()
    client.set("a", 1)
    push(client, "jobs", words)
    with alone.http.stream("GET", f"{alone.endpoint(tenant.name)}/export", headers={"Authorization": f"Bearer {tenant.token}"}) as response:
        chunks = response.iter_bytes()
        first = next(chunks)
        if changes:
            client.lpop("jobs", 3)
        for number in range(other_mib):
            client.set("a", bytes([number]) * (1 << 20))
        is_outdated = changes and other_mib
        export = bytearray(first)
        with pytest.raises(httpx.RemoteProtocolError) if is_outdated else contextlib.nullcontext():
            for chunk in chunks:
                export += chunk
    if is_outdated:
        end = json.loads(export.splitlines()[-1])
        assert (end["end"], end["start_after"], end["problem"]["code"]) == (False, "a", "revision-compacted")
    else:
        assert joined(export)[0] == {"a": b'"1"', "jobs": compact(words)}


def test_cut_import_stores_nothing_of_the_key(group):
    tenant = group.new_tenant(maxValueSize=1 << 20)
    tenant.client().set("jobs", "old")
    first, second, third, last = in_parts("jobs", "list", ["a"], ["b"], ["c"])
    for lines, status, cause in [
        ([first, second], 400, "nothing of that key was stored"),
        ([first, {"end": True, "count": 0}], 400, "nothing of that key was stored"),
        ([first, {"key": "other", "value": ""}], 400, "nothing of that key was stored"),
        ([first, *in_parts("other", "list", ["a"])], 400, "nothing of that key was stored"),
        ([first, second, last], 400, "part 2 of this collection must come next"),
        ([first, third, last], 400, "part 1 of this collection must come next"),
        ([last], 400, "part 0 of this collection must come next"),
        ([first, second | typed("set")], 400, "another type"),
        ([first, second | {"value": [1]}], 400, "is not the list"),
        ([first, second | {"ttl": 5}], 400, "put other fields"),
        (in_parts("jobs", "list", []), 400, "no element"),
        ([first, second | {"value": ["x" * (2**20 + 1)]}], 413, "maxValueSize"),
    ]:
        response = post(group, lines, tenant.name)
        assert (response.status_code, cause in response.text) == (status, True), response.text
        assert (tenant.client().get("jobs"), used(group, tenant)) == (b"old", (1, 7))
    assert post(group, [first, second, first, second, third, last], tenant.name).json()["imported"] == 1
    assert tenant.client().lrange("jobs", 0, -1) == [b"a", b"b", b"c"]


def test_upload_continues_on_any_member_and_ignores_a_repeated_part(group, new_tenant):
    tenant = new_tenant(maxKeyLength=8, ttlMaxMs=60_000)
    values = [[f"{part}.{number}" for number in range(1001)] for part in range(3)]
    *parts, last = in_parts("jobs", "list", *values)
    for member, part in zip(group.members, parts, strict=True):
        assert [post(group, [part], tenant.name, member, upload="u").json()["imported"] for _ in range(2)] == [0, 0]
    assert (tenant.client().keys(), exported(group, tenant.name)[0]) == ([], {})
    assert group.request("GET", "keys?count=true", tenant.name).json()["count"] == 0
    assert post(group, [last | {"key": "other"}], tenant.name, upload="u").status_code == 400
    assert post(group, [last], tenant.name, upload="v").status_code == 400
    assert post(group, [last], tenant.name, upload="u").json()["imported"] == 1
    assert exported(group, tenant.name)[0] == {"jobs": compact([word for value in values for word in value])}


def test_parts_obey_conflicts_times_quota_and_prefix_rules(group, new_tenant):
    tenant = new_tenant(quotaStorage=2000)

    def attempt(value, on_conflict="overwrite", **fields):
        body = post(group, in_parts("a/h", "hash", {"a": "1"}, {"b": value}, **fields), tenant.name, on_conflict=on_conflict).json()
        return body.get("code") or (body["imported"], body["skipped"])

    assert attempt("first", "fail", timestamp="2020-01-02T00:00:00Z") == (1, 0)
    before = exported(group, tenant.name), used(group, tenant)
    assert [attempt("x" * 2000, mode) for mode in ("skip", "fail", "overwrite")] == [(0, 1), "key-exists", "storage-quota-exceeded"]
    assert [attempt("x", **{field: "2020-01-01T00:00:00Z"}) for field in ("timestamp", "expires_at")] == [(0, 1)] * 2
    assert (exported(group, tenant.name), used(group, tenant)) == before
    headers = {"Authorization": f"Bearer {issue(group, tenant, 'a/', 'write').token}"}
    for key, status in [("a/s", 200), ("b/s", 403)]:
        body = b"\n".join(map(compact, in_parts(key, "set", ["x"])))
        assert group.request("POST", "import", tenant.name, headers=headers, content=body).status_code == status


def test_import_has_the_limits_of_the_redis_port(group, new_tenant):
    tenant = new_tenant(maxValueSize=1024, maxListLength=3)
    values = {"list": list("abcd"), "hash": {"a": "x" * 1024, "b": "y" * 1024}}
    assert post(group, [{"key": name, **typed(name), "value": value} for name, value in values.items()], tenant.name).is_success
    assert exported(group, tenant.name)[0] == {name: compact(value) for name, value in values.items()}
    for line in ({**typed("hash"), "value": {"a": "x" * 1025}}, {"kind": "json", "value": values["hash"]}):
        assert post(group, [{"key": "k", **line}], tenant.name).status_code == 413


@pytest.mark.slow
def test_scattered_part_takes_several_writes(alone):
    # Each new field has a large neighbour.
    large = [{f"{number:03}": "x" * 100_000 for number in range(start, start + 50)} for start in range(0, 250, 50)]
    small = {f"{number:03}+": "y" for number in range(250)}
    tenant = alone.new_tenant()
    assert post(alone, in_parts("h", "hash", *large, small), tenant.name).json()["imported"] == 1
    assert exported(alone, tenant.name)[0]["h"] == compact(dict(sorted(pair for part in [*large, small] for pair in part.items())))
