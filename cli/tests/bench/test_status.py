"""Times status and support-bundle while the members' node does not respond, and `status -A` with BENCH_CLUSTERS clusters."""

import contextlib
import os
import subprocess
import time

from harness.cli.statuses import DEGRADED, cluster, with_pods
from harness.cli.streams import read_bundle

CLUSTERS = int(os.environ.get("BENCH_CLUSTERS", "500"))


@contextlib.contextmanager
def frozen_kubelet(node):
    """Requests for logs and port-forwards then hang, while the node's pods still count as ready."""

    def send(signal):
        # The node of the podman-based cluster has neither systemd nor pkill.
        script = f"kill -s {signal} $(grep -lsx kubelet /proc/[0-9]*/comm | cut -d/ -f3)"
        subprocess.run([os.environ.get("KVFLEET_E2E_ENGINE", "docker"), "exec", node, "sh", "-c", script], check=True)

    try:
        send("STOP")
        yield
    finally:
        send("CONT")


def timed(kv, *arguments, code=0):
    started = time.monotonic()
    document = kv(*arguments, "-o", "json", code=code).json()
    print(f"\n{arguments[0]} beside a dead node: {time.monotonic() - started:.2f} s")
    return document


def test_dead_node(command, kind_demo, tmp_path):
    """Stops a kubelet, so nothing else may use the cluster."""
    kv = command.with_env(KUBECONFIG=kind_demo.kubeconfig)
    node = kind_demo.kind.get(kind_demo.namespace, "pod", "demo-s0-0")["spec"]["nodeName"]
    with frozen_kubelet(node):
        status = timed(kv, "status")
        bundle = timed(kv, "support-bundle", code=8)
        top = timed(kv, "top", code=None)
    assert (status["desiredMembers"], status["missing"]) == (3, {})
    assert {"pods/demo-s0-0/kvnode.log", "pods/demo-s0-0/kvnode.metrics"} <= {gap["path"] for gap in bundle["missing"]}
    assert "demo-s0-0" in read_bundle(tmp_path / bundle["file"])["resources/pods.yaml"]
    assert top["members"][0]["error"]
    kind_demo.wait_until_ready()


def test_many_clusters(kv_as, api, namespace):
    api.apply(namespace, *(one for index in range(CLUSTERS - 1) for one in with_pods(cluster(f"fine-{index}"))))
    api.apply(namespace, *with_pods(cluster("last", DEGRADED)))
    kv = kv_as()
    started = time.monotonic()
    text = kv("status", "-A").text
    print(f"\nstatus -A with {CLUSTERS} clusters: {time.monotonic() - started:.2f} s")
    names = [line.split()[1] for line in text.splitlines() if line.startswith(namespace)]
    assert (len(names), names[0]) == (CLUSTERS, "last")
