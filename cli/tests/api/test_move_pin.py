"""`move` edits one pin, and reports only what a current status shows. `status`, `shards` and `plan` show the moves."""

import contextlib
import json
import subprocess

import pytest
from harness.cli import statuses
from harness.cli.operated import OperatedCluster, await_note, finish, shard
from harness.kubernetes import VIEW, resource
from harness.programs import TIMEOUT, wait_for

BLOCKED = {"reason": "WritesTooFast", "message": "lower the rate limit"}


def tenant(name, on=0, storage="512Mi", cluster=None, **spec):
    built = statuses.tenant(name, cluster or {"name": "prod"}, **spec)
    built["status"]["usage"]["storage"] = storage
    built["status"] |= {"shard": on, "tenantName": spec.get("tenantName", name)}
    return built


def entry(phase, name="acme", **fields):
    return {"id": name, "tenant": name, "from": 0, "to": 1, "phase": phase, "bytes": 8 << 20, "copiedBytes": 2 << 20, **fields}


def pins(prod):
    return {pin["tenant"]: pin["shard"] for pin in prod.get()["spec"].get("tenancy", {}).get("placement", [])}


def pin(prod, **shards):
    prod.patch({"spec": {"tenancy": {"placement": [{"tenant": name, "shard": index} for name, index in shards.items()]}}})


def words(result):
    return " ".join(result.text.split())


@pytest.fixture
def prod(api, namespace):
    cluster = OperatedCluster(api, namespace, shards=2)
    cluster.report(shards=[shard(0), shard(1)], mostShards=2)
    api.apply(namespace, tenant("acme"))
    return cluster


def test_progress_and_its_blocker_are_shown_until_the_target_serves(kv, prod):
    with kv.background("move", "acme", "--to=1", "--timeout=5m", bufsize=0) as process:
        await_note(process, "reconcile generation 2")
        prod.report(moves=[entry("Pending")])
        await_note(process, "waiting for shard 0 to begin the move")
        prod.report(moves=[entry("Copying", **BLOCKED)])
        await_note(process, "Copying from shard 0 to shard 1, 25% of 8.00 MiB; blocked by WritesTooFast: lower the rate limit")
        prod.report(moves=[entry("Finishing")])
        await_note(process, "Finishing")
        prod.api.apply(prod.namespace, tenant("acme", on=1))
        assert "shard 1 serves tenant acme" in finish(process, 0)[0]
    again = kv("move", "acme", "--to=1", "-o", "json").json()
    assert (again["shard"], again["completed"], prod.get()["metadata"]["generation"]) == (1, True, 2)


def test_timeout_keeps_the_pin_and_unpin_waits_for_the_cancellation(kv, prod):
    assert "stays requested" in kv("move", "acme", "--to=1", "--timeout=1s", code=7).stderr
    assert pins(prod) == {"acme": 1}
    with kv.background("move", "acme", "--unpin", "--timeout=5m", bufsize=0) as process:
        await_note(process, "reconcile generation 3")
        prod.report(moves=[entry("Cancelling")])
        await_note(process, "Cancelling")
        prod.report(moves=None)
        assert "shard 0 serves tenant acme" in finish(process, 0)[0]
    assert pins(prod) == {}


def test_pin_to_the_current_shard_waits_only_if_a_move_was_requested(kv, prod):
    assert "shard 0 serves tenant acme" in kv("move", "acme", "--to=0", "--timeout=1s").text
    assert pins(prod) == {"acme": 0}
    pin(prod, acme=1)
    prod.report()
    kv("move", "acme", "--to=0", "--timeout=1s", code=7)


def test_unpin_succeeds_if_the_tenant_is_deleted_meanwhile(kv, prod):
    pin(prod, acme=0)
    with kv.background("move", "acme", "--unpin", "--timeout=5m", bufsize=0) as process:
        await_note(process, "reconcile generation 3")
        prod.api.kubectl("delete", "-n", prod.namespace, "tenant.kvfleet.dev/acme")
        prod.report()
        assert finish(process, 0)[0].endswith("is unpinned\n")


def test_concurrent_commands_keep_each_others_pins(kv, prod):
    names = [f"team-{number}" for number in range(12)]
    prod.api.apply(prod.namespace, *map(tenant, names))
    pin(prod, other=0)
    with contextlib.ExitStack() as stack:
        for process in [stack.enter_context(kv.background("move", name, "--to=1", "--no-wait", "--request-timeout=0")) for name in names]:
            finish(process, 0)
    assert pins(prod) == {"other": 0, **dict.fromkeys(names, 1)}


def test_wait_ends_when_the_move_cannot_continue(kv, prod):
    for event, code, message in [
        (lambda: pin(prod), 4, "GitOps"),
        (lambda: prod.maintain(paused=True), 4, "is paused"),
        (lambda: prod.api.kubectl("delete", "-n", prod.namespace, "tenant.kvfleet.dev/acme"), 3, "Tenant acme was deleted"),
    ]:
        prod.maintain(paused=False)
        with kv.background("move", "acme", "--to=1", "--timeout=5m", bufsize=0) as process:
            await_note(process, "is pinned to shard 1")
            event()
            assert message in finish(process, code)[1]
    kv("move", "acme", "--unpin", "--no-wait")
    assert pins(prod) == {}


def test_dry_run_and_bad_input_change_nothing(kv_as, kv, prod):
    assert "would be pinned to shard 1, which moves about 512.00 MiB from shard 0" in kv("move", "acme", "--to=1", "--dry-run").text
    for arguments, code, message in [
        (["acme"], 2, "--unpin"),
        (["acme", "--to=1", "--unpin"], 2, "--unpin"),
        (["acme", "--to=-1"], 2, "--to"),
        (["--to=1"], 2, "TENANT"),
        (["acme", "-t", "acme", "--to=1"], 2, "TENANT"),
        (["acme", "--to=2"], 3, "raise spec.shards"),
        (["Acne", "--to=1"], 3, "the only one is acme"),
        (["acne", "--unpin"], 3, "the only one is acme"),
    ]:
        assert message in kv("move", *arguments, code=code).stderr
    assert "patch kvclusters.kvfleet.dev" in kv_as(VIEW)("move", "acme", "--to=1", "--dry-run", code=5).stderr
    assert prod.get()["metadata"]["generation"] == 1

    pin(prod, **{f"team-{number}": 0 for number in range(255)})
    kv("move", "acme", "--to=1", "--dry-run")
    pin(prod, **{f"team-{number}": 0 for number in range(256)})
    assert "256 pins" in kv("move", "acme", "--to=1", code=4).stderr


def test_pin_has_the_name_in_urls_and_never_that_of_a_rejected_tenant(kv, prod, api, namespace):
    rejected = resource("Tenant", "rival", {"clusterRef": {"name": "prod"}, "tenantName": "acme"})
    api.apply(namespace, tenant("shop", tenantName="shop-eu"), rejected)
    assert "not placed" in kv("move", "-t", "rival", "--to=1", "--no-wait", code=4).stderr
    with api.namespace() as other:
        api.apply(other, tenant("remote", cluster={"name": "prod", "namespace": namespace}, tenantName="shop"))
        kv("move", "shop", "--to=1", "--no-wait")
    kv("move", "-t", "shop", "--to=0", "--no-wait")
    assert pins(prod) == {"shop": 1, "shop-eu": 0}


def test_status_and_shards_show_moves_and_surplus_shards(kv_as, prod):
    prod.api.apply(prod.namespace, tenant("big", storage="900Mi"), tenant("last", on=2, storage="20Mi"))
    pin(prod, acme=1, big=0)
    prod.report(shards=[shard(index) for index in range(3)], moves=[entry("Copying"), entry("Pending", "last", **BLOCKED, **{"from": 2})])
    viewer = kv_as(VIEW[:1])
    status = words(viewer("status"))
    for part in ["9 of 9 ready", "Moves: 1 of 2 blocked", "2 (surplus) prod-s2-0"]:
        assert part in status
    assert "last 2 1 Pending 8.00 MiB WritesTooFast: lower the rate limit acme 0 1 Copying 25% of 8.00 MiB" in status
    assert [move["tenant"] for move in viewer("status", "-t", "acme", "-o", "json").json()["moves"]] == ["acme"]

    shards = viewer("shards")
    for part in ["0 2 1.38 GiB 2,400", "surplus", "pinned to shard 0 0 acme", "to shard 1: Copying", "blocked by WritesTooFast"]:
        assert part in words(shards)
    assert "the load is" in shards.stderr
    assert "acme" not in viewer("shards", "--shard=2").text
    assert "no shard 3" in viewer("shards", "--shard=3", code=3).stderr


def test_queued_move_of_an_empty_tenant_is_shown(kv_as, prod):
    prod.api.apply(prod.namespace, tenant("acme", on=1, storage="0"))
    pin(prod, acme=0)
    prod.report(moves=[entry("Finishing")])
    viewer = kv_as(VIEW)
    assert "acme 1 0 Pending 8.00 MiB waiting for the tenant's earlier move to finish acme 0 1 Finishing" in words(viewer("status"))
    shards = words(viewer("shards", "--interval=200ms"))
    for part in ["0 0 0 B 0", "1 1 0 B", f"acme {prod.namespace} 0 B", "to shard 0: Pending"]:
        assert part in shards


def test_plan_names_the_tenants_of_unknown_and_refused_pins(kv, prod):
    def manifest(**spec):
        return json.dumps(resource("KvCluster", "prod", {"replicas": 3, "storage": {"size": "1Gi"}, **spec}))

    tenancy = {"placement": [{"tenant": "acme", "shard": 0}, {"tenant": "acne", "shard": 1}]}
    text = kv("plan", "-f", "-", stdin=manifest(shards=2, tenancy=tenancy)).text
    assert text.count("warning:") == 1 and "unknown tenant acne" in text
    assert "shards is 1, but acne is pinned to shard 1:" in kv("plan", "-f", "-", stdin=manifest(tenancy=tenancy), code=2).stderr
    # `kubectl apply` keeps a pin that no manifest has set.
    prod.patch({"metadata": {"annotations": {"kubectl.kubernetes.io/last-applied-configuration": manifest(shards=2)}}})
    pin(prod, acme=1)
    assert "but acme is pinned to shard 1:" in kv("plan", "-f", "-", stdin=manifest(shards=1), code=2).stderr


def test_plan_lists_the_moves_of_fewer_shards_and_of_a_pin(kv, prod):
    prod.api.apply(prod.namespace, tenant("last", on=1, storage="20Mi"))
    pinned = {"placement": [{"tenant": "acme", "shard": 1}]}
    for spec, move in [
        ({"shards": 1}, {"tenant": "last", "from": 1, "to": 0, "bytes": 20 << 20}),
        ({"shards": 2, "tenancy": pinned}, {"tenant": "acme", "from": 0, "to": 1, "bytes": 512 << 20}),
    ]:
        manifest = json.dumps(resource("KvCluster", "prod", {"replicas": 3, "storage": {"size": "1Gi"}, **spec}))
        plans = kv("plan", "-f", "-", "-o", "json", stdin=manifest).json()["shards"]
        assert [planned for plan in plans for planned in plan.get("moves", [])] == [move]
        assert move["tenant"] in kv("plan", "-f", "-", stdin=manifest).text
    assert prod.get()["metadata"]["generation"] == 1


def test_tenants_and_shards_are_completed(kv, prod, tmp_path):
    kv("completion", "install", "--dir", tmp_path)

    def complete(*typed):
        line = [tmp_path / "kubectl_complete-kv", "move", *typed]
        return subprocess.run(line, env=kv.environment, capture_output=True, text=True, check=True, timeout=TIMEOUT).stdout.split()

    # Completion gives up after a second, which a busy machine may need.
    wait_for("the tenant", lambda: complete("ac") == ["acme", ":4"])
    wait_for("the shards", lambda: complete("acme", "--to", "") == ["0", "1", ":4"])
