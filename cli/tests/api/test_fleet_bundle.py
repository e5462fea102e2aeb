"""support-bundle on objects with planted secrets. There is no kubelet, so logs and metrics are missing."""

import base64
import json
import signal
import socket

import pytest
import yaml
from harness.cli.statuses import cluster, event, loopback_node, shard, tenant
from harness.cli.streams import files_with, read_bundle
from harness.kubernetes import VIEW, core
from harness.programs import wait_for

SECRET = "planted"
LABELS = {"app.kubernetes.io/instance": "prod", "app.kubernetes.io/managed-by": "kvfleet-operator"}


@pytest.fixture
def planted(api, namespace):
    annotations = {"example.com/token": SECRET, "kubectl.kubernetes.io/last-applied-configuration": json.dumps({"x": SECRET})}
    metadata = {"name": "prod-s0-0", "labels": LABELS, "annotations": annotations}
    spec = {"podAnnotations": {"example.com/token": SECRET}}
    template = {"hash": "1", "image": "kvnode", "pullPolicy": "Never", "fields": json.dumps(spec)}
    ports = [{"name": "metrics", "containerPort": 9090}]
    containers = [
        {"name": "kvnode", "image": "kvnode", "ports": ports, "env": [{"name": "INJECTED", "value": SECRET}]},
        {"name": "sidecar", "image": "proxy", "args": [f"--password={SECRET}"]},
    ]
    grant = {"name": "reader", "secretName": "reader", "rules": [{"scopes": ["read"], "prefix": f"{SECRET}/"}]}
    api.apply(
        namespace,
        cluster("prod", spec=spec, shards=[shard("prod", rollout={"lastGood": template})]),
        cluster("other"),
        tenant("acme", {"name": "prod"}, grants=[grant]),
        tenant("stranger", {"name": "other"}),
        core("ServiceAccount", "default"),
        {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"containers": containers}},
        {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": {"token": SECRET}},
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "unrelated"}, "data": {"token": SECRET}},
        event("url", "KvCluster", "prod", f"cannot reach https://me:{SECRET}@s3.example/b?signature={SECRET}", namespace=namespace),
        event("foreign", "Pod", "web", SECRET, namespace=namespace),
    )


@pytest.mark.usefixtures("planted")
def test_bundle_has_the_resources_and_no_planted_secret(kv, tmp_path):
    result = kv("support-bundle", "prod", "-o", "json", code=8).json()
    path = tmp_path / result["file"]
    files = read_bundle(path)
    assert path.stat().st_mode & 0o777 == 0o600
    assert files_with(files, SECRET) == files_with(files, base64.b64encode(SECRET.encode()).decode()) == []

    def names(kind):
        return [one["metadata"]["name"] for one in yaml.safe_load(files[f"resources/{kind}.yaml"])["items"]]

    assert [names(kind) for kind in ("kvclusters", "tenants", "pods", "events")] == [["prod"], ["acme"], ["prod-s0-0"], ["url"]]
    assert files_with(files, "INJECTED") == ["resources/pods.yaml"]
    assert "s3.example/b" in json.loads(files["status.json"])["events"][0]["message"]
    summary = json.loads(files.pop("summary.json"))
    assert (summary["files"], summary["missing"], summary["complete"]) == (sorted(files), result["missing"], False)
    assert [gap["path"] for gap in summary["missing"]] == ["operator/pods.yaml", "pods/prod-s0-0/kvnode.log", "pods/prod-s0-0/kvnode.metrics"]


@pytest.mark.usefixtures("planted")
def test_viewer_is_told_what_is_missing_and_no_file_is_overwritten(kv_as, tmp_path):
    kv = kv_as(VIEW)
    text = kv("support-bundle", "prod", "-f", "my bundle.tgz", code=8).text
    for part in ("incomplete", "pods/portforward", 'list pods in namespace "kvfleet-system"', "list tenants.kvfleet.dev in all namespaces"):
        assert part in text
    written = (tmp_path / "my bundle.tgz").read_bytes()
    assert "acme" in read_bundle(tmp_path / "my bundle.tgz")["resources/tenants.yaml"]
    for file in ("my bundle.tgz", "absent/bundle.tgz", ".", "-"):
        assert "--file" in kv("support-bundle", "prod", "-f", file, code=2).stderr
    assert (tmp_path / "my bundle.tgz").read_bytes() == written
    assert not list(tmp_path.glob(".kvfleet-bundle-*"))


@pytest.fixture
def pod_on_silent_node(api, namespace):
    """The node's kubelet accepts connections and never responds."""
    with socket.create_server(("127.0.0.1", 0), backlog=64) as kubelet:
        container = {"name": "kvnode", "image": "kvnode", "ports": [{"name": "metrics", "containerPort": 9090}]}
        spec = {"nodeName": namespace, "containers": [container]}
        api.apply(
            namespace,
            cluster("prod"),
            loopback_node(namespace, kubelet.getsockname()[1]),
            core("ServiceAccount", "default"),
            {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "prod-s0-0", "labels": LABELS}, "spec": spec},
        )
        yield
        api.kubectl("delete", "node", namespace)


@pytest.mark.usefixtures("pod_on_silent_node")
def test_silent_node_ends_in_a_whole_bundle_or_in_none(kv, namespace, tmp_path):
    with kv.background("support-bundle", "-f", "bundle.tgz") as process:
        wait_for("the unfinished file", lambda: list(tmp_path.glob(".kvfleet-bundle-*")))
        process.send_signal(signal.SIGINT)
        assert process.wait() == 1
    assert not list(tmp_path.glob("*bundle*"))

    missing = kv("support-bundle", "-f", "bundle.tgz", "-o", "json", code=8).json()["missing"]
    assert {"pods/prod-s0-0/kvnode.log", "pods/prod-s0-0/kvnode.metrics"} <= {gap["path"] for gap in missing}
    assert namespace in read_bundle(tmp_path / "bundle.tgz")["resources/pods.yaml"]
