"""examples/argocd/health.lua with the real Argo CD and the operator on kind. Only commits change what Argo CD has deployed."""

import os
import time
from pathlib import Path

import pytest
from argocd.server import Application, argocd
from harness.kubernetes import Kubernetes, core, resource

NODE_DELAY_SECONDS = 40
NO_RETRIES = '{"spec": {"syncPolicy": {"retry": {"limit": 0}}}}'


@pytest.fixture(scope="module")
def kind():
    """The kind cluster with the operator, which dev/cluster/run provides."""
    return Kubernetes(Path(os.environ["KVFLEET_E2E_KUBECONFIG"]))


@pytest.fixture(scope="module")
def argo_namespace(kind, tmp_path_factory):
    with argocd(kind, tmp_path_factory.mktemp("argocd")) as namespace:
        yield namespace


@pytest.fixture
def app(kind, argo_namespace, tmp_path):
    with kind.namespace() as namespace:
        application = Application(kind, argo_namespace, namespace, tmp_path)
        yield application
        application.delete()


def cluster(name, **spec):
    return resource("KvCluster", name, {"replicas": 1, "storage": {"size": "1Gi"}, **spec})


def tenant(name, cluster_name, **spec):
    return resource("Tenant", name, {"clusterRef": {"name": cluster_name}, **spec})


def repository(cluster_name):
    return {"volume": {"claimName": "backups", "path": cluster_name}}


def backup(cluster_name):
    spec = {"clusterRef": {"name": cluster_name}, "repository": repository(cluster_name), "interval": "1s", "drill": {"every": "0s"}}
    return resource("KvBackup", cluster_name, spec)


CLAIM = core("PersistentVolumeClaim", "backups", spec={"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}})


def test_next_wave_waits_for_a_late_node(kind, app):
    label = f"example.com/{app.namespace}"
    app.commit([cluster("prod", nodeSelector={label: "yes"})], [tenant("shop", "prod")])
    app.await_status("the KvCluster", lambda _: kind.kubectl("get", "-n", app.namespace, "kvclusters", "-o", "name"))
    app.await_status("a pod without a node", lambda _: app.reason("kvcluster", "prod") == "PodBlocked")

    time.sleep(NODE_DELAY_SECONDS)
    status = app.status()
    assert status["health"]["status"] == "Progressing"
    assert (status["operationState"]["phase"], status["operationState"].get("retryCount", 0)) == ("Running", 0)
    assert kind.kubectl("get", "-n", app.namespace, "tenants.kvfleet.dev", "-o", "name") == ""

    kind.kubectl("label", "nodes", "--all", f"{label}=yes")
    try:
        assert app.await_synced() == 0
        assert app.reason("tenant", "shop") == "Ready"
    finally:
        kind.kubectl("label", "nodes", "--all", f"{label}-")


def test_commit_wakes_a_hibernated_cluster(app):
    def commit(**maintenance):
        app.commit([cluster("prod", maintenance=maintenance)], [CLAIM, backup("prod")], [tenant("shop", "prod")])

    commit(hibernated=False)
    assert app.await_synced() == 0

    commit(hibernated=True)
    app.await_synced()
    objects = [("kvcluster", "prod"), ("kvbackup", "prod"), ("tenant", "shop")]
    app.await_status("hibernation", lambda _: [app.reason(*one) for one in objects] == ["Hibernated", "Suspended", "ClusterHibernated"])

    # This sync meets all three objects in their hibernated state.
    commit(hibernated=True)
    assert app.await_synced() == 0

    commit(hibernated=False)
    app.await_synced()
    app.await_ready("kvcluster/prod", "kvbackup/prod", "tenant.kvfleet.dev/shop")


def test_commit_ends_a_pause_and_a_wait_for_the_window(app):
    def commit(memory, **maintenance):
        app.commit([cluster("prod", resources={"limits": {"memory": memory}}, maintenance=maintenance)], [tenant("shop", "prod")])

    commit("512Mi", paused=False)
    app.await_synced()

    commit("600Mi", paused=True)
    assert app.await_synced() == 0
    assert app.reason("kvcluster", "prod") == "Paused"

    closed = {"schedule": f"0 {(time.gmtime().tm_hour + 12) % 24} * * *", "duration": "1h"}
    commit("600Mi", paused=False, window=closed)
    assert app.await_synced() == 0
    assert app.reason("kvcluster", "prod") == "RollingOut"

    commit("600Mi", paused=False)
    app.await_synced()
    app.await_ready("kvcluster/prod")
    assert app.kind.get(app.namespace, "pod", "prod-s0-0")["spec"]["containers"][0]["resources"]["limits"]["memory"] == "600Mi"


def test_commit_repairs_a_stalled_tenant(kind, app):
    # The next commit would otherwise wait for Argo CD's retries.
    kind.kubectl("patch", "-n", app.argo_namespace, "applications.argoproj.io", app.namespace, "--type=merge", "-p", NO_RETRIES)
    kind.apply(app.namespace, core("Secret", "taken"))
    app.commit([cluster("prod")], [tenant("shop", "prod", credentials={"secretName": "taken"})])
    assert "taken" in app.await_health("Tenant", "Degraded")
    app.await_status("a failed sync", lambda status: status["operationState"]["phase"] == "Failed")

    app.commit([cluster("prod")], [tenant("shop", "prod", credentials={"secretName": "free"})])
    app.await_synced()
    assert app.reason("tenant", "shop") == "Ready"


@pytest.fixture
def commit_standby(kind, app):
    """Starts the primary `east` outside Git, and the standby `west` in Git. Returns a function that commits a change of the standby."""
    kind.apply(app.namespace, cluster("east"), tenant("shop", "east"))
    app.await_ready("tenant.kvfleet.dev/shop")
    kind.apply(app.namespace, CLAIM, backup("east"))
    app.await_ready("kvbackup/east")
    source = {"repository": repository("east"), "clusterId": kind.get(app.namespace, "kvcluster", "east")["status"]["clusterId"]}

    def commit(mode, hibernated=False):
        standby = cluster("west", initialRestore="dr", maintenance={"hibernated": hibernated})
        restore = resource("KvRestore", "dr", {"clusterRef": {"name": "west"}, "from": source, "standby": mode})
        app.commit([standby, restore, backup("west")], [tenant("blog", "west")])

    commit("Follow")
    assert app.await_synced() == 0
    assert [app.reason("kvrestore", "dr"), app.reason("kvbackup", "west"), app.reason("tenant", "blog")] == ["Following", "Suspended", "Standby"]
    return commit


def assert_promoted(app):
    app.await_ready("kvrestore/dr", "kvbackup/west", "tenant.kvfleet.dev/blog")
    assert app.kind.get(app.namespace, "kvrestore", "dr")["status"]["restored"] == 1


def test_commit_wakes_and_promotes_a_hibernated_standby(kind, app, commit_standby):
    commit_standby("Follow", hibernated=True)
    app.await_synced()
    app.await_status("hibernation", lambda _: app.reason("kvrestore", "dr", "Current") == "ClusterHibernated")

    # This sync meets the KvRestore in its hibernated state.
    commit_standby("Follow", hibernated=True)
    assert app.await_synced() == 0

    kind.apply(app.namespace, cluster("east", maintenance={"readOnly": True}))
    commit_standby("Promote")
    app.await_synced()
    assert_promoted(app)


def test_commit_forces_the_promotion_of_a_standby_that_is_behind(kind, app, commit_standby):
    kind.kubectl("delete", "-n", app.namespace, "kvbackup/east")
    app.await_health("KvRestore", "Degraded")
    assert app.reason("kvrestore", "dr", "Current") == "Behind"

    commit_standby("Force")
    app.await_synced()
    assert_promoted(app)
