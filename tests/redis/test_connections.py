"""Pipelines, subscriptions, bad frames, and changes of the leader."""

import contextlib
import os
import random
import signal
import socket

import pytest
from harness.group import STABLE_LEADER
from harness.programs import wait_for
from harness.redis_group import RedisGroup
from harness.redis_wire import Wire, kinds


@pytest.mark.parametrize("frame", [b"*1\r\n*1\r\n", b"*1\r\n$x\r\n", b"POST / HTTP/1.1\r\n\r\nSET a 2\r\n", b"*2\r\n$99999999\r\n"])
def test_a_bad_frame_ends_the_connection_after_the_replies_before_it(tenant, frame):
    for login, first in ((True, "+OK"), (False, "-NOAUTH")):
        wire = Wire(tenant, login)
        wire.socket.sendall(b"SET a 1\r\n" + frame)
        assert kinds([wire.read(), wire.read(), wire.read()]) == [first, "-ERR", ""]
    assert Wire(tenant)("GET a") == b"1"


def test_a_pipeline_larger_than_the_socket_buffers_is_written_before_any_read(group, tenant):
    values = [random.Random(seed).randbytes(1 << 20) for seed in range(14)]
    wire = Wire(tenant.through(group.leader()))
    wire.send(*(["GETSET", "k", value] for value in values))
    wire.socket.shutdown(socket.SHUT_WR)
    assert [wire.read() for _ in range(15)] == ["$-1", *values[:-1], ""]
    assert kinds(Wire(tenant).pipeline("MGET" + " k" * 100, "STRLEN k")) == ["-ERR", f":{1 << 20}"]


def test_messages_are_sent_once_and_only_after_a_commit(group, new_tenant):
    tenant = new_tenant(quotaKeys=1)
    listener, wire = Wire(tenant), Wire(tenant.through(group.leader()))
    replies = listener.pipeline("SUBSCRIBE news", "PSUBSCRIBE n*", "GET a", "PING")
    assert kinds(replies) == [[b"subscribe", b"news", ":1"], [b"psubscribe", b"n*", ":2"], "-ERR", [b"pong", b""]]
    for refused in ("MSET a 1 b 2", ["SET", "k" * 9000, 1]):
        replies = wire.pipeline("PUBLISH news sent", "MULTI", "PUBLISH news refused", refused, "EXEC")
        assert (replies[0], replies[4][0]) == (":2", "-")
    listener.send("UNSUBSCRIBE", "PUNSUBSCRIBE", "PING")
    expected = [[b"message", b"news", b"sent"], [b"pmessage", b"n*", b"news", b"sent"]] * 2
    expected += [[b"unsubscribe", b"news", ":1"], [b"punsubscribe", b"n*", ":0"], "+PONG"]
    assert [listener.read() for _ in expected] == expected


@contextlib.contextmanager
def stopped(members):
    try:
        for member in members:
            member.process.send_signal(signal.SIGSTOP)
            os.waitpid(member.process.pid, os.WUNTRACED)
        yield
    finally:
        for member in members:
            member.process.send_signal(signal.SIGCONT)


def test_a_subscription_does_not_wait_for_the_confirmations_before_it(group, tenant):
    listener, wire = (Wire(tenant.through(group.leader())) for _ in range(2))
    metrics = f"http://127.0.0.1:{group.leader().metrics}/metrics"

    def subscriptions():
        return [line for line in group.http.get(metrics).text.splitlines() if 'method="SUBSCRIBE"' in line]

    with stopped(group.followers()):
        for channel in ("first", "result"):
            before = subscriptions()
            listener.send("UNSUBSCRIBE", "PING", ["SUBSCRIBE", channel])
            wait_for("the subscription", lambda before=before: subscriptions() != before)
        wire.send("MULTI", "SET result 1", "PUBLISH result 1", "EXEC")
    assert [wire.read() for _ in range(4)][-1] == ["+OK", ":1"]
    assert [listener.read() for _ in range(7)][-2:] == [[b"subscribe", b"result", ":1"], [b"message", b"result", b"1"]]


def test_a_subscriber_that_does_not_read_is_disconnected(group, tenant):
    listener, wire = (Wire(tenant.through(group.leader())) for _ in range(2))
    listener("SUBSCRIBE c")
    for _ in range(40):
        assert wire("PUBLISH", "c", "m" * (1 << 20)) in (":0", ":1")
    assert len(listener.file.read()) < 39 << 20
    assert wire("PUBLISH c m") == ":0"


def test_a_restart_answers_every_command_that_it_has_run(tmp_path):
    with RedisGroup(tmp_path, flags=[STABLE_LEADER]) as group:
        tenant = group.new_tenant()
        for is_leader in (False, True):
            entry, key = group.entry(), f"count-{is_leader}"
            member = group.leader() if is_leader else entry
            busy, blocked, subscribed = (Wire(tenant.through(entry)) for _ in range(3))
            blocked.send("BLPOP queue 0")
            subscribed("SUBSCRIBE c")
            replies = [busy("INCR", key)]
            member.process.send_signal(signal.SIGTERM)
            wait_for("the end of the connection", lambda r=replies, wire=busy, key=key: r.append(wire("INCR", key)) or not r[-1])
            assert (blocked.read(), subscribed.read()) == ("", "")
            member.kill(signal.SIGTERM)
            group.resume(member)
            applied, unknown = (sum(reply.startswith(start) for reply in replies) for start in (":", "-ERR outcome unknown"))
            # A follower waits only so long for the last reply of a former leader.
            assert applied <= int(Wire(tenant)("GET", key)) <= applied + unknown + is_leader


def test_a_leader_without_a_quorum_reads_nothing_and_reports_what_may_be_applied(tmp_path):
    with RedisGroup(tmp_path, flags=[STABLE_LEADER]) as group:
        tenants, followers = [group.new_tenant().through(group.leader()) for _ in range(3)], group.followers()
        wires = list(map(Wire, tenants))
        listener, script = Wire(tenants[0]), "redis.call('PUBLISH', 'c', 'm') return redis.call('INCR', 'n')"
        listener("SUBSCRIBE c")
        with stopped(followers):
            for wire, command in zip(wires, [["EVAL", script, 0], "EXISTS n", "SET n 1 XX"], strict=True):
                wire.send(command)
            write, *reads = (wire.read() for wire in wires)
        assert set(kinds(reads)) <= {"-TRYAGAIN", ""}
        if write.startswith("-ERR outcome unknown"):
            # It may have missed the message of an applied write.
            with contextlib.suppress(ConnectionError):
                assert listener("PING") == ""
        wait_for("a quorum", lambda: group.request("PUT", "keys/later", tenants[0].name, content="1").is_success)
        assert not write.startswith(":")
        assert Wire(tenants[0])("GET n") in (["$-1", b"1"] if write.startswith("-ERR outcome unknown") else ["$-1"])
