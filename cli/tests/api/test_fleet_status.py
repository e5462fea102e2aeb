"""status and members on statuses that the tests write."""

import json
import re

import pexpect
import pytest
from harness.cli.statuses import DEGRADED, TIME, UNAVAILABLE, cluster, conditions, event, kv_backup, shard, tenant, with_pods
from harness.kubernetes import VIEW, resource

HOSTILE = "disk\x1b[2J\nHealth: Healthy"


@pytest.fixture
def kv(status_reader):
    return status_reader


def fact(text, label):
    [found] = re.findall(rf"^{label}: +(.*)$", text, re.MULTILINE)
    return found


def test_status_shows_every_subject_of_a_degraded_cluster(kv, api, namespace):
    stuck = {"generation": 1, "hash": "1", "pod": "prod-s0-2", "cause": "ImagePullBackOff", "since": TIME}
    trust = {"authorityExpiresAt": "2099-01-01T00:00:00Z", "certificatesExpireAt": "2020-01-01T00:00:00Z"}
    api.apply(
        namespace,
        cluster("prod", conditions=conditions(*DEGRADED, message=HOSTILE), shards=[shard("prod", ready=2, rollout={"stuck": stuck})], trust=trust),
        tenant("acme", {"name": "prod"}),
        tenant("elsewhere", {"name": "prod", "namespace": "another"}),
        kv_backup("nightly", "prod", {"conditions": conditions("Ready False Behind"), "behindSince": TIME}),
        event("own", "Pod", "prod-s0-2", "cannot pull", namespace=namespace),
        event("foreign", "Pod", "prod-s0-s0-2", "of another cluster", namespace=namespace),
    )
    with api.namespace() as team:
        api.apply(team, tenant("remote", {"name": "prod", "namespace": namespace}, "Ready False ExceedsCeiling"))
        text, status = kv("status").text, kv("status", "kvcluster/prod", "-o", "json").json()
    assert fact(text, "Health").startswith("Degraded for ")
    assert "\x1b" not in text
    assert (fact(text, "Members"), fact(text, "Primary")) == ("2 of 3 ready", "prod-s0-0, term 7")
    assert (fact(text, "Tenants"), fact(text, "Backups")) == ("1 of 2 ready", "0 of 1 ready")
    assert re.search("^Warning: .* expired .*\nWarning: +backup nightly is failing", text, re.MULTILINE)
    assert "feature level 10" in fact(text, "Version")
    assert "the fullest at 25%" in fact(text, "Volumes")
    assert re.match("stuck at prod-s0-2 .*ImagePullBackOff", fact(text, "Rollout"))
    assert "cannot pull" in text
    assert (status["health"], status["reason"], status["message"], list(status["missing"])) == ("Degraded", "MemberMissing", HOSTILE, ["pods"])
    assert [one["name"] for one in status["tenants"]] == ["acme", "remote"]
    assert [one["object"] for one in status["events"]] == ["Pod/prod-s0-2"]

    members = kv("members")
    assert re.search(r"^prod-s0-2 +0 +Follower +no ", members.text, re.MULTILINE)
    assert "Degraded" in members.stderr
    assert "\x1b[31mHealth:" in kv.on_terminal("status").read()
    plain = kv.with_env(NO_COLOR=1).on_terminal("status")
    assert plain.expect(["\x1b", pexpect.EOF]) == 1


def test_list_puts_the_least_healthy_first_and_needs_evidence_of_health(kv, api, namespace):
    api.apply(
        namespace,
        cluster("a-fine"),
        cluster("b-asleep", ["Available False Hibernated", "Ready False Hibernated"], {"maintenance": {"hibernated": True}}),
        cluster("c-paused", spec={"maintenance": {"paused": True}}),
        cluster("d-deleted"),
        resource("KvCluster", "e-new", {"storage": {"size": "1Gi"}}),
        cluster("f-stale"),
        # The schema allows a count that the type does not.
        cluster("g-unreadable", tenants=2**40),
        cluster("h-degraded", DEGRADED),
        cluster("i-down", UNAVAILABLE),
    )

    def patch(name, change):
        api.kubectl("patch", "-n", namespace, "kvcluster", name, "--type=merge", "-p", json.dumps(change))

    patch("f-stale", {"spec": {"replicas": 5}})
    patch("d-deleted", {"metadata": {"finalizers": ["example.com/hold"]}})
    api.kubectl("delete", "-n", namespace, "kvcluster", "d-deleted", "--wait=false")
    listed = [one for one in kv("status", "-A", "-o", "json").json()["items"] if one["namespace"] == namespace]
    assert [(one["name"], one["health"], one["reason"]) for one in listed] == [
        ("i-down", "Unavailable", "QuorumLost"),
        ("h-degraded", "Degraded", "MemberMissing"),
        ("e-new", "Unknown", "NoStatus"),
        ("f-stale", "Unknown", "StaleStatus"),
        ("g-unreadable", "Unknown", "Unreadable"),
        ("d-deleted", "Deleting", "Deleting"),
        ("c-paused", "Paused", "Paused"),
        ("b-asleep", "Hibernated", "Hibernated"),
        ("a-fine", "Healthy", "Ready"),
    ]
    assert [line.split()[1] for line in kv("status").text.splitlines()[1:]] == [one["name"] for one in listed]
    assert "generation 1, and the spec is at 2" in fact(kv("status", "f-stale").text, "Warning")
    assert "cannot read" in fact(kv("status", "g-unreadable").text, "Health")
    assert "CLUSTER" in kv("members", code=2).stderr


def test_cluster_below_the_floor_shows_the_way_to_upgrade(kv, api, namespace):
    way = "shard 0 has feature level 9. To upgrade with downtime, set spec.maintenance.hibernated to true."
    frozen = conditions("Available True QuorumAvailable", "Degraded True StopRequired", "Ready False StopRequired", message=way)
    api.apply(
        namespace,
        *with_pods(cluster("old", conditions=frozen, version="0.6.0", shards=[shard("old", level=9)])),
        backup("old", "Current Unknown StopRequired", "Ready False StopRequired", lastFull=TIME),
    )
    text = kv("status").text
    assert re.fullmatch(f"Degraded for .*: {way}", fact(text, "Health"))
    assert (fact(text, "Members"), fact(text, "Version")) == ("3 of 3 ready", "0.6.0, feature level 9")
    assert fact(text, "Warning").startswith("backup old is not ready (StopRequired)")
    assert kv("status", "-o", "json").json()["reason"] == "StopRequired"


def test_several_shards_have_a_table(kv, api, namespace):
    second = shard("wide", 1, ready=1, conditions=conditions("Ready False QuorumLost"))
    api.apply(namespace, cluster("wide", UNAVAILABLE, {"shards": 2}, shards=[shard("wide"), second]))
    text = kv("status").text
    assert fact(text, "Members") == "4 of 6 ready"
    assert re.search(r"^1 +wide-s1-0 +7 +10 +QuorumLost", text, re.MULTILINE)


def test_forbidden_part_is_named_and_the_rest_is_shown(kv_as, api, namespace):
    api.apply(namespace, *with_pods(cluster("prod", tenants=2)), tenant("acme", {"name": "prod"}))
    viewer = kv_as(VIEW)
    status = viewer("status", "-o", "json").json()
    assert ([one["name"] for one in status["tenants"]], list(status["missing"])) == (["acme"], ["tenants"])
    assert re.match("1 of 2 listed: .*list tenants.kvfleet.dev in all namespaces", fact(viewer("status").text, "Tenants"))
    assert len(viewer("members", "-o", "json").json()["items"]) == 3
    assert "list kvclusters.kvfleet.dev in all namespaces" in viewer("status", "-A", code=5).stderr
    assert f'pods/portforward in namespace "{namespace}"' in viewer("top", code=5).stderr

    rules = [{"apiGroups": ["kvfleet.dev"], "resources": ["kvclusters"], "verbs": ["get"]}]
    text = kv_as(rules)("status", "prod").text
    assert fact(text, "Health").startswith("Healthy")
    assert f'list events in namespace "{namespace}"' in fact(text, "Events")
    assert f'list pods in namespace "{namespace}"' in fact(text, "Pods")
    assert "list kvbackups" in fact(text, "Backups")


def test_member_with_little_data_is_not_shown_as_empty(kv, api, namespace):
    small = shard("prod", ready=2)
    small["members"][2]["storageUsed"] = "0"
    api.apply(namespace, cluster("prod", shards=[small]))
    members = kv("members", "-o", "json").json()["items"]
    assert [member["storageBytes"] for member in members] == [256 << 20, 256 << 20, None]


def test_missing_cluster_is_not_found(kv):
    assert "-A" in kv("status", code=3).stderr
    for name in ("status", "members", "top", "support-bundle"):
        assert "absent" in kv(name, "absent", code=3).stderr


def test_top_fails_if_no_member_responds(kv_as, api, namespace):
    api.apply(namespace, cluster("prod"), tenant("acme", {"name": "prod"}))
    top = kv_as()("top", "--interval=200ms", "-o", "json", code=6).json()
    assert [(bool(member["error"]), member["rates"]) for member in top["members"]] == [(True, None)] * 3
    assert [(one["name"], one["keys"], one["rates"]) for one in top["tenants"]] == [("acme", 1200, None)]


def backup(name, *states, suspend=False, **status):
    return kv_backup(name, name, {"conditions": conditions(*states), **status}, maxLag="5m", suspend=suspend)


def test_failing_backup_needs_attention(kv, kv_as, api, namespace):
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
    assert "list kvbackups" in kv_as(rules)("status").stderr


def test_warning_conditions_are_shown_and_leave_the_cluster_healthy(kv, api, namespace):
    expiring = conditions("CertificateExpiring True CertificateExpiring", message="a CA expires")
    colocated = conditions("MajorityOnOneNode True NodeShared", message="they share a node")
    ready = conditions("Ready True Ready")
    api.apply(
        namespace,
        cluster("prod", conditions=conditions("Available True QuorumAvailable") + ready + expiring + colocated),
        kv_backup("nightly", "prod", {"conditions": ready + expiring}),
    )

    status = kv("status", "kvcluster/prod", "-o", "json").json()
    assert status["health"] == "Healthy"
    assert status["warnings"] == ["a CA expires", "they share a node", "backup nightly: a CA expires"]


def test_healthy_cluster_omits_the_failed_probes_of_its_start(kv, api, namespace):
    def probe(name, pod, time):
        return event(name, "Pod", pod, f"Readiness probe failed {name}", namespace=namespace) | {"reason": "Unhealthy", "lastTimestamp": time}

    api.apply(namespace, cluster("prod"), probe("early", "prod-s0-0", TIME), probe("late", "prod-s0-1", "2026-01-01T00:10:00Z"))
    assert re.findall(r"probe failed (\w+)", kv("status").text) == ["late"]
    assert len(kv("status", "-o", "json").json()["events"]) == 2

    api.apply(namespace, cluster("prod", DEGRADED))
    assert re.findall(r"probe failed (\w+)", kv("status").text) == ["late", "early"]


def test_quota_conditions_are_shown_without_the_members(kv_as, api, namespace):
    overcommitted = conditions("QuotasExceedStorage True StorageOvercommitted", message="the quotas exceed the volumes")
    near = tenant("near", {"name": "prod"})
    near["status"]["conditions"] += conditions("QuotaPressure True NearQuota")
    near["status"]["usage"]["storage"] = "800Mi"
    prod = cluster("prod", conditions=conditions("Available True QuorumAvailable", "Ready True Ready") + overcommitted)
    api.apply(namespace, *with_pods(prod), near, tenant("fine", {"name": "prod"}))

    text = kv_as(VIEW)("status").text
    assert fact(text, "Health").startswith("Healthy")
    assert fact(text, "Warning") == "the quotas exceed the volumes"
    assert re.match(f"tenant near is near quota.storage: .*`kubectl kv du -t near -n {namespace}`", fact(text, "Quota"))
