"""The pages of large collections stay hidden, follow their key through backups and moves, and are removed after it."""

import json
import signal

import pytest
import redis
from harness.programs import output, wait_for
from harness.shards import Shards, checked
from moves.paged import ELEMENTS, FLAGS, back_up_and_restore, entries, wait_until_reaped
from moves.site import Site
from moves.stepping import stopped_after


@pytest.fixture(scope="module")
def shards(tmp_path_factory):
    with Shards(tmp_path_factory.mktemp("pages"), flags=FLAGS) as started:
        yield started
        for member in started.members:
            assert member.process.poll() is None, member.log_tail()


def restart(shard, *flags):
    shard.member().kill()
    shard.flags = [*FLAGS, *flags]
    shard.resume(*shard.members)


def test_backup_restores_pages_and_does_not_count_them(new_shards):
    assert ": 5 records" in back_up_and_restore(Site(new_shards(flags=FLAGS)))


def test_move_keeps_the_pages_of_a_key_that_has_expired_only_on_the_target(shards, tenant):
    client = tenant.client()
    for key in ("persisted", "renamed", "deleted"):
        client.rpush(key, *ELEMENTS)
    client.pexpire("persisted", 2_000)
    with stopped_after("copy", shards, tenant.name) as mover:
        # On an overloaded machine, the key may have expired on the source too.
        kept = {"new name", "persisted"} if client.persist("persisted") else {"new name"}
        # The progress includes the pages, which arrive before their owners.
        assert checked(shards[1].step(mover.id, tenant.name, "read"))["bytes"] > shards[0].report(tenant.name)["usage"]["storage"]
        client.rename("renamed", "new name")
        client.delete("deleted")
        wait_for("the expiry in the stage", lambda: checked(shards[1].step(mover.id, tenant.name, "read"))["keys"] < 3)
        mover.finish()
    assert wait_until_reaped(shards[1], tenant) == kept
    assert all(tenant.client().lrange(key, 0, -1) == ELEMENTS for key in kept)


def test_pages_are_removed_after_their_key(shards, tenant):
    cache = shards.new_tenant(quotaKeys=2, eviction="LeastRecentlyUsed")
    for key in ("evicted", "second", "third"):
        cache.client().rpush(key, *ELEMENTS)
    client = tenant.client()
    keys = {"deleted", "overwritten", "expired", "range/a", "drained", "kept"}
    for key in keys:
        client.rpush(key, *ELEMENTS)
    assert wait_until_reaped(shards[0], tenant) == keys
    client.delete("deleted")
    tenant.put(overwritten="flat")
    client.pexpire("expired", 1)
    checked(tenant.call("DELETE", "keys", params={"prefix": "range/"}))
    client.lpop("drained", len(ELEMENTS))
    wait_for("the sweep", lambda: wait_until_reaped(shards[0], tenant) == {"kept"})
    assert wait_until_reaped(shards[0], cache) == {"second", "third"}
    assert client.lrange("kept", 0, -1) == ELEMENTS


def test_tenant_cannot_delete_pages_faster_than_they_are_reaped(shards, tenant):
    client = tenant.client()
    for _ in range(6):
        client.pipeline().delete("queue").rpush("queue", *[b"v" * 600] * 1000).execute()
    # The last write leaves the list that it has replaced. On an overloaded machine, a part of an earlier one may remain too.
    assert 1000 < len(entries(shards[0], tenant)) < 3100


def test_pages_are_hidden_from_requests_and_feeds(shards, tenant):
    client = tenant.client()
    client.hset("hash", mapping=dict.fromkeys(ELEMENTS, "a"))
    client.hset("hash", ELEMENTS[0], "b")
    client.rpush("list", *ELEMENTS)
    before = entries(shards[0], tenant)
    for method in ("GET", "PUT", "DELETE"):
        assert tenant.call(method, "keys", params={"key": before[0]["key"]}).status_code == 400
    checked(tenant.call("DELETE", "keys", params={"prefix": "\0"}))
    assert (client.delete(before[0]["key"]), client.dbsize(), client.keys()) == (0, 2, [b"hash", b"list"])
    assert entries(shards[0], tenant) == before

    def feed():
        changes = checked(tenant.call("GET", "changes", params={"since": before[0]["create_revision"] - 1}))["changes"]
        return [(change["key"], change["item"].get("value") or change["item"]["count"]) for change in changes]

    expected = [("hash", 200), ("hash", tenant.records()["hash"]), ("list", 200)]
    assert feed() == expected
    # The feed then comes from the history's files.
    shards[0].member().kill(signal.SIGTERM)
    shards[0].resume(*shards[0].members)
    assert feed() == expected


@pytest.mark.parametrize("replacement", [None, {"not": "a page"}, [0, ["too few"]]])
def test_damaged_page_fails_only_its_commands(shards, tenant, replacement):
    tenant.client().rpush("queue", *ELEMENTS)
    lines = entries(shards[0], tenant)
    lines[1:2] = [lines[1] | {"value": replacement}] if replacement else []
    name = {"id": "damage", "tenant": tenant.name}
    stage = {"storageId": checked(shards[0].call("POST", "transfers/stage", json=name | {"bytes": 0}))["storageId"]}
    body = "\n".join(json.dumps(line, separators=(",", ":")) for line in lines)
    checked(shards[0].call("POST", "transfers/load", params=stage, content=body))
    target = {"existing": {"uid": shards[0].report(tenant.name)["config"]["uid"], "replace": True}}
    commit = {"newestRevision": 0, "target": target, "summary": {"pointMs": 0, "records": 1, "expired": 0}}
    checked(shards[0].call("POST", "transfers/commit", json=name | stage | commit))

    client = tenant.client()
    for command in (["LPOP", "queue"], ["LPUSH", "queue", "x"], ["LRANGE", "queue", 0, -1]):
        with pytest.raises(redis.ResponseError, match="damaged"):
            client.execute_command(*command)
    for response in (tenant.call("GET", "keys/queue"), tenant.call("POST", "lists/queue", json={"op": "pop", "count": 200})):
        assert (response.status_code, "damaged" in response.json()["detail"]) == (500, True), response.text
    for resource in ("keys", "keys?key=queue&key=other", "export"):
        assert 'key "queue": the stored collection is damaged' in tenant.call("GET", resource).json().get("detail", "")
    assert len(checked(tenant.call("GET", "keys?keys_only=true"))["items"]) == 1
    assert (client.rpop("queue"), client.delete("queue")) == (ELEMENTS[-1], 1)


def test_queue_drains_on_a_full_disk_and_its_tenant_is_reaped(new_shards):
    shards = new_shards(count=1, flags=FLAGS)
    shard, tenant = shards[0], shards.new_tenant()
    tenant.client().rpush("queue", *ELEMENTS)
    restart(shard, "--disk-reserve=1000Ti")
    wait_for("the refusal of writes", lambda: tenant.call("PUT", "keys/other", content="v").status_code == 507)
    with pytest.raises(redis.ResponseError):
        tenant.client().rpush("queue", "x")
    assert tenant.client().lpop("queue", 20) == ELEMENTS[:20]
    assert checked(tenant.call("POST", "lists/queue", json={"op": "pop", "count": 200}))["count"] == 0
    assert tenant.records()["queue"] == []

    uid = shard.report(tenant.name)["config"]["uid"]
    assert shard.call("DELETE", f"tenants/{tenant.name}", params={"mode": "delete", "uid": uid}).is_success

    def log_with_last_reap():
        (member,) = shard.members
        member.kill()
        log = output(*shards.program, "dump-log", f"--data-dir={shard.directory / member.name}")
        shard.resume(member)
        return '"isLast":true' in log and log

    log = wait_for("the last reap", log_with_last_reap)
    assert '"op":"putPaged"' in log and ELEMENTS[0].decode() not in log
