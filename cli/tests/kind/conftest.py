"""One KvCluster and one Tenant on kind, for all tests of this folder. A test leaves them ready."""

from dataclasses import dataclass
from pathlib import Path

import pytest
from harness.kubernetes import Kubernetes, resource


@dataclass
class Demo:
    kind: Kubernetes
    namespace: str
    #: The administrator's kubeconfig, with `namespace` as its default.
    kubeconfig: Path

    def wait_until_ready(self):
        self.kind.kubectl("wait", "-n", self.namespace, "--for=condition=Ready", "--timeout=5m", "kvcluster/demo", "tenant.kvfleet.dev/acme")


@pytest.fixture(scope="session")
def kind_demo(kind, tmp_path_factory):
    with kind.namespace() as namespace:
        grants = [
            {"name": "admin", "secretName": "acme-admin", "admin": True},
            {"name": "reader", "secretName": "acme-reader", "rules": [{"scopes": ["read"], "prefix": ""}]},
        ]
        kind.apply(
            namespace,
            resource("KvCluster", "demo", {"replicas": 3, "storage": {"size": "1Gi"}}),
            resource("Tenant", "acme", {"clusterRef": {"name": "demo"}, "grants": grants}),
        )
        demo = Demo(kind, namespace, kind.kubeconfig_for(namespace, tmp_path_factory.mktemp("kind")))
        demo.wait_until_ready()
        yield demo


@pytest.fixture
def kv(command, kind_demo):
    """kubectl-kv as the administrator, in the namespace of `kind_demo`."""
    return command.with_env(KUBECONFIG=kind_demo.kubeconfig)
