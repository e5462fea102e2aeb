"""While the operator is down, its status does not change. Every view checks that status against the pods and real members."""

import contextlib
import json
import re
import signal

import pytest
from harness.cli import statuses
from harness.cli.console import frames, http_session
from harness.cli.kubelet import Kubelet
from harness.cli.streams import read_bundle
from harness.group import STABLE_LEADER, Group
from harness.kubernetes import VIEW, core
from harness.programs import wait_for

OUTDATED = "status is outdated"
PODS = ["demo-a", "demo-b", "demo-c"]
PAGES = [
    "/?q={}",
    "/clusters/{}/demo",
    "/clusters/{}/demo/members/demo-a",
    "/tenants/{}/acme",
    "/tenants",
    "/backups",
    "/backups/{}/nightly",
]


class Demo:
    """The KvCluster `demo` with a Tenant and a KvBackup, and the last status that the operator wrote."""

    def __init__(self, api, namespace, group, kubelet):
        self.api, self.namespace, self.group, self.kubelet = api, namespace, group, kubelet
        self.primary = f"demo-{group.leader().name}"
        self.followers = [pod for pod in PODS if pod != self.primary]
        tenant, secret = statuses.reachable_tenant("http://demo.invalid:8080/api/v1/tenants/acme", group.token())
        tenant["status"] |= {"shard": 0, "conditions": statuses.conditions("Ready True Ready")}
        backup = statuses.kv_backup("nightly", "demo", {"conditions": statuses.conditions("Ready True Ready")})
        api.apply(namespace, core("ServiceAccount", "default"), tenant, secret, backup)
        self.report()

    def report(self, state=statuses.HEALTHY, unready=(), **fields):
        members = [{"pod": pod, "voter": True, "ready": pod not in unready} for pod in PODS]
        shard = {"index": 0, "formation": "Formed", "primary": self.primary, "term": 1, "members": members, **fields}
        self.api.apply(self.namespace, statuses.cluster("demo", state, shards=[shard]))

    def fail_probes(self, *pods):
        status = {"conditions": [{"type": "Ready", "status": "False"}]}
        self.api.apply(self.namespace, *(self.kubelet.pod(pod) | {"status": status} for pod in pods))

    @contextlib.contextmanager
    def frozen(self, *pods):
        processes = [self.kubelet.members[pod].process for pod in pods]
        try:
            for process in processes:
                process.send_signal(signal.SIGSTOP)
            yield
        finally:
            for process in processes:
                process.send_signal(signal.SIGCONT)


@pytest.fixture(scope="module")
def trio(tmp_path_factory):
    with Group(tmp_path_factory.mktemp("trio"), size=3, flags=[STABLE_LEADER]) as group:
        yield group


@pytest.fixture
def demo(api, namespace, trio):
    trio.wait_until_serving()
    with Kubelet(api, namespace, trio) as kubelet:
        yield Demo(api, namespace, trio, kubelet)


def health(kv, *arguments):
    status = kv("status", *arguments, "-o", "json").json()
    return status["health"], status["readyMembers"]


def await_health(kv, expected):
    """Repeats the command, because a member of an overloaded machine can miss its deadline."""
    wait_for(f"the health {expected}", lambda: health(kv) == expected)


def listed(kv, namespace):
    [found] = [one for one in kv("status", "-A", "-o", "json").json()["items"] if one["namespace"] == namespace]
    return found["health"], found["readyMembers"]


def await_page(http, url, condition):
    pages = (frame.get("main", "") for frame in frames(http, url))
    return wait_for(url, lambda: condition(page := next(pages)) and page)


def test_every_view_reports_an_outage_that_the_operator_has_missed(kv, demo, namespace, tmp_path):
    demo.fail_probes(*PODS)
    with demo.frozen(*PODS):
        for arguments, code in [
            (["status"], 0),
            (["status", "-A"], 0),
            (["members"], 0),
            (["backups"], 0),
            (["shards", "--interval=200ms"], 8),
            (["failover", "--to", demo.primary], 6),
        ]:
            result = kv(*arguments, code=code)
            assert OUTDATED in result.text + result.stderr, arguments

        assert listed(kv, namespace) == ("Unavailable", 0)
        kv("support-bundle", "-f", "bundle.tgz", "--request-timeout=2s", code=8)
        status = json.loads(read_bundle(tmp_path / "bundle.tgz")["status.json"])
        assert (status["health"], status["readyMembers"], status["shards"][0]["primary"]) == ("Unavailable", 0, None)
        assert [(one["ready"], one["reason"]) for one in status["tenants"]] == [(False, "StaleStatus")]


def test_every_page_reports_it_with_only_the_role_view(kv_as, demo, namespace):
    demo.fail_probes(*PODS)
    with http_session(kv_as(VIEW)) as http:
        for url in PAGES:
            page = await_page(http, url.format(namespace), lambda page: OUTDATED in page)
            # A backup of a cluster that accepts no writes stays current.
            assert url.startswith("/backups") or "badge good" not in page, url


def test_health_follows_the_members_that_respond(kv, demo, namespace):
    await_health(kv, ("Healthy", 3))
    with demo.frozen(demo.followers[0]):
        await_health(kv, ("Degraded", 2))
        for arguments in (["top", "--interval=200ms"], ["slowlog"]):
            assert "members" in kv(*arguments, code=8).stderr

    # The pods stay ready until their probes have failed, so the fault could also be in the port-forwards.
    with demo.frozen(*PODS):
        status = kv("status", "-o", "json").json()
        assert (status["health"], status["readyMembers"]) == ("Unknown", 0)
        assert "status may be outdated; no metrics from demo-a, demo-b, demo-c" in status["message"]
        with http_session(kv) as http:
            await_page(http, f"/clusters/{namespace}/demo", lambda page: "status may be outdated" in page)


def test_health_follows_the_pods(kv, kv_as, api, demo, namespace):
    viewer = kv_as(VIEW)
    rollout = ("Available True QuorumAvailable", "Progressing True RollingOut", "Ready False RollingOut")
    for state, unready, expected in [
        (statuses.UNAVAILABLE, PODS, ("Unknown", 3)),
        (statuses.DEGRADED, PODS[:1], ("Unknown", 3)),
        # The operator cannot reach a member whose pod is ready.
        (("Available True QuorumAvailable", "Degraded True MembersUnreachable"), PODS[:1], ("Degraded", 2)),
    ]:
        demo.report(state, unready)
        assert health(viewer) == listed(kv, namespace) == expected, state

    api.kubectl("delete", "pod", "-n", namespace, demo.followers[0], "--wait=false")
    for state, expected in [(statuses.HEALTHY, ("Degraded", 2)), (rollout, ("Progressing", 2))]:
        demo.report(state)
        assert health(viewer) == listed(kv, namespace) == expected, state
        assert OUTDATED in viewer("status").text


def test_new_primary_is_shown_and_the_old_one_is_not_confirmed(kv, demo):
    demo.report(primary=demo.followers[0], term=0)
    wait_for("the new primary", lambda: re.search(f"{OUTDATED}; new primary: {demo.primary}; if", kv("status").text))
    assert "cannot confirm" in kv("failover", "--to", demo.followers[0], code=6).stderr


@pytest.mark.parametrize("rules", [VIEW, VIEW[:1]], ids=["no port-forward", "no pods"])
def test_missing_permission_is_no_alarm(kv_as, demo, namespace, rules):
    limited = kv_as(rules, cluster_wide=True)
    assert health(limited) == listed(limited, namespace) == ("Healthy", 3)
    for arguments in (["status"], ["members"], ["backups"], ["shards", "--interval=200ms"]):
        result = limited(*arguments)
        assert "outdated" not in result.text + result.stderr, arguments

    with http_session(kv_as(rules)) as http:
        for url in PAGES:
            page = await_page(http, url.format(namespace), lambda page: page and "aria-busy" not in page)
            assert "outdated" not in page, url


def test_permission_for_one_pod_is_no_alarm(kv_as, demo):
    forward = {"apiGroups": [""], "resources": ["pods/portforward"], "resourceNames": ["demo-a"], "verbs": ["get", "create"]}
    await_health(kv_as([*VIEW, forward]), ("Healthy", 3))
