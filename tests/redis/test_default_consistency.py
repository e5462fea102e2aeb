"""A tenant with `consistency: leader` reads from the leader's lease on both ports. All other requests still need a majority."""

import contextlib
import os
import select
import signal
import subprocess

import pytest
from harness.group import Group
from harness.leader_faults import FaultyGroup
from harness.programs import TIMEOUT, wait_for
from harness.redis_group import RedisGroup, Tenant
from harness.redis_wire import Wire

TENANTS = [{"name": "cache", "consistency": "leader"}, {"name": "strict"}]
#: For a request that cannot succeed.
SHORT_TIMEOUT = {"KV-Timeout": "100ms"}
UNAVAILABLE = (503, 504)


@pytest.fixture(scope="module")
def group(tmp_path_factory):
    """The longest election timeout gives a lease of 10 s."""
    with RedisGroup(tmp_path_factory.mktemp("lease"), tenants=TENANTS, flags=["--election-timeout=60s"]) as started:
        yield started


def connect(group, name, member):
    return Wire(Tenant(name, group.token(name), ()).through(member))


def reported_level(group, name):
    return group.request("GET", "usage", name).json()["consistency"]


@pytest.fixture
def leader(group):
    """Both tenants have the record `k`."""
    member = group.leader()
    for tenant in TENANTS:
        assert connect(group, tenant["name"], member)("SET k v") == "+OK"
    return member


@contextlib.contextmanager
def without_majority(group):
    """Pauses both followers."""
    processes = [member.process for member in group.followers()]
    try:
        for process in processes:
            process.send_signal(signal.SIGSTOP)
            os.waitpid(process.pid, os.WUNTRACED)
        yield
    finally:
        for process in processes:
            process.send_signal(signal.SIGCONT)


def has_reply(wire):
    return bool(select.select([wire.socket], [], [], 0.1)[0])


def test_default_reads_need_no_majority_on_either_port(group, leader):
    wire, tracking = connect(group, "cache", leader), connect(group, "cache", leader)
    assert tracking("CLIENT TRACKING ON") == "+OK"
    with without_majority(group):
        for resource in ("keys/k", "keys", "keys?key=k&key=other", "export", "usage"):
            assert group.request("GET", resource, "cache", leader).status_code == 200, resource
        assert wire("GET k") == b"v"
        assert wire.pipeline("MULTI", "MGET k", "EXEC")[-1] == [[b"v"]]
        assert tracking("GET k") == b"v"


@pytest.mark.parametrize(
    ("name", "method", "resource", "headers"),
    [
        pytest.param("strict", "GET", "keys/k", {}, id="other_tenant"),
        pytest.param("cache", "GET", "keys/k?consistency=linearizable", {}, id="explicit_level"),
        pytest.param("cache", "PUT", "keys/k", {"If-None-Match": "*"}, id="failed_condition"),
    ],
)
def test_rest_request_needs_a_majority(group, leader, name, method, resource, headers):
    with without_majority(group):
        assert group.request(method, resource, name, leader, SHORT_TIMEOUT | headers).status_code in UNAVAILABLE, "no majority was asked"
        assert group.request("GET", "keys/k?consistency=leader", name, leader).text == "v"


@pytest.mark.parametrize(
    ("name", "commands", "reply"),
    [
        pytest.param("strict", ["GET k"], b"v", id="other_tenant"),
        pytest.param("cache", ["SETNX k other"], ":0", id="failed_condition"),
        pytest.param("cache", ["EVAL_RO return(redis.call('GET',KEYS[1])) 1 k"], b"v", id="script"),
        pytest.param("cache", ["WATCH k", "MULTI", "GET k", "EXEC"], [b"v"], id="watch"),
    ],
)
def test_redis_command_needs_a_majority(group, leader, name, commands, reply):
    wire = connect(group, name, leader)
    wire.pipeline(*commands[:-1])
    with without_majority(group):
        wire.send(commands[-1])
        assert not has_reply(wire), "no majority was asked"
        assert group.request("GET", "keys/k?consistency=leader", name, leader).text == "v"
    assert wire.read() == reply


def test_change_applies_to_an_open_connection(group, leader):
    tenant = group.new_tenant().through(leader)
    wire = Wire(tenant)
    assert wire("SET k v") == "+OK"
    report = group.admin("GET", f"tenants/{tenant.name}").json()
    for level, needs_majority in [("leader", False), ("linearizable", True)]:
        group.put_tenant(tenant.name, report | {"options": {"consistency": level}}, {})
        assert reported_level(group, tenant.name) == level
        with without_majority(group):
            wire.send("GET k")
            if needs_majority:
                assert not has_reply(wire), "no majority was asked"
            else:
                assert wire.read() == b"v"
    assert wire.read() == b"v"


def test_deposed_leader_serves_no_stale_read(tmp_path):
    with FaultyGroup(tmp_path, tenants=TENANTS[:1]) as group:
        leader = group.leader()
        wire = connect(group, "cache", leader)
        assert wire.pipeline("SET k old", "GET k") == ["+OK", b"old"]

        with group.cut_off(leader) as successor:
            wait_for("a write", lambda: group.request("PUT", "keys/k", member=successor, content="new").is_success)
            with contextlib.suppress(ConnectionError):
                wire.send("GET k")
            assert group.request("GET", "keys/k", member=leader, headers=SHORT_TIMEOUT).status_code in UNAVAILABLE, "a stale read"
            assert group.request("GET", "keys/k?consistency=any", member=leader).text == "old"
        with contextlib.suppress(ConnectionError):
            assert wire.read() != b"old", "a stale read"


def test_setting_survives_a_restart(tmp_path):
    with Group(tmp_path, TENANTS) as group:
        (member,) = group.members
        member.kill()
        member.start(group.command(member, without=("tenants", "signing-key", "credentials-dir")))
        group.wait_until_serving()
        assert [reported_level(group, tenant["name"]) for tenant in TENANTS] == ["leader", "linearizable"]


def test_level_that_may_be_stale_is_rejected_as_a_default(group, tmp_path):
    expected = "expected `linearizable` or `leader`"
    config = group.admin("GET", "tenants/strict").json()["config"]
    response = group.admin("PUT", "tenants/strict", json=config | {"options": {"consistency": "any"}})
    assert (response.status_code, expected in response.text) == (400, True), response.text

    invalid = Group(tmp_path, [{"name": "acme", "consistency": "any"}])
    invalid.write_files()
    with invalid.http:
        done = subprocess.run(invalid.command(invalid.members[0]), capture_output=True, text=True, timeout=TIMEOUT, check=False)
    assert done.returncode != 0
    assert "consistency" in done.stderr
    assert expected in done.stderr
