"""The size of a hash, set or sorted set decides whether it is paged, and a reader of the feed has no effect on that."""

import itertools
import json
import random

from harness.programs import repeatedly, wait_for
from harness.redis_group import RedisGroup, Tenant
from harness.redis_wire import Wire
from kvfleet import Client

THRESHOLD = 8 << 10
FIELDS = {f"field {number:03}": "v" * 100 for number in range(200)}


def paged_keys(group, tenant):
    """Reads a full copy, which shows how a collection is stored."""
    leader = group.leader()
    tenants = group.admin("POST", "copy/tenants", leader).json()["tenants"]
    storage_id = next(one["id"] for one in tenants if one["name"] == tenant.name)
    *lines, last = map(json.loads, group.admin("POST", "copy/full", leader, json={"tenant": storage_id}).content.splitlines())
    assert not last["end"].get("next"), last
    return {line["key"] for line in lines if "paged" in line}


def revision(group, tenant):
    response = group.request("PUT", "keys/mark", tenant.name, content="x", headers={"Content-Type": "text/plain"})
    return int(response.raise_for_status().headers["KV-Revision"])


def changes(group, tenant, since, key, member=None):
    """Returns the events of a key up to now."""
    end, found = revision(group, tenant), []
    while since < end:
        response = group.request("GET", "changes", tenant.name, member, params={"since": since, "timeout": "0s", "key": key})
        page = response.raise_for_status().json()
        found += page["changes"]
        since = page["revision"]
    return found


def resize(client, size):
    client.hset("hash", mapping={"a": "v" * (size - len('{"a":"","b":""}')), "b": ""})


def test_form_follows_the_size_in_both_directions(group, tenant):
    client = tenant.client()
    assert changes(group, tenant, revision(group, tenant) - 1, "other") == []
    for size in (THRESHOLD, THRESHOLD + 1, THRESHOLD, 2 << 20, 100):
        resize(client, size)
        assert len(group.request("GET", "keys/hash", tenant.name).content) == size
        assert paged_keys(group, tenant) == ({"hash"} if size > THRESHOLD else set()), size


def test_intersections_and_differences_of_sets_of_any_sizes(tenant):
    client, generator = tenant.client(), random.Random(1)
    members = [generator.randbytes(generator.randint(1, 12)) for _ in range(3000)]
    sets = {str(size): set(generator.sample(members, size)) for size in (0, 5, 300, 1000, 2000, 2900)}
    for key, content in sets.items():
        if content:
            client.sadd(key, *content)
    for keys in [*itertools.permutations(sets, 2), *(generator.sample(list(sets), 4) for _ in range(10))]:
        first, *others = (sets[key] for key in keys)
        assert set(client.sinter(keys)) == first.intersection(*others), keys
        assert set(client.sdiff(keys)) == first.difference(*others), keys


def test_transaction_on_120_hashes_of_400_kb_is_the_same_after_a_read_of_the_feed(tmp_path):
    keys = [f"hash {number}" for number in range(120)]
    fields = {f"field {number:02}": "v" * 40_000 for number in range(10)}
    with RedisGroup(tmp_path, size=1, flags=["--memory-limit=512Mi"]) as group:
        group.use_longest_timeout()
        tenant = group.new_tenant()
        client = tenant.client()
        for key in keys:
            client.hset(key, mapping=fields)
            client.hset(key, "n", 0)

        def increment(expected):
            """Returns the number of rows that the transaction has written. Each takes a revision."""
            before, transaction = revision(group, tenant), client.pipeline()
            for key in keys:
                transaction.hincrby(key, "n")
            assert transaction.execute() == [expected] * len(keys)
            return revision(group, tenant) - before

        rows = increment(1)
        assert changes(group, tenant, revision(group, tenant) - 1, "other") == []
        assert [increment(2), increment(3)] == [rows, rows]


def test_paged_and_flat_collections_look_the_same(group):
    paged, flat = group.new_tenant(), group.new_tenant()
    client = paged.client()
    client.hset("hash", mapping=FIELDS | {b"\xff": b"\0"})
    client.sadd("set", *(name * 12 for name in FIELDS))
    client.zadd("zset", {name * 12: -score for score, name in enumerate(FIELDS)})
    # An import stores a value as it is sent.
    lines = group.request("GET", "export", paged.name).content
    group.request("POST", "import", flat.name, content=lines, headers={"Content-Type": "application/x-ndjson"}).raise_for_status()

    seen = []
    for tenant in (paged, flat):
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

    flat.client().pipeline().hdel("hash", b"\xff").sadd("set", "new").zincrby("zset", 1, "new").execute()
    assert paged_keys(group, flat) == {"hash", "set", "zset"}


def test_event_of_a_paged_hash_has_the_value_until_the_next_change(group, tenant):
    client, since = tenant.client(), revision(group, tenant)
    client.hset("hash", mapping=FIELDS)
    client.hset("hash", "n", 0)
    for member in group.members:
        # This waits until the member has both changes.
        group.request("GET", "changes", tenant.name, member, params={"since": revision(group, tenant), "timeout": "0s"}).raise_for_status()
        earlier, latest = changes(group, tenant, since, "hash", member)
        assert (earlier["value_omitted"], earlier["item"]["count"], "value" in earlier["item"]) == (True, len(FIELDS), False)
        assert ("value_omitted" in latest, latest["item"]["value"]) == (False, FIELDS | {"n": "0"})


def test_watch_and_mirror_have_the_value_of_a_paged_hash_that_keeps_changing(group, tenant):
    redis = tenant.client()
    redis.hset("hash", mapping=FIELDS | {"n": 0})
    with (
        Client(group.endpoint(tenant.name, group.entry()), tenant.token) as client,
        repeatedly(lambda: redis.hincrby("hash", "n")),
        client.watch("hash") as watch,
        client.mirror("hash") as mirror,
    ):
        watched = [json.loads(state.value) for state in itertools.islice(watch, 5)]
        mirrored = [json.loads(state["hash"].value) for state in itertools.islice(mirror, 5)]
    for values in (watched, mirrored):
        counts = [int(value.pop("n")) for value in values]
        assert (values, counts) == ([FIELDS] * 5, sorted(set(counts)))


def test_scan_comes_in_parts_above_1_mib_or_an_explicit_value_size(tmp_path):
    tenants = [{"name": "acme"}, {"name": "explicit", "limits": {"maxValueSize": "8Mi"}}]
    with RedisGroup(tmp_path, size=1, tenants=tenants) as group:
        group.use_longest_timeout()
        wait_for("the higher default", lambda: group.request("GET", "usage", "acme").json()["limits"]["maxValueSize"] == 8 << 20)
        for name, size, fields_per_scan in [("acme", 1 << 20, 2), ("acme", (1 << 20) + 1, 1), ("explicit", 2 << 20, 2)]:
            client = Tenant(name, group.token(name), ()).through(group.entry()).client()
            resize(client, size)
            assert len(client.hscan("hash", count=1)[1]) == fields_per_scan, (name, size)


def test_higher_threshold_keeps_every_value_in_the_feed(tmp_path):
    with RedisGroup(tmp_path, size=1) as group:
        tenant = group.new_tenant()
        client = tenant.client()
        client.hset("hash", mapping=FIELDS)
        assert paged_keys(group, tenant) == {"hash"}

        group.members[0].kill()
        group.flags = ["--redis-page-above=1Mi"]
        group.resume(*group.members)
        client, since = tenant.client(), revision(group, tenant)
        expected = [FIELDS | {"n": str(client.hincrby("hash", "n"))} for _ in range(3)]
        assert [change["item"]["value"] for change in changes(group, tenant, since, "hash")] == expected


def test_hash_stays_flat_while_members_of_the_previous_release_may_read_it(tmp_path):
    with RedisGroup(tmp_path, size=1, flags=["--hold-level=true"]) as group:
        tenant = group.new_tenant()
        tenant.client().hset("hash", mapping=FIELDS)
        assert paged_keys(group, tenant) == set()

        group.members[0].kill()
        group.flags = []
        group.resume(*group.members)
        wait_for("level 11", lambda: group.admin("GET", "members").json().get("level") == 11)
        tenant.client().hincrby("hash", "n")
        assert paged_keys(group, tenant) == {"hash"}
