"""Commands follow a tenant that `kvbackup move` takes to another shard."""

import pytest
from harness.cli.streams import Lines, Relay
from harness.programs import TIMEOUT, repeatedly, wait_for
from harness.shards import Shards


@pytest.fixture(scope="module")
def shards(tmp_path_factory):
    with Shards(tmp_path_factory.mktemp("shards"), flags=["--tenant-metrics=5"]) as started:
        yield started


def as_tenant(command, tenant):
    return command.with_env(KVFLEET_ENDPOINT=tenant.endpoint, KVFLEET_TOKEN=tenant.token)


def report(command, shards, *arguments):
    """Repeats a command until it has heard from all members, which can miss its deadline on an overloaded machine."""

    def attempt():
        result = command(*arguments, *shards[0].admin_flags(shards.members), "-o", "json", code=None)
        return result.code == 0 and not (document := result.json())["warnings"] and not document.get("missing") and document

    return wait_for(f"the output of {arguments[0]}", attempt)


def test_tenant_that_has_left_is_counted_once(command, shards):
    tenant = shards.new_tenant()
    tenant.put(a="1")
    with shards.mover(tenant.name, "--to=1", "--linger=1h", "--freeze=30s"):
        wait_for("the commit", lambda: shards.shard_of(tenant.name) == 1)
        status = report(command, shards, "status")
    assert [(one["shard"], one["keys"]) for one in status["tenants"] if one["name"] == tenant.name] == [(1, 1)]
    assert status["tenantCount"] == len(status["tenants"])
    assert [(move["tenant"], move["from"], move["to"], move["phase"]) for move in status["moves"]] == [(tenant.name, 0, 1, "Finishing")]


def test_shards_orders_tenants_by_size_or_load(command, shards):
    busy, large = shards.new_tenant(), shards.new_tenant(1)
    large.put(a="x" * 900_000)
    shards.move(busy.name, 1)

    def first(order):
        return report(command, shards, "shards", "--interval=300ms", "--sort-by", order)["items"][1]["tenants"][0]["name"]

    with repeatedly(lambda: busy.request("GET", "keys/missing"), 0.01):
        assert first("size") == large.name
        wait_for("the load", lambda: first("load") == busy.name)


def test_watch_ends_at_a_move_and_starts_again_with_the_same_token(command, shards):
    tenant = shards.new_tenant()
    kv = as_tenant(command, tenant)
    kv("put", "a", "1")
    with kv.background("watch") as process:
        assert "Watching" in Lines(process.stderr).next()
        shards.move(tenant.name, 1)
        stderr = process.communicate(timeout=TIMEOUT)[1].decode()
        assert process.returncode == 4 and "move" in stderr and "--initial" in stderr, stderr
    with kv.background("watch", "--initial") as process:
        lines = Lines(process.stdout)
        assert lines.next().endswith("\tinitial\ta\t1")
        kv("put", "b", "2")
        assert lines.next().endswith("\tput\tb\t2")


def test_export_across_a_move_fails_and_can_be_repeated(command, shards, tmp_path):
    tenant = shards.new_tenant(name="acme")
    tenant.put(**dict.fromkeys("abcd", "x" * 50_000))
    kv = as_tenant(command, tenant)
    with Relay(tenant.member, 80_000) as relay, kv.background("export", "--endpoint", relay.endpoint) as process:
        assert '"key":"a"' in Lines(process.stdout).next()
        shards.move(tenant.name, 1)
        relay.cut()
        stdout, stderr = process.communicate(timeout=TIMEOUT)
        assert process.returncode == 4 and b"export again" in stderr and b'"end":true' not in stdout, stderr
    summary = kv("export", "-f", tmp_path / "records.ndjson", "-o", "json").json()
    assert summary["count"] == 4
