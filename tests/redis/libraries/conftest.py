"""The servers of the application tests. `reference` is Redis 7.0, which validates each test."""

import pytest
from harness.group import STABLE_LEADER
from harness.redis_group import RedisGroup
from harness.redis_server import redis_server


@pytest.fixture(scope="session")
def paging_group(tmp_path_factory):
    with RedisGroup(tmp_path_factory.mktemp("paging"), flags=[STABLE_LEADER]) as started:
        yield started


@pytest.fixture
def single_member(tmp_path):
    """A group of one member with 1Gi, for a test that sends many writes."""
    with RedisGroup(tmp_path, size=1, flags=["--memory-limit=1Gi"]) as started:
        yield started


@pytest.fixture
def reference(tmp_path):
    # Without the flag, Redis refuses a client that sends a password and no user name.
    with redis_server(tmp_path, "--requirepass", "any") as started:
        yield started


@pytest.fixture(params=["reference", "follower", "other-shard"])
def server(request):
    """A tenant with the default limits. The group of `follower` pages early, and that of `other-shard` has the default threshold."""
    match request.param:
        case "reference":
            return request.getfixturevalue("reference")
        case "follower":
            return request.getfixturevalue("paging_group").new_tenant()
        case "other-shard":
            return request.getfixturevalue("tenant").through(request.getfixturevalue("other_shard"))


def pytest_itemcollected(item):
    item.add_marker("apps")
