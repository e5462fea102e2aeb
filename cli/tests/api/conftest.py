import pytest
from harness.cli.operated import OperatedCluster


@pytest.fixture
def kv(kv_as):
    """kubectl-kv as the administrator of the API server."""
    return kv_as()


@pytest.fixture
def prod(api, namespace):
    return OperatedCluster(api, namespace)
