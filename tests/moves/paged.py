"""Writes paged collections through the Redis port, and reads their pages through the admin port."""

import json
from typing import Any

from compat import redis_data
from harness.programs import wait_for
from harness.redis_wire import Wire
from harness.shards import Shard, Tenant, checked
from moves.site import Site
from moves.stepping import stored

FLAGS = ["--redis-page-above=16Ki"]
ELEMENTS = [b"%03d" % number * 30 for number in range(200)]


def storage_id(shard: Shard, tenant: Tenant) -> int:
    return next(one["id"] for one in checked(shard.call("POST", "copy/tenants"))["tenants"] if one["name"] == tenant.name)


def entries(shard: Shard, tenant: Tenant) -> list[Any]:
    """Returns the lines of a full copy of at most 4 MiB."""
    response = shard.call("POST", "copy/full", json={"tenant": storage_id(shard, tenant)})
    *lines, last = map(json.loads, response.content.splitlines())
    assert not last["end"].get("next"), last
    return [line for line in lines if "key" in line]


def wait_until_reaped(shard: Shard, tenant: Tenant) -> set[str]:
    """Waits until exactly the reachable pages exist. Returns the keys of their owners."""

    def reachable(pages: dict[str, Any], collection: int, number: int) -> set[str]:
        key = f"\0{collection:016x}.{number:016x}"
        height, children = pages[key]
        return {key}.union(*(reachable(pages, collection, child[1]) for child in children if height))

    def is_reaped() -> bool:
        lines = entries(shard, tenant)
        pages = {line["key"]: line["value"] for line in lines if line["key"].startswith("\0")}
        needed = set()
        for owner in (line for line in lines if "paged" in line):
            has_index = any(name in owner.get("content_type", "") for name in ("zset", "stream"))
            needed.update(*(reachable(pages, owner["paged"]["id"], root) for root in range(1 + has_index)))
        return needed == pages.keys()

    wait_for("the removal of unowned pages", is_reaped)
    return {line["key"] for line in entries(shard, tenant) if "paged" in line}


def back_up_and_restore(site: Site) -> str:
    """Restores a full copy and an increment after one owner has expired. Returns the output of the restore, which has 5 records."""
    tenant = site.other
    client = tenant.client()
    redis_data.write(Wire(tenant), redis_data.large(100, -1))
    for key in ("renamed", "deleted", "expired"):
        client.rpush(key, *ELEMENTS)
    site.back_up()

    client.hset("large:hash", "in a row of its own", b"\xff" * 2_000)
    client.lpop("large:list", 30)
    checked(tenant.call("POST", "lists/large:list", json={"op": "pop"}))
    client.rename("renamed", "new name")
    client.delete("deleted")
    client.pexpire("expired", 1_000)
    site.back_up()
    wait_for("the expiry", lambda: not client.exists("expired"))
    expected = stored(tenant), redis_data.read(Wire(tenant))

    client.flushall()
    output = site.run("restore").stdout
    assert (stored(tenant), redis_data.read(Wire(tenant))) == expected
    assert tenant.client().rpop("new name") == ELEMENTS[-1]
    assert len(wait_until_reaped(site.shards[0], tenant)) == 5
    owners = [line for line in entries(site.shards[0], tenant) if "paged" in line]
    charges = sum(len(line["key"].encode()) + line["paged"]["bytes"] for line in owners)
    assert site.shards[0].report(tenant.name)["usage"] == {"storage": charges, "keys": 5}
    return output
