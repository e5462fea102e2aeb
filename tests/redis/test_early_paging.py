"""Medium collections are paged without a setting, and programs that scan them or follow the feed see no difference."""

import itertools
import json

import pytest
from harness.programs import built, repeatedly, wait_for
from harness.redis_group import RedisGroup, Tenant
from harness.redis_wire import Wire

STREAM = {"Accept": "application/x-ndjson"}
#: A hash with this value has exactly 1 MiB, and eight rewrites of it start early paging.
BALLAST = "b" * ((1 << 20) - len('{"ballast":"","n":"0"}'))
FIELDS = {f"field {number:03}": "v" * 100 for number in range(200)}


def paged_keys(group, tenant):
    """Reads a full copy, which shows how a collection is stored."""
    leader = group.leader()
    tenants = group.admin("POST", "copy/tenants", leader).json()["tenants"]
    storage_id = next(one["id"] for one in tenants if one["name"] == tenant.name)
    *lines, last = map(json.loads, group.admin("POST", "copy/full", leader, json={"tenant": storage_id}).content.splitlines())
    assert not last["end"].get("next"), last
    return {line["key"] for line in lines if "paged" in line}


def rewrite(client, times=8):
    client.hset("heavy", mapping={"ballast": BALLAST, "n": 0})
    for number in range(times):
        client.hset("heavy", "n", 1 + number % 9)
    client.delete("heavy")


def start_paging(group, tenant):
    """Leaves the tenant with the paged hash `hash`. Returns a client, and a revision from before the hash."""
    client = tenant.client()
    rewrite(client)
    before = revision(group, tenant)
    client.hset("hash", mapping=FIELDS)
    assert paged_keys(group, tenant) == {"hash"}
    return client, before


def revision(group, tenant):
    response = group.request("PUT", "keys/mark", tenant.name, content="x", headers={"Content-Type": "text/plain"})
    return int(response.raise_for_status().headers["KV-Revision"])


def poll(group, tenant, since, member=None, **params):
    return group.request("GET", "changes", tenant.name, member, params={"since": since, "timeout": "0s", **params})


def values(group, tenant, since, member=None, prefix="hash"):
    """Follows the feed up to now, as a program that needs every value does."""
    end, found = revision(group, tenant), []
    while since < end:
        page = poll(group, tenant, since, member, prefix=prefix).raise_for_status().json()
        found += [change["item"]["value"] for change in page["changes"] if change["type"] == "put"]
        since = page["revision"]
    return found


def assert_changes_have_values(group, tenant, client, member=None):
    since = revision(group, tenant)
    current = {name.decode(): value.decode() for name, value in client.hgetall("hash").items()}
    counts = [client.hincrby("hash", "n") for _ in range(3)]
    assert values(group, tenant, since, member) == [current | {"n": str(count)} for count in counts]
    assert paged_keys(group, tenant) == set()


def test_paging_starts_at_8_mib_of_rewrites_and_above_16_kib(group, tenant):
    client, other = tenant.client(), group.new_tenant()

    def store(client, key, size):
        client.hset(key, "f", "v" * (size - len('{"f":""}')))

    rewrite(client, 7)
    store(client, "before", 20_000)
    rewrite(client, 1)
    store(client, "at", 16 << 10)
    store(client, "above", (16 << 10) + 1)
    store(other.client(), "above", (16 << 10) + 1)
    assert (paged_keys(group, tenant), paged_keys(group, other)) == ({"above"}, set())

    client.hset("before", "g", "")
    store(client, "above", 1024)
    assert paged_keys(group, tenant) == {"before"}


def test_paged_and_flat_collections_look_the_same(group):
    paged, flat = group.new_tenant(), group.new_tenant()
    rewrite(paged.client())
    seen = []
    for tenant in (paged, flat):
        client = tenant.client()
        client.hset("hash", mapping=FIELDS | {b"\xff": b"\0"})
        client.sadd("set", *(name * 12 for name in FIELDS))
        client.zadd("zset", {name * 12: -score for score, name in enumerate(FIELDS)})
        scans = Wire(tenant).pipeline("HSCAN hash 0 COUNT 1", "SSCAN set 0 MATCH *7", "ZSCAN zset 0")
        assert [(cursor, len(items)) for cursor, items in scans] == [(b"0", 402), (b"0", 20), (b"0", 400)]

        reads = [group.request("GET", f"keys/{key}", tenant.name) for key in ("hash", "set", "zset")]
        patches = [
            group.request("PATCH", "keys/hash", tenant.name, headers={"If-Match": reads[0].headers["ETag"], "KV-Meta-Owner": "ann"})
            for _ in range(2)
        ]
        assert [patch.is_success for patch in patches] == [True, False]
        *exported, _ = map(json.loads, group.request("GET", "export", tenant.name).text.splitlines())
        records = [[item.get(name) for name in ("key", "kind", "value", "content_type", "meta")] for item in exported]
        seen.append((scans, [(read.content, read.headers["Content-Type"]) for read in reads], records, group.used(tenant)))
    assert seen[0] == seen[1]
    assert (paged_keys(group, paged), paged_keys(group, flat)) == ({"hash", "set", "zset"}, set())


def test_reader_on_a_follower_keeps_collections_flat(group, tenant):
    client, follower = tenant.client(), group.entry()
    poll(group, tenant, revision(group, tenant), follower, prefix="other").raise_for_status()
    group.set_limits(tenant.name, quotaKeys=99)
    rewrite(client)
    client.hset("hash", mapping=FIELDS)
    assert_changes_have_values(group, tenant, client, follower)


def test_late_reader_gets_one_410_and_then_every_value(group, tenant):
    client, before = start_paging(group, tenant)
    client.hset("hash", "n", 0)
    end = revision(group, tenant)

    for member in group.members:
        # This waits until the member has both changes.
        poll(group, tenant, end, member).raise_for_status()
        page = poll(group, tenant, before - 1, member).json()
        assert [change["key"] for change in page["changes"]] == ["mark"]
        assert poll(group, tenant, before, member).json()["code"] == "revision-compacted"
    # A client reconnects forever to a stream that starts with 200.
    problem = group.request("GET", "changes", tenant.name, params={"since": before}, headers=STREAM)
    assert problem.status_code == 410
    assert values(group, tenant, before, prefix="mark") == ["x", "x"]

    rewrite(client)
    client.hset("hash", "n", 1)
    assert values(group, tenant, problem.json()["oldest_revision"]) == [FIELDS | {"n": "1"}]
    assert_changes_have_values(group, tenant, client)


def test_renamed_collection_becomes_flat(group, tenant):
    client, _ = start_paging(group, tenant)
    since = revision(group, tenant)
    poll(group, tenant, since).raise_for_status()
    client.rename("hash", "hash 2")
    client.delete("hash 2")
    assert values(group, tenant, since) == [FIELDS]


def test_stream_that_starts_beside_a_writer_has_every_value(group, tenant):
    client, _ = start_paging(group, tenant)
    client.hset("hash", "n", 0)
    url = f"{group.endpoint(tenant.name, group.entry())}/changes?initial=true&prefix=hash"
    headers = STREAM | {"Authorization": f"Bearer {tenant.token}"}
    with repeatedly(lambda: client.hincrby("hash", "n")), group.http.stream("GET", url, headers=headers) as stream:
        events = (event for event in map(json.loads, stream.raise_for_status().iter_lines()) if event["type"] != "bookmark")
        initial, *changes = (event["item"]["value"] for event in itertools.islice(events, 20))
    first = int(changes[0]["n"])
    assert first <= int(initial["n"]) + 1
    assert changes == [FIELDS | {"n": str(first + number)} for number in range(19)]


def test_large_collection_keeps_its_cursors_and_its_events(group, tenant):
    client, since = start_paging(group, tenant)
    client.hset("large", mapping={"ballast": BALLAST, "n": 10})
    client.hset("large", "n", 11)
    assert len(client.hscan("large", count=1)[1]) == 1
    first = poll(group, tenant, since, prefix="large", limit=1).raise_for_status().json()["changes"][0]["item"]
    assert (first["count"], "value" in first) == (2, False)


@pytest.mark.parametrize(("limits", "threshold"), [({}, 1 << 20), ({"maxValueSize": 2 << 20}, 2 << 20)])
def test_default_value_size_does_not_raise_the_threshold(group, limits, threshold):
    client = group.new_tenant(**limits).client()
    for size, fields_per_scan in [(threshold, 2), (threshold + 1, 1)]:
        client.hset("hash", mapping={"a": "v" * (size - len('{"a":"","b":""}')), "b": ""})
        assert len(client.hscan("hash", count=1)[1]) == fields_per_scan


def test_explicit_8_mib_keeps_a_hash_flat_that_the_default_pages(tmp_path):
    tenants = [{"name": "acme"}, {"name": "explicit", "limits": {"maxValueSize": "8Mi"}}]
    fields = {"a": "a" * (1 << 20), "b": "b" * (1 << 20)}
    with RedisGroup(tmp_path, size=1, tenants=tenants) as group:
        group.use_longest_timeout()
        wait_for("the higher default", lambda: group.request("GET", "usage", "acme").json()["limits"]["maxValueSize"] == 8 << 20)
        for name, is_flat in [("acme", False), ("explicit", True)]:
            tenant = Tenant(name, group.token(name), ()).through(group.entry())
            client = tenant.client()
            since = revision(group, tenant)
            client.hset("hash", mapping=fields)
            client.hset("hash", "c", "later")

            old = poll(group, tenant, since, prefix="hash", limit=1).raise_for_status().json()["changes"][0]["item"]
            assert old.get("value") == (fields if is_flat else None), name
            assert paged_keys(group, tenant) == (set() if is_flat else {"hash"})
            assert (client.hscan("hash", count=1)[0] == 0) == is_flat


def test_fixed_threshold_prevents_early_paging(tmp_path):
    with RedisGroup(tmp_path, size=1, flags=["--redis-page-above=1Mi"]) as group:
        tenant = group.new_tenant()
        client = tenant.client()
        rewrite(client)
        client.hset("hash", mapping=FIELDS)
        assert_changes_have_values(group, tenant, client)


def test_only_a_tenant_with_a_reader_causes_the_warning(tmp_path):
    with RedisGroup(tmp_path, size=1) as group:
        unread, read = group.new_tenant(), group.new_tenant()
        poll(group, read, revision(group, read)).raise_for_status()
        for tenant, reason in [(unread, None), (read, "CollectionsRewritten")]:
            wire = Wire(tenant)
            wire("HSET", "hash", "large", "v" * 70_000)
            assert [wire("HINCRBY hash n 1") for _ in range(101)][-1] == ":101"
            assert group.admin("GET", "members").json().get("reason") == reason
        wait_for("the warning", lambda: "change feed is read" in group.members[0].log_tail())


def test_long_writes_page_early_and_become_flat(tmp_path):
    with RedisGroup(tmp_path, size=1, program=["env", "KVFLEET_TEST_SLICE_ROWS=3", built("kvnode")]) as group:
        tenant = group.new_tenant()
        client, before = start_paging(group, tenant)
        client.hset("hash", "n", 0)
        assert poll(group, tenant, before).status_code == 410
        assert_changes_have_values(group, tenant, client)


@pytest.mark.slow
def test_paging_and_its_end_survive_a_restart_of_all_members(tmp_path):
    with RedisGroup(tmp_path) as group:
        unread, read = group.new_tenant(), group.new_tenant()
        start_paging(group, unread)
        client, before = start_paging(group, read)
        client.hset("hash", "n", 0)
        assert poll(group, read, before).status_code == 410

        for member in group.members:
            member.kill()
        group.resume(*group.members)

        unread.client().hset("second", mapping=FIELDS)
        assert paged_keys(group, unread) == {"hash", "second"}
        client = read.client()
        rewrite(client)
        assert_changes_have_values(group, read, client)
        assert poll(group, read, before).status_code == 410
