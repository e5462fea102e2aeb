"""Keyspace notifications: their order, their sources besides commands, their access rules and their limits."""

import contextlib
import signal
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.group import STABLE_LEADER
from harness.programs import wait_for
from harness.redis_group import RedisGroup, issue
from harness.redis_wire import Wire, kinds

SETTING = "notify-keyspace-events"


class Listener(Wire):
    def __init__(self, tenant, pattern="__keyevent@*"):
        super().__init__(tenant)
        assert self("PSUBSCRIBE", pattern)[2] == ":1"

    def event(self):
        return self.describe(self.read())

    def events(self):
        """Returns those that precede a PING, such as `set k`. In database 3 that is `3__:set k`."""
        self.send("PING")
        return list(map(self.describe, iter(self.read, [b"pong", b""])))

    @staticmethod
    def describe(message):
        assert isinstance(message, list), f"the subscriber was disconnected: {message}"
        return b" ".join(message[2:]).decode("latin-1").removeprefix("__keyevent@").removeprefix("0__:")


def listen(tenant, flags="EA"):
    wire = Wire(tenant)
    assert wire("CONFIG", "SET", SETTING, flags) == "+OK"
    return wire, Listener(tenant)


def setting(wire):
    return wire("CONFIG", "GET", SETTING)[1].decode()


def configure(group, **changes):
    settings = wait_for("the settings", lambda: group.admin("GET", "settings").json().get("settings"))
    wait_for("the settings", lambda: group.admin("PUT", "settings", json=settings | changes).is_success)


def test_only_the_tenant_that_asks_gets_events(tenant, new_tenant):
    other = new_tenant()
    silent = Listener(other, "*")
    wire, listener = listen(tenant, "E$")
    Wire(other)("SET other v")
    wire.pipeline("SET k v", "DEL k", ["CONFIG", "SET", SETTING, ""], "SET off v", f"CONFIG SET {SETTING} Eg", "DEL off")
    assert (listener.events(), silent.events(), setting(Wire(other))) == (["set k", "del off"], [], "")


def test_both_channels_name_the_database_and_the_binary_key(tenant):
    wire, _ = listen(tenant, "KEAnm")
    listener = Listener(tenant, "*")
    wire("SELECT 13")
    wire("GET", b"\0\xff")
    wire("SET", b"\0\xff", "v", "PX", 1)
    for name in ("keymiss", "new", "set", "expire", "expired"):
        assert [listener.event(), listener.event()] == [f"__keyspace@13__:\0\xff {name}", f"13__:{name} \0\xff"]


def test_events_are_ordered_with_messages_and_replies(tenant):
    wire, _ = listen(tenant)
    wire.send("HELLO 3", "PSUBSCRIBE *", "SET a 1", "PUBLISH news m", "INCR a")
    wire.send("MULTI", "DEL a", "PUBLISH news m", "SET b 1", "EXEC", "QUIT")
    lines = [line.removeprefix("__keyevent@0__:") for line in wire.file.read().decode().partition("pmessage")[2].split()]
    expected = ["set", "+OK", "news", ":1", "incrby", ":2", "+OK", "del", "news", "set", ":1", ":1", "+OK", "+OK"]
    assert [line for line in lines if line in expected] == expected


def test_discarded_work_sends_no_event_and_keeps_the_setting(new_tenant):
    tenant = new_tenant(quotaKeys=2, maxValueSize=1024)
    wire, listener = listen(tenant)
    assert kinds(wire.pipeline("SET a 1", "SET b 1", "SET c 1", "INCR a")) == ["+OK", "+OK", "-OOM", ":2"]
    for commands in (["SET c 1"], [["SET", "a", "x" * 1025]], ["DEL b", ["SET", "a", "x" * 1025]]):
        assert wire.pipeline("MULTI", f"CONFIG SET {SETTING} Eg", *commands, "EXEC")[-1][0] == "-"
    assert (listener.events(), setting(wire)) == (["set a", "set b", "incrby a"], "AE")


def test_conflicting_writes_of_both_ports_notify_once_in_their_order(group, tenant):
    wire, listener = listen(tenant)
    with ThreadPoolExecutor(4) as pool:
        added = pool.map(lambda _: group.request("POST", "counters/n", tenant.name, json={"add": 1}).json()["value"], range(20))
        names = {int(wire("INCR n")[1:]): "incrby n" for _ in range(20)} | {int(value): "set n" for value in added}
    wire("EXISTS n")
    assert listener.events() == [names[value] for value in range(1, 41)]


def test_rest_writes_notify_without_a_command(group, tenant):
    wire, listener = listen(tenant, "EAn")
    for method, resource, options, events in [
        ("PUT", "keys/a?ttl=1h", {"content": "1"}, ["new a", "set a", "expire a"]),
        ("PUT", "keys/a", {"content": "2"}, ["set a"]),
        ("DELETE", "keys/a", {}, ["del a"]),
        ("POST", "lists/q", {"json": {"op": "push", "values": ["x"]}}, ["new q", "set q"]),
        ("POST", "lists/q", {"json": {"op": "pop"}}, ["del q"]),
        ("PUT", "keys/b", {"content": "1"}, ["new b", "set b"]),
        ("DELETE", "keys?prefix=b", {}, ["del b"]),
    ]:
        assert group.request(method, resource, tenant.name, **options).is_success
        assert [listener.event() for _ in events] == events
    wire("EXISTS a")
    assert listener.events() == []


@pytest.mark.parametrize(
    ("commands", "events"),
    [
        (["SET k v", "DEL k"], ["new k", "set k", "del k"]),
        (["RPUSH k v"], ["new k", "rpush k"]),
        (["GET k"], ["keymiss k"]),
        (["DEL k"], []),
    ],
    ids=["cancelled", "replaced", "read", "deleted"],
)
def test_expired_precedes_the_next_use_of_its_key(tenant, commands, events):
    wire, listener = listen(tenant, "EAnm")
    # A sweep runs at most every 50 ms, so most of these find the expired record.
    for _ in range(5):
        wire("SET k v PX 1")
        time.sleep(0.005)
        wire.pipeline(*commands)
        assert listener.events() == ["new k", "set k", "expire k", "expired k", *events]
        wire("FLUSHDB")
    wire("SET last v PX 1")
    assert [listener.event() for _ in range(4)] == ["new last", "set last", "expire last", "expired last"]


def test_evicted_precedes_the_write_that_needed_the_space(new_tenant):
    wire, listener = listen(new_tenant(quotaKeys=2, eviction="LeastRecentlyUsed"))
    for key in "abc":
        wire("SET", key, "v")
    assert listener.events() == ["set a", "set b", "evicted a", "set c"]


def test_flushes_and_pages_are_silent_but_a_large_del_is_not(new_tenant):
    tenant = new_tenant(maxBatchOperations=1000)
    wire, listener = listen(tenant, "Egl")
    keys = [f"k{number:04}" for number in range(1001)]
    wire.pipeline(*(f"SET {key} v" for key in keys), ["DEL", *keys])
    assert listener.events() == [f"del {key}" for key in keys]
    wire.pipeline(["RPUSH", "paged", *["x" * 100] * 1000], "FLUSHDB", *(f"SET {key} v" for key in keys), "FLUSHALL", "SET a v", "FLUSHDB")
    # This write removes a record that FLUSHALL has only hidden.
    wire("SET k1000 v")
    assert (listener.events(), setting(wire), wire("KEYS *")) == (["rpush paged"], "glE", [b"k1000"])


def test_prefix_credential_gets_only_events_of_its_keys(group, tenant):
    wire, _ = listen(tenant, "KE$")
    limited = issue(group, tenant, "app:", "read", "write")
    listeners = [Listener(limited, "__key*__:*"), Listener(tenant, "__key*")]
    # A RESP3 subscriber may change its credential.
    changed = Wire(tenant)
    changed.send("HELLO 3", "PSUBSCRIBE __key*", ["AUTH", limited.token])
    assert "psubscribe" in str(list(iter(changed.read, "+OK")))
    channel_owner = Listener(issue(group, tenant, "__", "read"), "__*")
    wire.pipeline("SET secret v", "SET app:a v", "PUBLISH __keyevent@0__:set secret", "SELECT 1", "SET app:secret v")
    assert listeners[0].events() == ["__keyspace@0__:app:a set", "set app:a"]
    assert (len(listeners[1].events()), channel_owner.events()) == (7, ["set secret"])
    changed.send("QUIT")
    received = changed.file.read()
    assert (b"app:a" in received, b"secret" in received) == (True, False)
    refused = [f"CONFIG SET {SETTING} KEA", "SUBSCRIBE __keyspace@0__:secret", "SUBSCRIBE __keys", "SSUBSCRIBE __keyevent@0__:set"]
    assert kinds(Wire(limited).pipeline(*refused)) == ["-NOPERM"] * 4
    assert Wire(limited)("SUBSCRIBE __keyspace@0__:app:a")[2] == ":1"
    assert kinds([Wire(issue(group, tenant, "", "read"))(refused[0])]) == ["-NOPERM"]
    assert kinds([Wire(issue(group, tenant, "", "write"))("SUBSCRIBE __keyevent@0__:set")]) == ["-NOPERM"]


@pytest.mark.slow
class TestUnderStress:
    def test_setting_and_expiry_survive_a_failover_and_a_restart(self, tmp_path):
        with RedisGroup(tmp_path, flags=["--history-bytes=0"]) as group:
            configure(group, sweepIntervalMs=86_400_000)
            # The sweep takes up the new interval after the old one.
            time.sleep(1.5)
            tenant = group.new_tenant()
            listen(tenant, "Ex")
            for stopped in ([], [group.leader()], group.members):
                for member in stopped:
                    member.kill()
                group.resume(*stopped)
                listener = Listener(tenant)
                assert Wire(tenant)("SET k v PX 50") == "+OK"
                assert listener.event() == "expired k"

    def test_each_of_100000_keys_that_expire_together_is_reported_once(self, group, new_tenant):
        tenant = new_tenant(quotaKeys=200_000).through(group.leader())
        wire, listener = listen(tenant, "Ex")
        keys = [f"spring:session:sessions:expires:{number:036}" for number in range(100_000)]

        def write(count, at):
            for first in range(0, count, 1000):
                ttl = max(1, int(1000 * (at - time.time())))
                assert set(wire.pipeline(*(["SET", key, "v", "PX", ttl] for key in keys[first : first + 1000]))) == {"+OK"}

        def is_swept():
            return group.admin("GET", f"tenants/{tenant.name}").json()["usage"]["storage"] == 0

        started = time.time()
        write(10_000, started + 3600)
        at = time.time() + 13 * (time.time() - started)
        with ThreadPoolExecutor() as pool:
            writer = pool.submit(write, len(keys), at)
            time.sleep(max(0, at - time.time()))
            # The subscriber waits until all keys are gone. On a slow machine it must read earlier, or it is disconnected after 30 s.
            wait_for("the sweep", lambda: is_swept() or time.time() > at + 20)
            events = [listener.event() for _ in keys]
            writer.result()
        wait_for("the sweep", is_swept)
        wire("EXISTS k")
        assert sorted(events + listener.events()) == [f"expired {key}" for key in keys]

    def test_only_the_stalled_subscriber_is_disconnected(self, tmp_path):
        with RedisGroup(tmp_path, size=1, flags=["--memory-limit=512Mi"]) as group:
            tenant, key = group.new_tenant(maxKeyLength=8192), "k" * 8000
            wire, healthy = listen(tenant)
            stalled = Listener(tenant)
            for _ in range(60):
                assert set(wire.pipeline(*[f"SET {key} v"] * 100)) == {"+OK"}
                assert len(healthy.events()) == 100
            with contextlib.suppress(ConnectionResetError):
                assert stalled.file.read().count(b"pmessage") < 6000

    def test_costly_patterns_end_their_subscriber_and_fail_no_write(self, new_tenant):
        tenant = new_tenant(maxKeyLength=8192)
        wire, listener = listen(tenant, "KA")
        for number in range(100):
            assert listener("PSUBSCRIBE", f"*{'a' * 1000}{number}")[0] == b"psubscribe"
        assert wire("MSET", *["a" * 8000, "v"] * 200) == "+OK"
        assert kinds([listener.read()])[0] in ("", "-ERR")

    def test_write_with_an_unknown_outcome_disconnects_subscribers(self, tmp_path):
        with RedisGroup(tmp_path, flags=[STABLE_LEADER]) as group:
            tenant, followers = group.new_tenant().through(group.leader()), group.followers()
            wire, listener = listen(tenant)
            configure(group, requestTimeoutMs=500)
            for member in followers:
                member.process.send_signal(signal.SIGSTOP)
            assert wire("SADD k v").startswith("-ERR outcome unknown")
            for member in followers:
                member.process.send_signal(signal.SIGCONT)
            assert kinds([listener.read()])[0] in ("", "-ERR")
