"""A Tenant through a port-forward."""

import json
import os
import time
from pathlib import Path

import pytest
from harness.cli.streams import Lines
from harness.kubernetes import resource
from harness.programs import TIMEOUT, wait_for

RIGHTS = [("get", "tenants"), ("get", "secrets"), ("list", "pods"), ("get", "pods/portforward"), ("create", "pods/portforward")]


def settled(kv, *arguments, code=0, **options):
    """Runs an idempotent command until its outcome is known, because an overloaded cluster may lose its leader."""

    def attempt():
        result = kv("--request-timeout", "30s", *arguments, code=None, **options)
        return result.code not in (6, 7) and result

    result = wait_for(f"the outcome of {arguments}", attempt)
    assert result.code == code, result.stderr
    return result


def account(kv, demo, rights):
    rules = [{"apiGroups": ["kvfleet.dev" if name == "tenants" else ""], "resources": [name], "verbs": [verb]} for verb, name in rights]
    return kv.with_env(KUBECONFIG=demo.kind.kubeconfig_for(demo.namespace, kv.home, rules))


def port_forward_capacity():
    """Returns an upper bound of the bytes between a member and a command that does not read them."""
    per_connection = sum(int(Path("/proc/sys/net/ipv4", name).read_text().split()[-1]) for name in ["tcp_rmem", "tcp_wmem"])
    # Four relays (containerd, the kubelet, the API server and the command's tunnel) make five connections, and have buffers of their own.
    return 5 * per_connection + (24 << 20)


def test_documented_rights_suffice(kv, kind_demo):
    user, value = account(kv, kind_demo, RIGHTS), os.urandom(1 << 20)
    settled(user, "put", "access/a", "-t", "acme", stdin=value)
    assert settled(user, "get", "access/a", "-t", "acme").stdout == settled(kv, "get", "access/a", "--grant", "reader").stdout == value
    settled(kv, "del", "access/a", "--grant", "reader", code=5)
    settled(kv, "del", "access/a", "--ignore-not-found")


@pytest.mark.slow
def test_watch_and_export_survive_the_deletion_of_their_pod(kv, kind_demo, capsys):
    def primary():
        selector = "app.kubernetes.io/instance=demo,kvfleet.dev/role=primary"
        return kind_demo.kind.kubectl("get", "pods", "-n", kind_demo.namespace, "-l", selector, "-o", "name").split()

    def create(key):
        wait_for(f"the write of {key}", lambda: kv("put", key, "x", "--if-absent", code=None).code in (0, 4))

    def lap():
        times.append(time.monotonic())
        return times[-1] - times[-2]

    def report(phase, seconds=None):
        with capsys.disabled():
            print(f"\n{phase}: {seconds or lap():.2f} s", end="")

    def uid():
        return kind_demo.kind.kubectl("get", "-n", kind_demo.namespace, pod, "--ignore-not-found", "-o", "jsonpath={.metadata.uid}")

    times = [time.monotonic()]
    # A control character takes six bytes in an export, so little data fills the buffers.
    value = "\x01" * (1 << 20)
    keys = [f"bulk/{index:03}" for index in range(1 + port_forward_capacity() // len(json.dumps(value)))]
    for key in keys:
        settled(kv, "put", key, stdin=value.encode())
    # A port-forward prefers the primary.
    (pod,) = wait_for("a primary", primary)
    flags = ("-o", "json", "--request-timeout", "20s")
    with kv.background("watch", "moved/", *flags) as watch, kv.background("export", "bulk/", *flags) as export:
        changes, records, notes = Lines(watch.stdout), Lines(export.stdout), Lines(watch.stderr)
        assert "Watching" in notes.next()
        create("moved/before")
        lines, first_uid = [records.next()], uid()
        report("setup")
        kind_demo.kind.kubectl("delete", "-n", kind_demo.namespace, pod, "--grace-period=1", "--wait=false")
        create("moved/after")
        create("moved/last")
        written = lap()
        seen = changes.json_until(lambda change: change["key"] == "moved/last")
        report(f"watch gap, of which {written:.2f} s are the deletion and two writes", written + lap())
        assert [change["key"] for change in seen] == ["moved/before", "moved/after", "moved/last"]
        # The export is blocked on its pipe, so the pod's network is removed with unread data.
        wait_for("the end of the pod", lambda: uid() != first_uid)
        report("end of the pod")
        gaps = []
        while "end" not in json.loads(lines[-1]):
            lines.append(records.next())
            gaps.append(lap())
        report(f"longest export gap, in {sum(gaps):.2f} s", max(gaps))
        assert [(record["key"], record["value"] == value) for record in map(json.loads, lines[:-1])] == [(key, True) for key in keys]
        assert export.wait(TIMEOUT) == 0
        summary = json.loads(export.stderr.read().splitlines()[-1])
        assert summary["resumed"] > 0
    for prefix in ["bulk/", "moved/"]:
        settled(kv, "del", "--prefix", prefix, "--yes")
    kind_demo.wait_until_ready()
    report("cleanup and recovery")


def test_tls_is_verified_through_the_port_forward(command, kind, tmp_path):
    with kind.namespace() as namespace:
        kind.apply(
            namespace,
            resource("KvCluster", "secure", {"replicas": 1, "storage": {"size": "1Gi"}, "tls": {"mode": "Required"}}),
            resource("Tenant", "acme", {"clusterRef": {"name": "secure"}}),
        )
        kind.kubectl("wait", "-n", namespace, "--for=condition=Ready", "--timeout=5m", "kvcluster/secure", "tenant.kvfleet.dev/acme")
        kv = command.with_env(KUBECONFIG=kind.kubeconfig_for(namespace, tmp_path))
        settled(kv, "put", "a", "secret")
        assert settled(kv, "get", "a").text == "secret"
        other_ca = kind.get(namespace, "configmap", "kube-root-ca.crt")["data"]["ca.crt"]
        assert f"cannot verify secure.{namespace}.svc" in settled(kv.with_env(KVFLEET_CA=other_ca), "get", "a", code=1).stderr
