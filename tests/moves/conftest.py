"""Most tests of a file share one cluster, and each has its own tenant. A test that stops a member or needs all tenants uses `new_shards`."""

import contextlib
import itertools

import pytest
from harness.shards import Shards
from moves.site import Site


@pytest.fixture(scope="module")
def shards(tmp_path_factory):
    """Three shards of one member."""
    with Shards(tmp_path_factory.mktemp("shards"), count=3) as started:
        yield started
        for member in started.members:
            assert member.process.poll() is None, member.log_tail()


@pytest.fixture
def tenant(shards):
    """A tenant on shard 0."""
    return shards.new_tenant()


@pytest.fixture
def new_shards(tmp_path):
    """Starts a cluster for one test, with the options of `Shards`."""
    numbers = itertools.count()
    with contextlib.ExitStack() as stack:
        yield lambda **options: stack.enter_context(Shards(tmp_path / f"cluster-{next(numbers)}", **options))


@pytest.fixture
def site(new_shards):
    return Site(new_shards())
