"""A write of many log entries is applied whole or not at all when its leader is killed, also in the feed, the backup and a standby."""

import json
import random
from collections import Counter

import pytest
from backups.standby.regions import export, put_tenant
from harness.programs import wait_for
from harness.redis_wire import Wire
from harness.shards import checked
from harness.sizes import scaled

pytestmark = pytest.mark.slow

KILLS = scaled(4)
KEYS = 9_000
#: Sets every key, and every element of a paged list, to the same generation.
#: It uses few commands, because on a busy machine each one waits for the CPU in both the member and the script's process.
SCRIPT = f"""
for base = 0, {KEYS} - 1, 100 do
  local absent, records, elements = {{}}, {{}}, {{}}
  for i = 1, 100 do
    absent[i], elements[i] = 'absent' .. (base + i), ARGV[1]
    records[2 * i - 1], records[2 * i] = 'k' .. (base + i), ARGV[1]
  end
  redis.call('DEL', unpack(absent))
  redis.call('MSET', unpack(records))
  redis.call('RPUSH', 'list', unpack(elements))
end
redis.call('LTRIM', 'list', -{KEYS}, -1)
"""


def generation(exported):
    *records, _ = map(json.loads, exported.splitlines())
    values = {record["key"]: record["value"] for record in records if record["key"] != "first"}
    counts = Counter(values.pop("list")) + Counter(values.values())
    assert list(counts.values()) == [2 * KEYS], counts
    return next(iter(counts))


def changes(tenant, since):
    return checked(tenant.call("GET", "changes", params={"since": since, "limit": 1_000, "prefix": "k", "timeout": "0s"}))["changes"]


def test_killed_leader_leaves_all_or_nothing(regions):
    regions.primary = regions.new_cluster(size=3)
    shard, rng, outcomes = regions.start().primary[0], random.Random(1), Counter()
    shard.use_longest_timeout()
    tenant = put_tenant(shard, "acme", maxBatchOperations=10_000)
    assert Wire(tenant)("EVAL", SCRIPT, 0, current := "g") == "$-1"
    follower = regions.following()

    def last_index(member):
        return shard.admin("GET", "members", member).json()["lastLogIndex"]

    for number in range(KILLS):
        leader, survivor = shard.leader(), tenant.through(shard.followers()[0])
        since = int(survivor.call("PUT", "keys/first", content="v").headers["KV-Revision"])
        # The write has about 36 entries before its seal, and as many after it.
        target = last_index(leader) + (rng.randrange(40, 60) if number % 2 else rng.randrange(1, 40))
        wire = Wire(tenant.through(leader))
        wire.send(["EVAL", SCRIPT, 0, new := f"g{number}"])
        wait_for("the entries", lambda leader=leader, target=target: any(last_index(leader) >= target for _ in range(999)))
        leader.kill()
        is_acknowledged = wire.read() == "$-1"
        follower.catch_up(regions.back_up())
        found = generation(export(survivor))
        assert found == generation(regions.run("export", "--tenant=acme"))
        assert found == new or (found == current and not is_acknowledged)
        events = Counter()
        while page := changes(survivor, since):
            events.update(event["item"]["value"] for event in page)
            since = page[-1]["revision"]
        assert events == ({new: KEYS} if found == new else {})
        outcomes[found == new, is_acknowledged] += 1
        current = found
        shard.resume(leader)

    print(f"applied, acknowledged: {dict(outcomes)}")
    assert outcomes[True, False] > 0
    assert outcomes[False, False] > 0
    for copy in (tenant, regions.force_after(follower)["acme"]):
        assert generation(export(copy)) == current
        assert Wire(copy)("RPUSH list more") == f":{KEYS + 1}"
