"""A collection that was paged early still behaves like a flat one after a move or a restore."""

import pytest
from harness.shards import checked
from moves.paged import entries

FIELDS = {f"field {number:03}": "v" * 100 for number in range(200)}


def page_early(shard, tenant):
    client = tenant.client()
    client.hset("heavy", "ballast", "b" * 1_000_000)
    for _ in range(9):
        client.hincrby("heavy", "n")
    client.delete("heavy")
    client.hset("hash", mapping=FIELDS)
    assert [line["key"] for line in entries(shard, tenant) if "paged" in line] == ["hash"]


def assert_behaves_like_a_flat_hash(tenant):
    client = tenant.client(decode_responses=True)
    assert client.hscan("hash", count=1) == (0, FIELDS)

    since = checked(tenant.call("GET", "changes", params={"timeout": "0s"}))["revision"]
    counts = [client.hincrby("hash", "n") for _ in range(2)]
    changes = []
    while len(changes) < len(counts):
        page = checked(tenant.call("GET", "changes", params={"since": since}))
        changes += page["changes"]
        since = page["revision"]
    assert [change["item"].get("value") for change in changes] == [FIELDS | {"n": str(count)} for count in counts]


def test_hash_after_a_move(shards, tenant):
    page_early(shards[0], tenant)
    shards.move(tenant.name, 1)
    assert_behaves_like_a_flat_hash(tenant)


@pytest.mark.slow
def test_hash_after_a_restore(site):
    page_early(site.shards[1], site.acme)
    site.back_up()
    site.run("restore")
    assert_behaves_like_a_flat_hash(site.acme)
