"""Fixtures of all tests. `local` needs only loopback, `api` an API server, `browser` also Chromium, and `kind` a cluster."""

import os
from dataclasses import dataclass
from pathlib import Path

import pytest
from harness.cli.console import chromium
from harness.command import Command
from harness.group import Group
from harness.kubernetes import VIEW, Kubernetes, api_server, resource


@pytest.fixture
def command(tmp_path):
    """kubectl-kv without a target."""
    return Command(tmp_path)


@pytest.fixture(scope="module")
def shared_group(tmp_path_factory):
    """Makes `group` one member for all tests of a module, each of which must use its own keys."""
    with Group(tmp_path_factory.mktemp("group")) as started:
        yield started


@pytest.fixture
def group(request, tmp_path):
    """A new member with the empty tenant `acme`."""
    if "shared_group" in request.fixturenames:
        yield request.getfixturevalue("shared_group")
        return
    with Group(tmp_path / "group") as started:
        yield started


@pytest.fixture
def kv(command, group):
    """kubectl-kv as the admin of `acme`."""
    return command.with_env(**group.env())


@pytest.fixture(scope="session")
def api(tmp_path_factory):
    with api_server(tmp_path_factory.mktemp("api")) as server:
        yield server


@pytest.fixture
def namespace(api):
    with api.namespace() as name:
        yield name


@pytest.fixture
def kv_as(command, api, namespace):
    """Returns kubectl-kv in `namespace`, as an account with only the given RBAC rules, or as the administrator."""
    return lambda rules=None, **scope: command.with_env(KUBECONFIG=api.kubeconfig_for(namespace, command.home, rules, **scope))


@pytest.fixture
def status_reader(kv_as):
    """kubectl-kv for clusters that have a status and no pods. It may not read pods, so nothing contradicts the status."""
    return kv_as([VIEW[0], {**VIEW[1], "resources": ["events"]}], cluster_wide=True)


@pytest.fixture(scope="module")
def browser():
    with chromium() as started:
        yield started


@pytest.fixture(scope="session")
def kind():
    """The kind cluster with the operator, which dev/cluster/run provides."""
    return Kubernetes(Path(os.environ["KVFLEET_E2E_KUBECONFIG"]))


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
    """One KvCluster and one Tenant for all tests on kind. A test leaves them ready."""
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
