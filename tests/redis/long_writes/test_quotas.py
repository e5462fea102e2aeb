"""Quotas at the real limit of a log entry. Each test runs with a short write and with a long one."""

import time

import pytest
from harness.redis_group import RedisGroup
from harness.redis_wire import Wire

from ..test_long_writes import READ_MANY


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with RedisGroup(tmp_path_factory.mktemp("quotas"), size=1) as started:
        started.use_longest_timeout()
        settings = started.admin("GET", "settings").json()["settings"]
        assert started.admin("PUT", "settings", json=settings | {"sweepIntervalMs": 3_600_000}).is_success
        yield started


@pytest.fixture(params=[["PING"], READ_MANY], ids=["short", "long"])
def execute(request):
    """Runs a transaction, and returns its error or the replies of its commands."""

    def run(wire, *commands):
        reply = wire.pipeline("MULTI", request.param, *commands, "EXEC")[-1]
        return reply[1:] if isinstance(reply, list) else reply.split()[0]

    return run


def set_keys(prefix, count, size=100):
    return ["MSET", *(word for number in range(count) for word in (f"{prefix}{number:04}", "v" * size))]


def test_flushed_keys_leave_their_quota_to_a_write(node, execute):
    wire = Wire(node.new_tenant(quotaStorage=100_000))
    # The records of a large flush are removed in the background.
    assert wire.pipeline(set_keys("old", 6_000, 8), "FLUSHALL") == ["+OK"] * 2

    assert execute(wire, set_keys("new", 90, 1_000)) == ["+OK"]
    assert wire("DBSIZE") == ":90"


def test_values_that_shrink_leave_their_quota_to_those_that_grow(node, execute):
    wire = Wire(node.new_tenant(quotaStorage=1_500))
    wire("MSET", "a", "a", "z", "z" * 1_000)

    assert execute(wire, ["GETSET", "a", "a" * 1_200], "GETSET z z") == [b"a", b"z" * 1_000]
    assert execute(wire, "GETSET a a", ["GETSET", "z", "z" * 1_600]) == "-OOM"


def test_tenant_above_its_quota_can_delete_more_than_it_writes(node, execute):
    tenant = node.new_tenant()
    wire = Wire(tenant)
    wire(set_keys("old", 10))
    node.set_limits(tenant.name, quotaKeys=1, quotaStorage=1)

    assert execute(wire, "DEL old0000 old0001", "SET marker done", "RENAME old0002 new") == [":2", "+OK", "+OK"]
    assert execute(wire, "DEL old0003", "MSET a 1 b 2") == "-OOM"
    assert wire.pipeline("DBSIZE", "GET marker", "GET new") == [":9", b"done", b"v" * 100]


def test_cache_is_within_its_quota_after_each_write(node, execute, request):
    tenant = node.new_tenant(quotaKeys=1_000, eviction="LeastRecentlyUsed")
    wire = Wire(tenant)
    wire("SET oldest v")

    for prefix in "abc":
        if request.node.callspec.id == "long":
            # After the commit, the leader's maintenance may evict first. It takes the coldest record, even if the write has named it.
            wire("GET oldest")
        assert execute(wire, "TYPE oldest", set_keys(prefix, 999)) == ["+string", "+OK"]
        assert sorted(wire("KEYS *")) == [*(b"%s%04d" % (prefix.encode(), number) for number in range(999)), b"oldest"]
    assert execute(wire, "TYPE oldest", set_keys("d", 1_000)) == "-OOM"
    assert node.used(tenant)["keys"] == 1_000


def test_expired_keys_leave_their_quota_to_a_write(node, execute):
    wire = Wire(node.new_tenant(quotaStorage=15_000))
    wire.pipeline(set_keys("old", 100), *(f"PEXPIRE old{number:04} 1" for number in range(100)))
    time.sleep(0.01)

    assert execute(wire, set_keys("new", 100)) == ["+OK"]
    assert execute(wire, set_keys("more", 100)) == "-OOM"
    assert wire("DBSIZE") == ":100"
