"""A stream leaves a deleted pod without waiting for a timeout. `--capture=no` shows the gaps."""

import json
import time

import pytest
from harness.cli.imports import load
from harness.cli.kubelet import Kubelet
from harness.cli.statuses import reachable_tenant
from harness.cli.streams import Lines
from harness.group import STABLE_LEADER, Group
from harness.programs import TIMEOUT, wait_for


@pytest.fixture(scope="module")
def group(tmp_path_factory):
    with Group(tmp_path_factory.mktemp("group"), size=3, flags=["--drain-delay=20s", STABLE_LEADER]) as started:
        yield started


@pytest.fixture
def kubelet(api, namespace, group):
    with Kubelet(api, namespace, group) as started:
        yield started


@pytest.fixture
def kv(kv_as, api, namespace, group):
    api.apply(namespace, *reachable_tenant("http://demo.invalid:8080/api/v1/tenants/acme", group.token()))
    return kv_as()


def test_export_leaves_a_port_forward_that_outlives_its_pod(api, namespace, group, kubelet, kv):
    records = {f"bulk/{index:03}": "x" * 1000 for index in range(300)}
    load(group, records)
    kubelet.limit = 100_000
    with kv.background("export", "bulk/", "-f", "out") as export:
        assert kubelet.stalled.wait(TIMEOUT)
        start = time.monotonic()
        api.kubectl("delete", "pod", "demo-a", "-n", namespace, "--force", "--wait=false")
        api.apply(namespace, kubelet.pod("demo-a"))
        assert export.wait(TIMEOUT) == 0
        print(f"\nthe export ended {time.monotonic() - start:.2f} s after the deletion")
        assert "pod demo-a was deleted" in export.stderr.read().decode()
    assert [json.loads(line).get("key") for line in (kv.home / "out").read_text().splitlines()] == [*records, None]


def test_watch_leaves_a_member_that_still_drains(group, kubelet, kv):
    leaving, other, _ = group.members

    def create():
        return group.request("PUT", "keys/moved/a", member=other, content="x", headers={"If-None-Match": "*"}).status_code < 500

    with kv.background("watch", "moved/") as watch:
        notes = Lines(watch.stderr)
        assert "Watching" in notes.next()
        start = time.monotonic()
        leaving.process.terminate()
        wait_for("the drain", lambda: group.readiness(leaving).status_code != 200)
        wait_for("the write", create)
        assert "moved/a" in Lines(watch.stdout).next()
        print(f"\nthe watch continued {time.monotonic() - start:.2f} s after SIGTERM, with {len(kubelet.seen)} port-forwards")
        wait_for("another member", lambda: kubelet.seen[-1] != "demo-a")
        assert kubelet.seen.count("demo-a") <= 2
