"""The Redis tests share one group, and each test has its own tenant. A test that kills a member starts its own `RedisGroup`."""

import pytest
from harness.group import STABLE_LEADER
from harness.redis_group import RedisGroup

# These are slow or need more tools, and run only if their directory is named.
collect_ignore = ["libraries", "migration"]


@pytest.fixture(scope="session")
def group(tmp_path_factory):
    with RedisGroup(tmp_path_factory.mktemp("redis"), flags=[STABLE_LEADER]) as started:
        yield started
        for member in started.members:
            assert member.process.poll() is None, member.log_tail()


@pytest.fixture(scope="session")
def other_shard(group):
    """A member of another shard, for `tenant.through(other_shard)`."""
    with group.other_shard() as member:
        yield member


@pytest.fixture(scope="session")
def new_tenant(group):
    return group.new_tenant


@pytest.fixture
def tenant(new_tenant):
    return new_tenant()
