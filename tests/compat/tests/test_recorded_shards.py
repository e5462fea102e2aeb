"""The Redis data and the moves that each release has written (tests/compat/make-shards) work in this version.

The tests use only the ports of the members, so they do not depend on the row format.
"""

from dataclasses import replace

import pytest
from compat import accounts, redis_data
from compat.recording import as_recorded
from compat.sharded_cluster import Cluster, contents, count_once
from harness.programs import RELEASES, built
from harness.redis_wire import Wire, kinds
from moves.paged import entries

# Earlier releases have neither.
pytestmark = pytest.mark.parametrize("release", [version for version in RELEASES if version not in ("0.1.0", "0.2.0", "0.3.0")])


@pytest.fixture
def stored(unpack, tmp_path):
    with Cluster(built("kvnode"), tmp_path, recorded=unpack("shards")) as cluster:
        yield cluster


def assert_contents(tenant, recorded):
    for port, found in contents(tenant).items():
        assert found and found == recorded["contents"][tenant.name][port], f"{tenant.name} on the {port} port"


def change_large_collections(tenant, new=b"\xff\x00new"):
    """Removes an element from the middle of each, and adds one at an end. Returns the digests that all keys must then have."""
    wire = Wire(tenant)
    keys = redis_data.read(wire)
    fields, items = keys[0, b"large:hash"].words, keys[0, b"large:list"].words
    members, ranking = keys[3, b"large:set"].words, keys[3, b"large:zset"].words
    middle = 2000
    steps = [
        (["SELECT", 0], "+OK"),
        (["HDEL", "large:hash", fields[middle]], ":1"),
        (["HSET", "large:hash", fields[0], new, new, new], ":1"),
        (["LREM", "large:list", 1, items[middle]], ":1"),
        (["RPUSH", "large:list", new], f":{len(items)}"),
        (["SELECT", 3], "+OK"),
        (["SREM", "large:set", members[middle]], ":1"),
        (["SADD", "large:set", members[0], new], ":1"),
        (["ZREM", "large:zset", ranking[middle]], ":1"),
        (["ZADD", "large:zset", "-2.5", new], ":1"),
    ]
    assert wire.pipeline(*(command for command, _ in steps)) == [reply for _, reply in steps]
    del fields[middle : middle + 2], items[middle], members[middle], ranking[middle : middle + 2]
    fields[1] = new
    fields.extend([new, new])
    items.append(new)
    members.append(new)
    ranking[:0] = [new, b"-2.5"]
    return redis_data.digests(keys)


def test_stored_redis_data_is_unchanged_and_writable(stored):
    tenant = stored.recorded_tenant("redis")
    assert_contents(tenant, stored.recorded)
    # This element takes each collection above 1 MiB, so that it is paged at any feature level.
    expected = change_large_collections(tenant, b"\xff\x00new" * 1000)
    stored[0].member().kill()
    stored[0].resume(*stored[0].members)
    assert redis_data.digests(redis_data.read(Wire(tenant))) == expected


def test_moved_tenants_are_unchanged_and_interrupted_moves_finish(stored):
    recorded = stored.recorded
    assert as_recorded(stored.reports(), recorded["shards"]) == recorded["shards"]
    moved = stored.recorded_tenant("moved")
    assert count_once(moved) == 1
    reader = Wire(replace(moved, token=recorded["issuedToken"]))
    assert kinds(reader.pipeline("TYPE first:hash", "TYPE second:hash")) == ["+hash", "-NOPERM"]
    login = {"tenant": "moved", "username": "ada", "password": accounts.PASSWORD}
    assert stored.http.post(f"{moved.member.url}/api/v1/auth/login", json=login).status_code == 200
    # A tenants file must not create the tenant again on its source.
    assert "is moving" in stored[0].admin("PUT", "tenants/moved", json=stored[1].report("moved")["config"]).text

    interrupted = ["after-copy", "after-leave", "after-commit"]
    for name in interrupted:
        stored.finish_move(name)
    assert stored[0].moves() == stored[1].moves() == []
    for name in ["moved", "moved-in-log", *interrupted]:
        assert stored[0].report(name) is None
        assert_contents(stored.recorded_tenant(name), recorded)


@pytest.mark.parametrize(("repository", "point"), [("plain", 0), ("encrypted", 1)])
def test_restored_redis_data_is_unchanged_and_writable(unpack, tmp_path, repository, point):
    recorded = unpack("shards-backup")["points"][point]
    with Cluster(built("kvnode"), tmp_path, count=1) as cluster:
        cluster.kvbackup("restore", "--shards=1", f"--repository={repository}", "--identity=identity.txt", f"--time={recorded['time']}")
        moved = cluster.new_tenant(name="moved")
        assert_contents(moved, recorded)
        # Each release has stored this hash of 75 KiB flat.
        assert Wire(moved)("HSET large:hash new value") == ":1"
        assert "large:hash" in [line["key"] for line in entries(cluster[0], moved) if "paged" in line]

        tenant = cluster.new_tenant(name="redis")
        assert_contents(tenant, recorded)
        expected = change_large_collections(tenant)
        assert redis_data.digests(redis_data.read(Wire(tenant))) == expected
