import pytest


@pytest.fixture
def kv(command, kind_demo):
    """kubectl-kv as the administrator, in the namespace of `kind_demo`."""
    return command.with_env(KUBECONFIG=kind_demo.kubeconfig)
