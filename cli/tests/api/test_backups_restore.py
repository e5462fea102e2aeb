"""`backups` shows the status of KvBackups. `restore` shows its targets, asks, and exits with the result of its KvRestore."""

import json

import pytest
import yaml
from harness.cli.operated import CLUSTER_ID, OperatedCluster, condition, finish
from harness.cli.statuses import ago, kv_backup
from harness.kubernetes import VIEW, resource
from harness.programs import wait_for

EARLIEST = "2026-01-02T03:04:05Z"


def backup(name="nightly", cluster="prod", **status):
    conditions = [condition("Current", True, "UpToDate"), condition("Verified", True, "DrillPassed"), condition("Ready", True, "Ready")]
    healthy = {"observedGeneration": 1, "conditions": conditions, "earliestPoint": EARLIEST, "lastFull": ago(hours=5)}
    return kv_backup(name, cluster, {**healthy, "lastDrill": {"time": ago(hours=3), "records": 1200}, **status})


def tenant(name, keys, **spec):
    status = {"shard": 0, "usage": {"keys": keys, "storage": "0", "storagePercent": 0}}
    return resource("Tenant", name, {"clusterRef": {"name": "prod"}, **spec}, status)


@pytest.fixture
def viewer(kv_as):
    return kv_as(VIEW)


@pytest.fixture
def prod(api, namespace):
    api.apply(namespace, backup(), tenant("shop", 5000, tenantName="shop-eu"), tenant("scratch", 0))
    return OperatedCluster(api, namespace)


def restores(prod):
    return json.loads(prod.api.kubectl("get", "kvrestores", "-n", prod.namespace, "-o", "json"))["items"]


def test_namespace_without_a_backup_says_how_to_find_that_of_a_tenant(viewer):
    assert "add -t TENANT" in viewer("backups").stderr


def test_backups_shows_lag_points_drills_and_problems(kv, viewer, prod, api, namespace):
    failed = [condition("Current", False, "AccessDenied", "rejected\nfake line"), condition("Verified", False, "DrillFailed", "job-3")]
    offsite = backup("offsite", "other", conditions=failed, behindSince=ago(hours=9))
    api.apply(namespace, offsite, backup("stale", "other", observedGeneration=0))
    _, nightly, offsite, stale, _, *problems = (" ".join(line.split()) for line in viewer("backups").text.splitlines())
    assert nightly.startswith(f"nightly prod Ready <2m {EARLIEST} 5h ago passed 3h ago, 1,200 records")
    assert f"9h {EARLIEST} 5h ago DrillFailed" in offsite
    assert "<2m" not in stale
    assert problems == [
        r"offsite: AccessDenied: rejected\nfake line",
        "offsite: DrillFailed: job-3",
        "stale: the operator has not reconciled the current spec",
    ]
    (only,) = viewer("backups", "prod", "-o", "json").json()["items"]
    assert (only["name"], only["stale"], only["status"]["earliestPoint"]) == ("nightly", False, EARLIEST)
    assert f"{namespace}/offsite: DrillFailed" in kv("backups", "-A").text
    assert "list kvbackups.kvfleet.dev in all namespaces" in viewer("backups", "-A", code=5).stderr
    viewer("backups", "typo", code=3)


def test_dry_run_needs_only_view_and_prints_a_valid_manifest(viewer, prod, namespace):
    result = viewer("restore", "-t", "shop", "--into", "scratch", "--time", "2026-01-03 10:30:00.25 +01:00", "--dry-run")
    assert yaml.safe_load(result.text)["spec"]["tenants"] == [{"name": "shop-eu", "into": "scratch"}]
    assert f"scratch {namespace}/scratch few or none (from status) shop-eu" in " ".join(result.stderr.split())
    assert f'create kvrestores.kvfleet.dev in namespace "{namespace}"' in viewer("restore", "--all", code=5).stderr
    assert restores(prod) == []
    prod.api.kubectl("create", "-f", "-", stdin=result.text)
    spec = restores(prod)[0]["spec"]
    assert (spec["time"], spec["from"], spec["acknowledgeDataLoss"]) == ("2026-01-03T09:30:00.25Z", {"backupRef": "nightly"}, CLUSTER_ID)


def test_earlier_cluster_is_named_and_can_be_selected(kv, prod, api, namespace):
    lost = {"clusterId": "00000000-0000-4000-8000-00000000000a", "from": "2025-12-01T00:00:00Z", "to": "2026-01-01T12:00:00Z"}
    api.apply(namespace, backup(earlierClusters=[lost]))
    hint = f"from {lost['from']} to {lost['to']}; to restore from it, use --cluster-id {lost['clusterId']}"
    early = ["restore", "--all", "--yes", "--no-wait", "--time", "2026-01-01T00:00Z"]
    assert hint in kv("backups").text
    assert hint in kv("restore", "--all", "--dry-run").stderr
    assert hint in kv(*early, code=4).stderr
    kv(*early, "--cluster-id", f" {lost['clusterId'].upper()}", "--writer", "old")
    assert restores(prod)[0]["spec"]["from"] == {"backupRef": "nightly", "clusterId": lost["clusterId"], "writer": "old"}


def test_question_follows_the_list_of_what_is_replaced(kv, prod, api, namespace):
    prod.report(tenants=4)
    with api.namespace() as team:
        api.apply(team, tenant("blog", 300, clusterRef={"name": "prod", "namespace": namespace}), tenant("elsewhere", 1))
        shown = " ".join(kv("restore", "--all", "--time", "3 hours ago", code=2).stderr.split())
        moved = kv("restore", "-n", team, "-t", "blog", "--dry-run", "-o", "json").json()
    assert f"blog {team}/blog about 300 keys" in shown
    assert f"shop-eu {namespace}/shop about 5,000 keys" in shown
    assert "1 more tenant" in shown
    assert "(3h ago)" in shown
    assert "elsewhere" not in shown
    assert moved["metadata"]["namespace"] == namespace
    with kv.on_terminal("restore", "--only", "shop-eu") as terminal:
        terminal.expect("replace all records of tenant shop-eu")
        terminal.sendline("no")
        terminal.expect("nothing was changed")
    assert restores(prod) == []


def test_bad_request_creates_nothing(kv, prod, api, namespace):
    api.apply(namespace, resource("Tenant", "rejected", {"clusterRef": {"name": "prod"}, "tenantName": "shop-eu"}))
    for arguments, code, message in [
        ([], 2, "exactly one of"),
        (["-t", "shop", "--all"], 2, "exactly one of"),
        (["--only", ""], 2, "needs a tenant's name"),
        (["--only", "Shop"], 2, "lower-case"),
        (["--only", "a,b", "--into", "scratch"], 2, "one tenant"),
        (["-t", "shop", "--into", "absent"], 3, "create the Tenant"),
        (["-t", "rejected"], 4, "not placed"),
        (["-t", "shop", "staging"], 2, "is on KvCluster prod"),
        (["--all", "--time", "2026-01-03 09:30"], 2, "no time zone"),
        (["--all", "--time", "2999-01-01T00:00Z"], 2, "in the future"),
        (["--all", "--time", "2026-01-01T00:00Z"], 4, EARLIEST),
        (["--all", "--backup", "absent"], 3, "absent"),
    ]:
        assert message in kv("restore", "--yes", *arguments, code=code).stderr
    prod.report(conditions=[])
    assert "not available" in kv("restore", "--yes", "--all", code=6).stderr
    api.apply(namespace, backup("offsite"))
    assert "(nightly, offsite); choose one with --backup" in kv("restore", "--yes", "--all", code=2).stderr
    assert restores(prod) == []


@pytest.mark.parametrize(
    ("reason", "restored", "code", "message"),
    [
        ("Completed", 2, 0, "2 tenants; 9 records"),
        ("Completed", 1, 0, "warning: above its quota"),
        ("PointNotCovered", 0, 4, "PointNotCovered: the cause"),
        ("NoBackup", 1, 1, "1 of 2 tenants restored"),
        (None, 0, 7, "was deleted"),
    ],
)
def test_exit_code_is_the_result_of_the_kvrestore(kv, prod, reason, restored, code, message):
    with kv.background("restore", "--all", "--yes") as process:
        (created,) = wait_for("the KvRestore", lambda: restores(prod))
        target = ["-n", prod.namespace, "kvrestore", created["metadata"]["name"]]
        if reason:
            status = {"conditions": [condition("Ready", code == 0, reason, "the cause")], "total": 2, "restored": restored, "records": 9}
            status["warnings"] = ["above its quota"]
            prod.api.kubectl("patch", *target, "--subresource=status", "--type=merge", "-p", json.dumps({"status": status}))
        else:
            prod.api.kubectl("delete", *target)
        assert message in "".join(finish(process, code))


def test_unfinished_restore_is_no_success_and_a_repeated_one_is_new(kv, prod):
    first = kv("restore", "-t", "shop", "--yes", "--no-wait", "-o", "json").json()["metadata"]["name"]
    stderr = kv("restore", "-t", "shop", "--yes", "--timeout=1s", code=7).stderr
    (second,) = {one["metadata"]["name"] for one in restores(prod)} - {first}
    assert f"kubectl delete -n {prod.namespace} kvrestore {second}" in stderr
