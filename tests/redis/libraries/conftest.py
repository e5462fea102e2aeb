"""The servers of the queue tests. `reference` is Redis 7.0, which validates each test."""

import pytest
from harness.group import STABLE_LEADER
from harness.redis_group import RedisGroup
from harness.redis_server import redis_server

from .application import PAGE_EARLY


@pytest.fixture(scope="session")
def paging_group(tmp_path_factory):
    with RedisGroup(tmp_path_factory.mktemp("paging"), flags=[STABLE_LEADER, PAGE_EARLY]) as started:
        yield started


@pytest.fixture(params=["reference", "follower", "other-shard"])
def server(request, tmp_path):
    """A tenant with the default limits. The group of `follower` pages early, and that of `other-shard` has the default threshold."""
    match request.param:
        case "reference":
            with redis_server(tmp_path) as reference:
                yield reference
        case "follower":
            yield request.getfixturevalue("paging_group").new_tenant()
        case "other-shard":
            yield request.getfixturevalue("tenant").through(request.getfixturevalue("other_shard"))
