"""The effect of KvBackups on the health in status."""

import re

from harness.kubernetes import resource
from harness.statuses import TIME, UNAVAILABLE, cluster, conditions


def backup(name, *states, suspend=False, **status):
    spec = {"clusterRef": {"name": name}, "repository": {"volume": {"claimName": "absent"}}, "maxLag": "5m", "suspend": suspend}
    return resource("KvBackup", name, spec, {"conditions": conditions(*states), **status})


def test_failing_backup_needs_attention(command, api, namespace, tmp_path):
    kv = command.with_env(KUBECONFIG=api.kubeconfig_for(namespace, tmp_path))
    api.apply(
        namespace,
        *map(cluster, ["fine", "first", "silent", "suspended", "unverified"]),
        cluster("asleep", ["Available False Hibernated", "Ready False Hibernated"]),
        cluster("down", UNAVAILABLE),
        backup("fine", "Current True UpToDate", "Ready True Ready", lastDrill={"time": TIME}),
        backup("first", "Ready False FirstFull", behindSince=TIME),
        backup("silent", "Ready False AgentSilent", behindSince=TIME, lastFull=TIME),
        backup("suspended", "Ready False Suspended", "Verified False DrillOverdue", suspend=True),
        backup("unverified", "Ready False FirstFull", "Verified False DrillFailed"),
        *(backup(name, "Ready False ClusterUnavailable") for name in ("asleep", "down", "mistyped")),
    )
    with api.namespace() as other:
        api.apply(other, backup("fine", "Ready False AgentSilent"))
        listed = {one["name"]: one for one in kv("status", "-A", "-o", "json").json()["items"] if one["namespace"] == namespace}
    assert [(name, one["health"], len(one["warnings"])) for name, one in listed.items()] == [
        ("down", "Unavailable", 1),
        ("silent", "Degraded", 0),
        ("unverified", "Degraded", 0),
        ("asleep", "Hibernated", 1),
        ("fine", "Healthy", 0),
        ("first", "Healthy", 1),
        ("suspended", "Healthy", 1),
    ]
    assert [(one["reason"], one["lag"], one["lastDrill"]) for one in listed["fine"]["backups"]] == [("Ready", "<5m", TIME)]
    assert listed["first"]["backups"][0]["lag"] is None
    table = kv("status")
    assert re.search("silent +Degraded .*BackupFailing.*AgentSilent", table.text)
    assert "KvCluster mistyped does not exist" in table.stderr
    assert re.search("Health: +Degraded .*backup silent is failing", kv("status", "silent").text)

    rules = [{"apiGroups": ["kvfleet.dev"], "resources": ["kvclusters"], "verbs": ["list"]}]
    assert "list kvbackups" in command.with_env(KUBECONFIG=api.kubeconfig_for(namespace, tmp_path, rules))("status").stderr
