"""A KvCluster that Helm applies on the server can still be upgraded after the commands that patch it."""

import json
import subprocess

import pytest
from harness.cli import statuses
from harness.cli.operated import AVAILABLE, CLUSTER_ID, OperatedCluster, finish, shard
from harness.kubernetes import resource
from harness.programs import CACHE, TIMEOUT


class HelmCluster(OperatedCluster):
    def __init__(self, api, namespace, chart):
        self.api, self.namespace, self.chart = api, namespace, chart
        (chart / "templates").mkdir(parents=True)
        (chart / "Chart.yaml").write_text("apiVersion: v2\nname: store\nversion: 1.0.0\n")
        self.upgrade()
        self.report(clusterId=CLUSTER_ID, conditions=[AVAILABLE], shards=[shard(0), shard(1)], mostShards=2)
        tenant = statuses.tenant("acme", {"name": "prod"})
        tenant["status"] |= {"shard": 0, "tenantName": "acme"}
        api.apply(namespace, tenant)

    def upgrade(self, *flags, code=0, **spec):
        manifest = resource("KvCluster", "prod", {"shards": 2, "storage": {"size": "1Gi"}, **spec})
        (self.chart / "templates/prod.yaml").write_text(json.dumps(manifest))
        helm = [CACHE / "helm/helm", "--kubeconfig", self.api.kubeconfig, "-n", self.namespace]
        command = [*helm, "upgrade", "--install", "--server-side=true", "store", self.chart, *flags]
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=TIMEOUT)
        assert done.returncode == code, done.stderr
        return done.stderr


@pytest.fixture
def prod(api, namespace, tmp_path):
    return HelmCluster(api, namespace, tmp_path / "chart")


def test_chart_sets_the_fields_of_an_earlier_failover_and_restart(kv, prod):
    with kv.background("failover", "--shard=0") as process:
        prod.await_maintenance("switchover")
        prod.report(shards=[shard(primary=1, term=8), shard(1)])
        finish(process, 0)
    requested = kv("restart", "--yes", "--no-wait", "-o", "json").json()["restartedAt"]
    prod.upgrade(replicas=5)
    assert prod.maintenance()["restartedAt"] == requested, "an unrelated upgrade keeps the pending restart"

    fields = {"restartedAt": "2999-01-01T00:00:00Z", "switchover": {"shard": 1, "term": 9}}
    prod.upgrade(maintenance=fields)
    assert fields.items() <= prod.maintenance().items()


def test_pin_warns_and_conflicts_with_another_shard_in_the_chart(kv, prod):
    [warning] = kv("move", "acme", "--to=1", "--dry-run", "-o", "json").json()["warnings"]
    assert "is applied by helm:" in warning
    assert "--force-conflicts" in warning
    assert warning in kv("move", "acme", "--to=1", "--no-wait").stderr
    assert "warning" not in kv("move", "acme", "--to=1", "--no-wait").stderr
    # A restart must release only its own field.
    kv("restart", "--yes", "--no-wait")

    tenancy = {"placement": [{"tenant": "acme", "shard": 0}]}
    assert 'conflict with "kubectl-kv"' in prod.upgrade(tenancy=tenancy, code=1)
    prod.upgrade("--force-conflicts", tenancy=tenancy)
    assert prod.get()["spec"]["tenancy"]["placement"] == tenancy["placement"]
    assert warning in kv("move", "acme", "--unpin", "--no-wait").stderr

    prod.patch({"metadata": {"managedFields": [{}]}})
    assert "warning" not in kv("move", "acme", "--to=1", "--no-wait").stderr
