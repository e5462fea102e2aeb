"""`failover`, `restart`, `backups`, `restore` and the documented examples with the real operator."""

import json
import time
from datetime import UTC, datetime

import pytest
from harness.cli.examples import run_page
from harness.kubernetes import resource


def shard(demo):
    return demo.kind.get(demo.namespace, "kvcluster", "demo")["status"]["shards"][0]


def pods(demo):
    names = [member["pod"] for member in shard(demo)["members"]]
    return json.loads(demo.kind.kubectl("get", "pods", "-n", demo.namespace, "-o", "json", *names))["items"]


def uids(demo):
    return {pod["metadata"]["uid"] for pod in pods(demo)}


@pytest.mark.parametrize("page", ["status.md", "operations.md"])
def test_page_works_as_pasted(kv, kind_demo, page):
    assert "demo" in run_page(page, kv)
    kind_demo.wait_until_ready()


def test_failover_moves_the_primary_without_a_restart(kv, kind_demo):
    before, old_pods = shard(kind_demo), uids(kind_demo)
    target = next(member["pod"] for member in before["members"] if member["pod"] != before["primary"])
    moved = kv("failover", "--to", target, "-o", "json").json()
    assert (moved["previousPrimary"], moved["primary"], shard(kind_demo)["primary"]) == (before["primary"], target, target)
    kind_demo.wait_until_ready()
    assert "switchover" not in kind_demo.kind.get(kind_demo.namespace, "kvcluster", "demo")["spec"]["maintenance"]
    assert uids(kind_demo) == old_pods


@pytest.mark.slow
def test_restart_returns_when_every_pod_is_new_and_ready(kv, kind_demo):
    old_pods = uids(kind_demo)
    assert "1 of 3 members restarted" in kv("restart", "--yes", "--timeout=5m", timeout=330).stderr
    new_pods = pods(kind_demo)
    assert len({pod["metadata"]["uid"] for pod in new_pods} - old_pods) == 3
    assert all(pod["status"]["containerStatuses"][0]["ready"] for pod in new_pods)
    kind_demo.wait_until_ready()


def test_restore_undoes_a_delete(kv, kind_demo):
    kind, namespace = kind_demo.kind, kind_demo.namespace
    tenants = ["tenant.kvfleet.dev/shop", "tenant.kvfleet.dev/copy"]
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    backup = {"clusterRef": {"name": "demo"}, "repository": {"volume": {"claimName": "backups"}}, "interval": "1s", "drill": {"every": "0s"}}
    tenant = {"clusterRef": {"name": "demo"}, "deletionPolicy": "Delete"}
    try:
        kind.apply(namespace, resource("Tenant", "shop", tenant), resource("Tenant", "copy", tenant))
        kind.kubectl("wait", "-n", namespace, "--for=condition=Ready", "--timeout=3m", *tenants)
        for key in ["tea", "coffee"]:
            kv("put", "-t", "shop", key, "ordered")
        claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backups"}, "spec": claim}
        kind.apply(namespace, claim, resource("KvBackup", "demo", backup))
        kind.kubectl("wait", "-n", namespace, "--for=condition=Current", "--timeout=3m", "kvbackup/demo")
        assert kv("backups").text.splitlines()[1].split()[:4] == ["demo", "demo", "Ready", "<2m"]
        # The first recovery point and the delete must be on either side of the time.
        time.sleep(1)
        before = datetime.now(UTC).isoformat(" ")
        time.sleep(1)
        kv("del", "-t", "shop", "tea")

        into_empty = kv("restore", "-t", "shop", "--into", "copy", "--dry-run", "-o", "json")
        assert "0 keys" in into_empty.stderr
        assert "acknowledgeDataLoss" not in into_empty.json()["spec"]
        restored = kv("restore", "-t", "shop", "--time", before, "--yes", "--timeout=5m", timeout=330)
        assert f"shop {namespace}/shop 1 key shop" in " ".join(restored.stderr.split())
        assert "1 tenant; 2 records" in restored.text
        assert kv("get", "-t", "shop", "tea").text == "ordered"
    finally:
        kind.kubectl("delete", "-n", namespace, "kvrestores,kvbackups", "--all")
        kind.kubectl("delete", "-n", namespace, "--ignore-not-found", *tenants)
    kind_demo.wait_until_ready()
