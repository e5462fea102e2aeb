"""A standby looks current only with recent evidence. `promote` shows what may be lost, asks, and exits with the result of the KvRestore."""

import json
import re

import pytest
from harness.cli.operated import CLUSTER_ID, await_note, finish
from harness.cli.statuses import cluster, conditions, kv_backup, standby, standby_cluster
from harness.kubernetes import VIEW, resource

HOUR = 3600
ORDINARY = resource("KvRestore", "undo", {"clusterRef": {"name": "prod"}, "from": {"backupRef": "prod"}})


class OperatedStandby:
    """The KvRestore `dr` of the KvCluster `prod`. It is three hours behind."""

    def __init__(self, api, namespace):
        self.api, self.namespace = api, namespace
        self.manifest = standby("dr", "prod", {"shop": 3 * HOUR, "blog": 5}, "False Behind", clusterId=CLUSTER_ID)
        api.apply(namespace, standby_cluster("prod", clusterId=CLUSTER_ID), self.manifest)

    def mode(self):
        return self.api.get(self.namespace, "kvrestore", "dr")["spec"]["standby"]

    def patch(self, target, change, *flags):
        self.api.kubectl("patch", "-n", self.namespace, target, "--type=merge", "-p", json.dumps(change), *flags)

    def report(self, generation, ready, message="as reported", **status):
        status |= {"observedGeneration": generation, "conditions": conditions(f"Ready {ready}", message=message)}
        self.patch("kvrestore/dr", {"status": status}, "--subresource=status")


@pytest.fixture
def dr(api, namespace):
    return OperatedStandby(api, namespace)


def waiting_backup(name):
    return kv_backup(name, name, {"conditions": conditions("Ready False Suspended")})


def test_standby_is_healthy_only_while_it_is_current(status_reader, api, namespace):
    kv = status_reader
    names = ["abandoned", "behind", "deleted", "fine", "loading", "unreadable"]
    unreadable = standby("unreadable", "unreadable", {"shop": 1})
    unreadable["status"]["standby"]["loaded"] = 2**40
    api.apply(
        namespace,
        *(standby_cluster(name, name) for name in names),
        cluster("primary", spec={"maintenance": {"readOnly": True}}),
        waiting_backup("fine"),
        standby("abandoned", "abandoned", {"shop": 70}, report_age=70),
        standby("behind", "behind", {"shop": 130}),
        standby("fine", "fine", {"shop": 1}),
        standby("loading", "loading", {"shop": None}, "False Loading"),
        standby("orphan", "mistyped", {"shop": None}, "False FollowerSilent"),
        unreadable,
    )
    listed = kv("status", "-o", "json").json()["items"]
    assert [(one["name"], one["health"], [own["reason"] for own in one["standbys"]], len(one["warnings"])) for one in listed] == [
        ("behind", "Degraded", ["Behind"], 0),
        ("abandoned", "Unknown", ["StaleStatus"], 0),
        ("unreadable", "Unknown", ["Unreadable"], 0),
        ("loading", "Progressing", ["Loading"], 0),
        ("deleted", "Healthy", [], 1),
        ("fine", "Healthy", ["UpToDate"], 0),
        ("primary", "Healthy", [], 1),
    ]
    assert [one["name"] for one in listed if one["readOnly"]] == ["primary"]
    assert [one["name"] for one in kv("backups", "-o", "json").json()["standbys"] if one["current"]] == ["fine"]
    assert [one["name"] for one in kv("backups", "behind", "-o", "json").json()["standbys"]] == ["behind"]
    table = kv("status")
    assert re.search(r"standby fine is current, lag \d+s\n.*maintenance.readOnly is set", table.text)
    assert "KvCluster mistyped does not exist" in table.stderr
    assert re.search("check that the operator runs\nStandby: +abandoned is not current", kv("status", "abandoned").text)


def test_backups_shows_each_tenant_or_names_the_missing_permission(kv, kv_as, api, namespace):
    failures = [{"tenant": "shop", "reason": "Damaged", "message": "bad\nobject"}]
    damaged = standby("dr", "prod", {"new": None, "shop": 5 * HOUR, "blog": 3 * HOUR}, "False Damaged", total=9, failures=failures)
    api.apply(namespace, standby_cluster("prod"), damaged, ORDINARY)
    _, head, _, new, shop, blog, *rest = (" ".join(line.split()) for line in kv("backups").text.splitlines() if line)
    assert head.startswith(f"{namespace}/dr prod Follow no unknown 2/9")
    assert (new, shop[:7], blog[:7]) == ("new not loaded - - -", "shop 5h", "blog 3h")
    assert rest == ["… and 6 more tenants, at most 3h behind", "dr: Damaged: as reported", r"dr: Damaged: tenant shop: bad\nobject"]
    (only,) = kv("backups", "-o", "json").json()["standbys"]
    assert (only["lagSeconds"], only["tenants"][1]["lagSeconds"] // HOUR) == (None, 5)
    assert "has not loaded 7 tenants" in kv("promote", "dr", "--force", "--dry-run").stderr

    limited = kv_as([{**VIEW[0], "resources": ["kvclusters", "kvbackups"]}])
    assert "list kvrestores" in limited("backups").stderr
    assert limited("backups", "-o", "json").json()["standbys"] is None
    assert re.search("Health: +Unknown.*list kvrestores", limited("status").text)


def test_bad_or_unconfirmed_request_changes_nothing(kv, kv_as, dr, api, namespace):
    api.apply(namespace, ORDINARY, waiting_backup("prod"), standby("stray", "prod", {"shop": 1}))
    for arguments, code, message in [
        (["dr"], 2, "2 writable tenants"),
        (["dr", "--force"], 2, "(3h ago) may be lost"),
        (["kvrestore.kvfleet.dev/dr", "--force", "--yes", "--dry-run"], 0, "may be lost"),
        (["dr", "--yes", "-t", "shop"], 2, "remove -t"),
        (["prod", "--yes"], 3, "choose one of dr"),
        (["undo", "--yes"], 4, "not a standby"),
        (["stray", "--yes"], 4, "spec.initialRestore"),
    ]:
        assert message in kv("promote", "--no-wait", *arguments, code=code).stderr
    assert "is a standby" in kv("restore", "--all", "--yes", "--no-wait", code=4).stderr
    assert "patch kvrestores" in kv_as(VIEW)("promote", "dr", code=5).stderr
    dr.patch("kvcluster/prod", {"spec": {"maintenance": {"paused": True}}})
    assert "is paused" in kv("promote", "dr", "--yes", "--no-wait", code=4).stderr
    assert dr.mode() == "Follow"


def test_planned_promotion_says_why_it_waits_and_can_be_repeated(kv, dr):
    # A standby that has started remains one without initialRestore.
    dr.patch("kvcluster/prod", {"spec": {"initialRestore": None}})
    dr.patch("kvcluster/prod", {"status": {"initialRestore": None}}, "--subresource=status")
    assert "in its manifest" in kv("promote", "dr", "--yes", "--no-wait").stderr
    assert dr.mode() == "Promote"
    dr.report(2, "False Waiting", "set readOnly", failures=[{"tenant": "shop", "reason": "Damaged", "message": "bad object"}])
    assert re.search("Promotion: +Waiting: set readOnly", kv("status").text)
    assert "stays requested: repeat" in kv("promote", "dr", "--timeout=1s", code=7).stderr
    with kv.background("promote", "dr", "--timeout=1m") as process:
        await_note(process, "0 of 2 tenants promoted; Waiting: set readOnly; shop: bad object")
        dr.report(2, "True Completed", restored=2, records=9)
        result, _ = finish(process, 0)
    assert "prod is promoted; 2 tenants; 9 records" in result
    assert (kv("promote", "dr", "--force").text, dr.mode()) == (result, "Promote")
    assert kv("backups", "-o", "json").json()["standbys"] == []


def test_forced_promotion_ignores_the_failure_of_an_earlier_mode_and_repeats_its_warnings(kv, dr):
    dr.report(1, "False InvalidArgument")
    with kv.background("promote", "dr", "--force", "--yes", "--timeout=1m") as process:
        await_note(process, "waiting for the operator")
        dr.report(2, "False TenantNotEmpty", restored=1)
        assert "1 of 2 tenants promoted; TenantNotEmpty" in finish(process, 1)[1]
    assert "has standby: Force" in kv("promote", "dr", "--no-wait").text
    dr.report(2, "True Completed", warnings=['"shop" is stale'])
    dr.patch("kvcluster/prod", {"spec": {"maintenance": {"readOnly": True}}})
    result = kv("promote", "dr")
    assert "is promoted by force" in result.text
    assert re.search('refuses writes.*\nwarning: "shop" is stale', result.stderr)
    dr.patch("kvcluster/prod", {"status": {"clusterId": CLUSTER_ID.replace("0b", "1c")}}, "--subresource=status")
    assert "an earlier KvCluster" in kv("promote", "dr", code=4).stderr


def test_answer_applies_only_to_the_standby_that_was_shown(kv, dr, api, namespace):
    with kv.on_terminal("promote", "dr", "--force", "--no-wait") as terminal:
        terminal.expect("by force, which may lose writes")
        api.kubectl("delete", "-n", namespace, "kvrestore", "dr")
        api.apply(namespace, dr.manifest)
        terminal.sendline("yes")
        assert "deleted and created again" in terminal.read()
    assert dr.mode() == "Follow"
    with kv.on_terminal("promote", "dr", "--no-wait") as terminal:
        terminal.expect("Continue")
        dr.patch("kvrestore/dr", {"spec": {"standby": "Force"}})
        terminal.sendline("yes")
        assert "has standby: Force" in terminal.read()
