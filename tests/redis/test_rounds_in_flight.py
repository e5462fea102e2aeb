"""Rounds that run while earlier ones commit. No reply depends on a round that then fails."""

import contextlib
import os
import signal
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness.group import Kvnode
from harness.leader_faults import FaultyGroup
from harness.programs import wait_for
from harness.redis_group import RedisGroup, Tenant
from harness.redis_wire import Wire, kinds


@contextlib.contextmanager
def paused(members: list[Kvnode]) -> Iterator[None]:
    processes = [member.process for member in members]
    try:
        for process in processes:
            process.send_signal(signal.SIGSTOP)
            os.waitpid(process.pid, os.WUNTRACED)
        yield
    finally:
        for process in processes:
            process.send_signal(signal.SIGCONT)


def log_bytes(group: RedisGroup, leader: Kvnode) -> float:
    lines = group.http.get(f"http://{leader.host}:{leader.metrics}/metrics").text.splitlines()
    return next(float(line.split()[1]) for line in lines if line.startswith("kvfleet_log_bytes_total "))


def connect(tenant: Tenant, leader: Kvnode, count: int) -> list[Wire]:
    return [Wire(tenant.through(leader)) for _ in range(count)]


def test_commands_that_arrive_together_share_a_round(group: RedisGroup, tenant: Tenant) -> None:
    leader = group.leader()
    wires = connect(tenant, leader, 16)

    def revision_after_burst() -> int:
        with paused([leader]):
            for wire in wires:
                wire.send("SET key value")
        assert [wire.read() for wire in wires] == ["+OK"] * len(wires)
        return int(group.request("GET", "keys/key", tenant.name, leader).headers["ETag"].strip('"'))

    # A round writes the key once, so it takes one revision.
    first, *later = [revision_after_burst() for _ in range(21)]
    assert later[-1] - first <= 4 * len(later), (first, later)


def test_a_round_that_loses_against_rest_is_seen_by_no_later_round(group: RedisGroup, tenant: Tenant) -> None:
    leader = group.leader()
    counter, other, copier = connect(tenant, leader, 3)
    assert counter("SET hits 7") == "+OK"
    before = log_bytes(group, leader)

    with ThreadPoolExecutor() as threads:
        with paused(group.followers()):
            put = threads.submit(group.request, "PUT", "keys/hits", tenant.name, leader, {"Content-Type": "text/plain"}, content="100")
            wait_for("the put in the log", lambda: log_bytes(group, leader) > before)
            counter.send("INCR hits")
            other.send("INCR other")
            copier.send("COPY hits copy", "INCR hits")
            # This request gives the executor time to run the commands.
            log_bytes(group, leader)
        assert put.result().is_success

    assert other.read() == ":1"
    assert copier.read() == ":1"
    replies = (counter.read(), copier.read(), other("GET copy"))
    assert replies in [(":101", ":102", b"101"), (":101", ":102", b"100"), (":102", ":101", b"100")]
    assert other("MGET hits other") == [b"102", b"1"]


def test_a_quota_fails_only_the_rounds_that_exceed_it(group: RedisGroup, tenant: Tenant) -> None:
    leader = group.leader()
    limited = group.new_tenant(quotaKeys=5)
    wires = connect(limited, leader, 12)
    neighbours = connect(tenant, leader, 12)
    assert wires[0]("SET kept 0") == "+OK"

    with paused(group.followers()):
        for number, (wire, neighbour) in enumerate(zip(wires, neighbours, strict=True)):
            wire.send(f"SET key-{number} {number}", "INCR kept")
            neighbour.send(f"SET key-{number} neighbour")
            log_bytes(group, leader)

    replies = [kinds([wire.read(), wire.read()]) for wire in wires]
    assert sorted(first for first, _ in replies) == ["+OK"] * 4 + ["-OOM"] * 8
    assert sorted(int(second[1:]) for _, second in replies) == list(range(1, 13))
    for number, (first, _) in enumerate(replies):
        assert wires[0]("GET", f"key-{number}") == (b"%d" % number if first == "+OK" else "$-1")
        assert neighbours[number].read() == "+OK"
        assert neighbours[number]("GET", f"key-{number}") == b"neighbour"


def test_a_write_in_flight_that_adds_nothing_gets_its_exemption(group: RedisGroup) -> None:
    (wire,) = connect(group.new_tenant(quotaStorage=3_000), group.leader(), 1)
    assert wire.pipeline("RPUSH waiting job", "SADD from x y", "SADD to z") == [":1", ":2", ":1"]
    consume = ["MULTI", "LPOP waiting", ["MSET", "a", "a" * 2_000, "b", "b" * 1_100], "EXEC"]
    assert wire.pipeline(*consume)[-1] == [b"job", "+OK"]
    # After a refusal, rounds commit alone until several have succeeded.
    for _ in range(20):
        assert wire("SET", "a", "a" * 2_000) == "+OK"

    assert wire("SMOVE from to x") == ":1"
    assert kinds([wire("SADD to more")]) == ["-OOM"]


def test_rounds_in_flight_on_a_lost_leader_are_applied_at_most_once(tmp_path: Path) -> None:
    with FaultyGroup(tmp_path) as group:
        tenant = group.new_tenant()
        leader = group.leader()
        wires = connect(tenant, leader, 8)

        with paused(group.followers()):
            for number, wire in enumerate(wires):
                wire.send(f"INCR key-{number % 6}")
                log_bytes(group, leader)
            fault = group.cut_ports(leader)
            fault.mkdir()
            for member in group.members:
                (fault / str(member.peer)).touch()
        successor = wait_for("an election", lambda: group.successor(leader))
        for port in fault.iterdir():
            port.unlink()

        replies = []
        for wire in wires:
            try:
                replies.append(wire.read())
            except ConnectionError:
                replies.append("")
        wait_for("a write", lambda: group.request("PUT", "keys/later", tenant.name, successor, content="1").is_success)

        for key in range(6):
            own = replies[key::6]
            acknowledged = [int(reply[1:]) for reply in own if reply.startswith(":")]
            unknown = sum(reply == "" or reply.startswith("-ERR outcome unknown") for reply in own)
            stored = group.request("GET", f"keys/key-{key}", tenant.name, successor)
            assert stored.status_code in (200, 404), stored.text
            count = int(stored.text) if stored.is_success else 0
            assert len(set(acknowledged)) == len(acknowledged), replies
            assert max([len(acknowledged), *acknowledged]) <= count <= len(acknowledged) + unknown, replies
