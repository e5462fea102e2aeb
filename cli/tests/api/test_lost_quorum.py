"""Without a ready pod, a local read goes to the member that has run longest."""

from harness.cli.kubelet import Kubelet
from harness.cli.statuses import reachable_tenant
from harness.group import Group
from harness.programs import wait_for


def unready(pod, started):
    state = {"running": {"startedAt": started}} if started else {"waiting": {"reason": "CrashLoopBackOff"}}
    container = {"name": "kvnode", "image": "kvnode", "imageID": "", "ready": False, "restartCount": 0, "state": state}
    return {**pod, "status": {"conditions": [{"type": "Ready", "status": "False"}], "containerStatuses": [container]}}


def test_local_read_reaches_the_last_member(api, namespace, kv_as, tmp_path):
    with Group(tmp_path, size=3) as group, Kubelet(api, namespace, group) as kubelet:
        api.apply(namespace, *reachable_tenant("http://demo.invalid:8080/api/v1/tenants/acme", group.token()))
        kv = kv_as()
        *lost, last = group.members
        assert group.request("PUT", "keys/kept?ack=all", content="before").status_code == 201

        # While another pod is ready, an unready one gets no request.
        api.apply(namespace, unready(kubelet.pod("demo-c"), "2020-01-01T00:00:00Z"))
        assert kv("get", "kept", "--consistency", "any").stdout == b"before"
        assert "demo-c" not in kubelet.seen

        for member in lost:
            member.process.kill()
        wait_for("the loss of the quorum", lambda: group.readiness(last).status_code != 200)
        api.apply(namespace, unready(kubelet.pod("demo-a"), None), unready(kubelet.pod("demo-b"), "2021-01-01T00:00:00Z"))
        kubelet.seen.clear()
        assert kv("get", "kept", "--consistency", "any").stdout == b"before"
        assert kv("get", "kept", "--consistency", "bounded", "--max-staleness", "10m").stdout == b"before"
        assert set(kubelet.seen) == {"demo-c"}
        assert kv("ls", "--consistency", "any").stdout == b"kept\n"
        assert "has no ready member" in kv("put", "kept", "after", code=6).stderr
