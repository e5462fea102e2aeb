"""Collections whose pages are newer than their header, and the shards that 0.5.0 has stopped after a write to one."""

import json
import signal

import pytest
import redis
from compat.sharded_cluster import metric
from harness.programs import RELEASES, TIMEOUT, built, output, wait_for
from harness.shards import Shards, checked
from moves.paged import FLAGS, entries, wait_until_reaped


def fields(size):
    return {b"%04d" % number: b"x" * size for number in range(1_000)}


def tear_collections(shard, tenant):
    """Stores new pages with old headers, as a forced promotion of 0.5.0 does during a round."""
    client = tenant.client()
    client.hset("hash", mapping=fields(30))
    client.rpush("list", *range(5_000))
    headers = [line for line in entries(shard, tenant) if "paged" in line]
    client.hset("hash", mapping=fields(100))
    client.rpush("list", "last")
    pages = [line for line in entries(shard, tenant) if "paged" not in line]
    name = {"id": "torn", "tenant": tenant.name}
    stage = {"storageId": checked(shard.call("POST", "transfers/stage", json=name | {"bytes": 0}))["storageId"]}
    body = "\n".join(json.dumps(line, separators=(",", ":")) for line in pages + headers)
    checked(shard.call("POST", "transfers/load", params=stage, content=body))
    target = {"existing": {"uid": shard.report(tenant.name)["config"]["uid"], "replace": True}}
    commit = {"newestRevision": 0, "target": target, "summary": {"pointMs": 0, "records": 2, "expired": 0}}
    checked(shard.call("POST", "transfers/commit", json=name | stage | commit))


def replace_collections(shard, tenant):
    client = tenant.client()
    assert client.delete("hash") == 1 and client.set("list", "plain")
    client.hset("hash", mapping=fields(300))
    assert (client.hgetall("hash"), client.get("list")) == (fields(300), b"plain")
    assert wait_until_reaped(shard, tenant) == {"hash"}
    client.delete("hash", "list")
    assert shard.report(tenant.name)["usage"] == {"storage": 0, "keys": 0}


def scrub(shard):
    return [checked(shard.call("POST", "scrub", member=member))["clean"] for member in shard.members]


def restart(shard, *members):
    for member in members:
        member.kill(signal.SIGTERM)
    for member in members:
        shard.start(member)


def test_write_to_a_torn_collection_destroys_nothing(tmp_path):
    with Shards(tmp_path, count=1, flags=FLAGS) as shards:
        shard, tenant = shards[0], shards.new_tenant()
        tear_collections(shard, tenant)
        client = tenant.client()
        with pytest.raises(redis.ResponseError, match="damaged.*delete the key"):
            client.hset("hash", mapping=fields(300))
        with pytest.raises(redis.ResponseError, match="damaged"):
            client.pipeline().rename("hash", "renamed").hset("renamed", mapping=fields(300)).execute()
        assert client.hgetall("hash") == fields(100)
        replace_collections(shard, tenant)
        assert scrub(shard) == [True]


def test_shard_that_0_5_0_has_quarantined_returns(tmp_path):
    earlier = [output("dev/before", RELEASES["0.5.0"])]
    flags = [*FLAGS, "--election-timeout=3s", "--log-level=debug"]
    with Shards(tmp_path, count=1, size=3, flags=flags, program=earlier) as shards:
        shard, tenant, other = shards[0], shards.new_tenant(), shards.new_tenant()
        other.client().hset("hash", mapping=fields(50))
        tear_collections(shard, tenant)
        # A member scrubs 10 s after each start. The next write makes its digest wrong, and a scrub would then stop it too early.
        for member in shard.members:
            member.wait_for("the first scrub", lambda member=member: "the scrub found no damage" in member.log.read_text())
        tenant.client().hset("hash", mapping=fields(300))
        other.put(last="acknowledged")
        for member in shard.members:
            assert other.through(member).call("GET", "keys/last").text == "acknowledged"
        restart(shard, *shard.members)
        assert [member.process.wait(TIMEOUT) for member in shard.members] == [1, 1, 1]
        restart(shard, *shard.members)
        assert [metric(shard, member, "quarantined") for member in shard.members] == [1, 1, 1]

        # All members stop for the upgrade. Two of them serve, but the correction needs the scrub of the third.
        *upgraded, last = shard.members
        last.kill(signal.SIGTERM)
        shard.program = [built("kvnode")]
        restart(shard, *upgraded)
        for member in upgraded:
            assert checked(shard.call("POST", "scrub", member=member)) == {"clean": False, "correctedAtMs": 0}
        for member in upgraded:
            member.wait_for("the comparison", lambda member=member: "keeps serving with a wrong digest" in member.log.read_text())
            assert metric(shard, member, "digest_mismatch") == 1
        other.put(during="the alert")

        shard.start(last)
        shard.wait_until_serving()
        for member in shard.members:
            member.wait_for("the correction", lambda member=member: metric(shard, member, "digest_corrected_timestamp_seconds"))
        wait_for("the end of the mismatch", lambda: not any(metric(shard, member, "digest_mismatch") for member in shard.members))
        assert other.client().hgetall("hash") == fields(50)
        other.client().hset("hash", mapping=fields(200))
        replace_collections(shard, tenant)

        for member in shard.members:
            member.kill()
        shard.resume(*shard.members)
        assert scrub(shard) == [True, True, True]
        assert metric(shard, last, "digest_corrected_timestamp_seconds") > 0
        assert other.client().hgetall("hash") == fields(200)
        assert other.client().mget("last", "during") == [b"acknowledged", b"the alert"]
        assert list(shard.directory.glob("*/damaged-*")) == []
