"""The tests of a file share one group, and each test has its own tenant. A test that kills a member starts its own `RedisGroup`.

A group does not outlive its file, because idle members use more CPU time than a start does.
"""

import pytest
from harness.group import RARE_HEARTBEATS, STABLE_LEADER
from harness.redis_group import RedisGroup


@pytest.fixture(scope="module")
def group(tmp_path_factory):
    with RedisGroup(tmp_path_factory.mktemp("redis"), flags=[STABLE_LEADER, RARE_HEARTBEATS]) as started:
        yield started
        for member in started.members:
            assert member.process.poll() is None, member.log_tail()


@pytest.fixture(scope="module")
def other_shard(group):
    """A member of another shard, for `tenant.through(other_shard)`."""
    with group.other_shard() as member:
        yield member


@pytest.fixture(scope="module")
def new_tenant(group):
    return group.new_tenant


@pytest.fixture
def tenant(new_tenant):
    return new_tenant()
