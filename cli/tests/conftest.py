"""Fixtures of all tests. `local` needs only loopback, `api` an API server, `browser` also Chromium, and `kind` a cluster."""

import os
from pathlib import Path

import pytest
from harness.command import Command
from harness.group import Group
from harness.kubernetes import Kubernetes, api_server


@pytest.fixture
def command(tmp_path):
    """kubectl-kv without a target."""
    return Command(tmp_path)


@pytest.fixture
def group(tmp_path):
    """A new member with the empty tenant `acme`."""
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


@pytest.fixture(scope="session")
def kind():
    """The kind cluster with the operator, which dev/cluster/run provides."""
    return Kubernetes(Path(os.environ["KVFLEET_E2E_KUBECONFIG"]))
