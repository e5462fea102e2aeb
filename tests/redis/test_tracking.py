"""Client tracking: its replies and messages, the changes that invalidate, its access rules and its limits.

tests/redis/concurrent/caches checks it under concurrent writes and changes of leader.
"""

import contextlib
import itertools
import json
import re
import signal
import socket
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.group import STABLE_LEADER
from harness.programs import wait_for
from harness.redis_group import RedisGroup, issue
from harness.redis_server import redis_server
from harness.redis_wire import Wire
from harness.shards import Shards
from moves.site import Site

from .compare.connection import Connection

#: Stands for the message that empties a cache.
ALL = "(all)"
CHANNEL = "__redis__:invalidate"


class Client(Connection):
    """Keeps the invalidations that arrive between its replies."""

    def __init__(self, tenant, tracking=None, protocol="3"):
        super().__init__(tenant, protocol)
        assert tracking is None or self(f"CLIENT TRACKING ON {tracking}") == [("+", "OK")]

    def __call__(self, *commands):
        return self.run([command.split() if isinstance(command, str) else command for command in commands])

    def __del__(self):
        if hasattr(self, "input"):
            self.close()

    @property
    def id(self):
        return self("CLIENT ID")[0].content

    def read_past_messages(self):
        while is_message(frame := self.read_frame()):
            self.messages.append(frame)
        return frame

    def invalidated(self):
        """Returns the keys that were invalidated before a PING."""
        assert not self("PING")[0].is_error
        return [key for message in self.take_messages() for key in keys_of(message)]

    def next_invalidation(self):
        """Waits without sending a command."""
        return keys_of(self.read_frame())

    def stat(self, name):
        return int(re.search(rf"\b{name}:(\d+)", self("INFO")[0].content)[1])


def is_message(frame):
    return frame.marker in "*>" and bool(frame.content) and frame.content[0].content in ("invalidate", "message", "tracking-redir-broken")


def keys_of(message):
    return [ALL] if message.content[-1].is_null else message.content[-1].texts()


@pytest.fixture
def on_both(tenant, tmp_path):
    """Runs a scenario on Redis and on kvnode, and compares the results that it yields."""

    def compare(scenario):
        with redis_server(tmp_path) as server:
            expected = list(scenario(server))
        assert expected
        assert list(scenario(tenant)) == expected

    return compare


@pytest.mark.interop
class TestLikeRedis:
    @pytest.mark.parametrize("protocol", "23")
    def test_options_and_their_errors(self, on_both, protocol):
        modes = ["", "OPTIN", "optout NOLOOP", "BCAST", "BCAST PREFIX a PREFIX b", "BCAST PREFIX ab", "bcast prefix c prefix cd"]
        wrong = ["PREFIX a", "OPTIN OPTOUT", "BCAST OPTIN", "PREFIX", "REDIRECT", "REDIRECT x", "REDIRECT 0", "REDIRECT 999999", "OTHER"]
        state = ["CLIENT TRACKINGINFO", "CLIENT GETREDIR"]
        caching = ["CLIENT CACHING YES", "CLIENT CACHING no", "CLIENT CACHING x", *state, "PING", *state]

        def scenario(server):
            client = Client(server, protocol=protocol)
            for first, second in itertools.product(modes, modes + wrong):
                yield first, second, client(f"CLIENT TRACKING ON {first}", f"CLIENT TRACKING on {second}", *state, "CLIENT TRACKING OFF")
            for mode in modes:
                yield mode, client(*caching, f"CLIENT TRACKING ON {mode}", *caching)
                yield re.findall(r"(?:flags|redir)=\S+", client("CLIENT INFO", "CLIENT TRACKING OFF")[0].content)
            yield client("CLIENT TRACKING", "CLIENT TRACKING x", "CLIENT TRACKING OFF PREFIX a", "CLIENT CACHING", "CLIENT GETREDIR x")
            yield client(f"CLIENT TRACKING ON REDIRECT {client.id} REDIRECT {client.id}")
            yield client("CLIENT TRACKING ON", "RESET", ["AUTH", "default", server.token], *state)

        on_both(scenario)

    @pytest.mark.parametrize("mode", ["", "OPTIN", "OPTOUT", "BCAST PREFIX a PREFIX h"])
    def test_reads_that_are_tracked(self, on_both, mode):
        caching = "CLIENT CACHING NO" if mode == "OPTOUT" else "CLIENT CACHING YES"
        script = "return redis.call('GET', KEYS[1])"
        reads = [
            ["GET a", "HGETALL h", "EXISTS absent", "KEYS *"],
            ["MGET a b", "GET a", "TTL h"],
            [caching, "GET a", "GET b"],
            [caching, "CLIENT GETNAME", "STRLEN a"],
            [caching, "MULTI", "PTTL a", "GET b", "EXEC", "HLEN h"],
            [caching, "MULTI", "GET a", "DISCARD", "GET b"],
            [caching, ["EVAL", script, "1", "a"], ["EVAL_RO", script, "1", "b"]],
            [caching, "GETEX a", "WATCH b", "UNWATCH", "HGET a wrongtype"],
        ]

        def scenario(server):
            client, writer = Client(server, mode), Client(server)
            for number, commands in enumerate(reads):
                client(*commands)
                for _ in range(2):
                    writer(f"MSET a {number} b {number} absent v", f"HINCRBY h f {number + 1}")
                    writer("DEL absent")
                    client("PING")
                    yield commands, sorted(key for message in client.take_messages() for key in keys_of(message) if key != "absent")

        on_both(scenario)

    @pytest.mark.parametrize("mode", ["", "NOLOOP", "BCAST", "BCAST NOLOOP"])
    def test_writes_that_invalidate(self, on_both, mode):
        writes = ["SET k 1", "INCR k", "SETNX k 3", "EXPIRE k 1000", "PERSIST k", "RENAME k other", "RENAME other k", "DEL k", "DEL k"]
        writes += ["RPUSH k a b", "LPOP k", "FLUSHDB", "SADD k a", "SADD k a", "FLUSHALL", "FLUSHALL", "SET \xff\0 v"]

        def scenario(server):
            client, other = Client(server, mode), Client(server)
            for writer, write in itertools.product((other, client), writes):
                client("EXISTS k \xff\0")
                writer(write)
                yield write, sorted(client.invalidated())
            client("EXISTS k", "CLIENT TRACKING OFF")
            other("SET k v")
            yield client.invalidated()

        on_both(scenario)

    @pytest.mark.parametrize("protocol", "23")
    def test_redirect(self, on_both, protocol):
        def scenario(server):
            target, writer = Client(server, protocol=protocol), Client(server)
            target_id = target.id
            client = Client(server, f"REDIRECT {target_id}", protocol)
            yield client("CLIENT GETREDIR")[0].content == target_id
            for setup in ("PING", f"SUBSCRIBE {CHANNEL}"):
                target(setup)
                for write in ("INCR k", "FLUSHALL"):
                    client("GET k")
                    writer(write)
                    yield target("PING"), target.take_messages(), client.invalidated()

            client("GET k")
            target.close()
            wait_for("the end of the target", lambda: writer.stat("connected_clients") == 2)
            writer("INCR k")
            yield client.invalidated() == [target_id], client("CLIENT TRACKINGINFO")[0].content[1]
            yield re.findall(r"flags=\S+", client("CLIENT INFO")[0].content)

        on_both(scenario)


@pytest.mark.parametrize("mode", ["", "BCAST"])
def test_invalidation_follows_the_reply_that_it_concerns(tenant, mode):
    client = Client(tenant, mode)
    # In the second transaction, the key is absent both before and afterwards.
    for commands in (["GET k", "SET k v"], ["SET gone v", "GET gone", "DEL gone"]):
        client("MULTI", *commands, "EXEC")
        client.take_messages()
        assert client.invalidated() == [commands[0].split()[1]]


def test_read_after_a_write_stays_cached(group, tenant):
    client = Client(tenant, "")
    client("SET own v", "GET own")
    assert group.request("PUT", "keys/rest", tenant.name, content="v").is_success
    client("GET rest")
    assert client.invalidated() == []
    client("DEL own rest")
    assert client.invalidated() == ["own", "rest"]


def test_reads_are_tracked_by_database(tenant):
    client, writer = Client(tenant, ""), Client(tenant)
    client("SELECT 1", "GET k")
    writer("SET k v")
    assert client.invalidated() == []
    writer("SELECT 1", "SET k v")
    assert client.invalidated() == ["k"]


def test_rest_writes_invalidate(group, tenant):
    client, broadcast, elsewhere = Client(tenant, ""), Client(tenant, "BCAST PREFIX a"), Client(tenant, "BCAST PREFIX z")
    records = {"content": json.dumps({"key": "a2", "value": 1}), "headers": {"Content-Type": "application/x-ndjson"}}
    for method, resource, options, keys, broadcast_keys in [
        ("PUT", "keys/a1", {"content": "1"}, ["a1"], ["a1"]),
        ("DELETE", "keys/a1", {}, ["a1"], ["a1"]),
        ("POST", "lists/b", {"json": {"op": "push", "values": ["x"]}}, ["b"], []),
        ("POST", "import", records, ["a2"], ["a2"]),
    ]:
        client("EXISTS a1 a2 b")
        assert group.request(method, resource, tenant.name, **options).is_success
        assert (client.invalidated(), broadcast.invalidated()) == (keys, broadcast_keys)

    client("EXISTS a1 a2 b")
    assert group.request("DELETE", "keys?prefix=a", tenant.name).is_success
    assert (client.invalidated(), broadcast.invalidated()[:1], elsewhere.invalidated()) == (["a1", "a2"], [ALL], [])
    assert group.request("DELETE", "keys?all=true", tenant.name).is_success
    assert (client.invalidated(), broadcast.invalidated()[:1]) == (["b"], [ALL])


def test_expiry_invalidates_without_a_command(tenant):
    client = Client(tenant, "NOLOOP")
    client("MULTI", "SET k v PX 50", "GET k", "EXEC")
    assert client.next_invalidation() == ["k"]


def test_key_that_was_seen_expired_is_invalidated_before_the_next_pong(tenant):
    client, other = Client(tenant, "NOLOOP"), Client(tenant)
    for _ in range(5):
        client("MULTI", "SET k v PX 20", "GET k", "EXEC")
        while not other("GET k")[0].is_null:
            time.sleep(0.002)
        assert client.invalidated() == ["k"]


def test_eviction_by_an_own_write_invalidates_despite_noloop(new_tenant):
    client = Client(new_tenant(quotaKeys=1, eviction="LeastRecentlyUsed"), "NOLOOP")
    client("SET a v", "GET a")
    client("SET b v")
    assert client.invalidated() == ["a"]


@pytest.mark.slow
def test_long_write_invalidates(new_tenant):
    tenant = new_tenant(maxBatchOperations=10_000)
    client, writer = Client(tenant, ""), Client(tenant)
    keys = [f"k{number:05}" for number in range(10_100)]
    for first in range(0, len(keys), 5_050):
        writer(["MSET", *itertools.chain.from_iterable((key, "v") for key in keys[first : first + 5_050])])
    client(["MGET", *keys[::100]])
    assert writer("MULTI", ["DEL", *keys[:5_050]], ["DEL", *keys[5_050:]], "EXEC")[-1].texts() == ["5050", "5050"]
    assert sorted(client.invalidated()) == keys[::100]


@pytest.mark.parametrize("command", ["BLPOP queue 0", "XREAD BLOCK 0 STREAMS queue $", "WAIT 9 0"])
def test_blocked_connection_gets_invalidations(tenant, command):
    client, writer = Client(tenant, ""), Client(tenant)
    client("GET k")
    client.socket.sendall(f"{command}\r\n".encode())
    wait_for("the blocked client", lambda: writer.stat("blocked_clients") == 1)
    writer("SET k v")
    assert client.next_invalidation() == ["k"]


def test_read_that_races_with_a_write_is_invalidated(group, new_tenant):
    tenant = new_tenant().through(group.leader())
    client, writer = Client(tenant, ""), Client(tenant)
    # The other keys make the read slow, so that the write commits while it runs.
    read = ["MGET", "k", *(f"absent{number}" for number in range(2_000))]
    started = time.monotonic()
    client(read)
    duration = time.monotonic() - started
    with ThreadPoolExecutor(1) as pool:
        for value in map(str, range(10)):
            reading = pool.submit(client, read)
            time.sleep(duration * int(value) / 15)
            writer(f"SET k {value}")
            cached = reading.result()[0].content[0].content
            client.take_messages()
            assert "k" in client.invalidated() or cached == value


def test_nothing_crosses_tenants(tenant, new_tenant):
    other = new_tenant()
    foreign = [Client(other, ""), Client(other, "BCAST"), Client(other)]
    foreign[0]("GET k")
    client = Client(tenant, "")
    assert client(f"CLIENT TRACKING ON REDIRECT {foreign[2].id}")[0].is_error
    client("GET k", "SET k v", "FLUSHALL")
    assert (client.invalidated()[-1], [one.invalidated() for one in foreign]) == (ALL, [[], [], []])


def test_credential_gets_only_the_names_of_its_keys(group, tenant):
    limited, writer = issue(group, tenant, "app:", "read"), Client(tenant)
    broadcast, narrowed, target = Client(limited, "BCAST"), Client(tenant, "BCAST"), Client(limited, protocol="2")
    source, refused = Client(tenant, f"REDIRECT {target.id}"), Client(limited, "")
    assert not target(f"SUBSCRIBE {CHANNEL}")[0].is_error
    narrowed(["AUTH", limited.token])
    source("MGET secret app:a")
    assert refused("GET secret")[0].is_error
    assert refused(f"CLIENT TRACKING ON REDIRECT {writer.id}")[0].content == "ERR The client ID you want redirect to does not exist"

    for write in ("SET secret v", "SET app:a v", f"PUBLISH {CHANNEL} secret", "SELECT 1", "SET app:secret v"):
        writer(write)
    assert [one.invalidated() for one in (broadcast, narrowed, target, refused)] == [["app:a"], ["app:a"], [ALL, "app:a"], []]


def test_target_empties_its_cache_when_the_tracking_connection_closes(tenant):
    target = Client(tenant)
    Client(tenant, f"REDIRECT {target.id}").close()
    assert target.next_invalidation() == [ALL]


def test_refused_flush_invalidates_nothing(group, tenant):
    client = Client(tenant, "")
    client("GET k")
    assert Client(issue(group, tenant, "", "read"))("FLUSHALL")[0].is_error
    assert client.invalidated() == []


def test_info_shows_the_table_until_its_last_client_leaves(tenant):
    clients, observer = [Client(tenant, ""), Client(tenant, ""), Client(tenant, "BCAST PREFIX a PREFIX b")], Client(tenant)
    names = ["tracking_clients", "tracking_total_keys", "tracking_total_items", "tracking_total_prefixes"]
    clients[0]("MGET x y", "GET x")
    clients[1]("GET x")
    assert [observer.stat(name) for name in names] == [3, 2, 3, 2]
    observer("MSET x 1 y 1")
    assert observer.stat("kvfleet_tracking_bytes") == 0
    for client in clients:
        client("GET x", "CLIENT TRACKING OFF")
    assert [observer.stat(name) for name in names] == [0, 0, 0, 0]


def test_prefixes_are_limited(tenant):
    client = Client(tenant, "BCAST " + " ".join(f"PREFIX {number:03}" for number in range(256)))
    assert "at most 256 prefixes" in client("CLIENT TRACKING ON BCAST PREFIX x")[0].content
    replies = Client(tenant)(*(f"CLIENT TRACKING ON BCAST PREFIX {'x' * length}" for length in (8193, 8192)))
    assert [reply.is_error for reply in replies] == [True, False]


@pytest.mark.slow
class TestUnderStress:
    def test_full_table_invalidates_its_oldest_keys_and_spares_other_tenants(self, tmp_path):
        with RedisGroup(tmp_path, size=1, flags=["--memory-limit=512Mi"]) as group:
            client, neighbour = (Client(group.new_tenant(maxKeyLength=8192), "") for _ in range(2))
            keys = [f"{number:08000}" for number in range(2_500)]
            neighbour(["MGET", *keys[:50]])
            for first in range(0, len(keys), 50):
                client(["MGET", *keys[first : first + 50]])

            evicted = client.stat("kvfleet_tracking_evicted_keys")
            assert 0 < evicted < 1_000
            assert client.invalidated() == keys[:evicted]
            assert client.stat("tracking_total_keys") == len(keys) - evicted
            assert client.stat("kvfleet_tracking_bytes") <= 16 << 20
            neighbour(["MGET", *keys[50:100]])
            assert (neighbour.invalidated(), neighbour.stat("tracking_total_keys")) == ([], 100)

    def test_client_that_does_not_read_must_empty_its_cache(self, new_tenant, group):
        tenant = new_tenant(maxKeyLength=8192).through(group.leader())
        stalled, healthy, writer = Client(tenant, "BCAST"), Client(tenant, "BCAST"), Client(tenant)
        stalled.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65_536)
        keys = [f"{number:08000}" for number in range(50)]
        for number in range(20):
            writer(*(f"SET {key} {number}" for key in keys))
            assert sorted(healthy.invalidated()) == keys
        assert writer.stat("kvfleet_tracking_overflows") > 0
        assert ALL in stalled.invalidated()

    def test_write_with_an_unknown_outcome_invalidates_and_ping_needs_a_quorum(self, tmp_path):
        with RedisGroup(tmp_path, flags=[STABLE_LEADER]) as group:
            tenant, followers = group.new_tenant().through(group.leader()), group.followers()
            client, pinging, writer = Client(tenant, ""), Client(tenant, ""), Wire(tenant)
            client("GET k")
            settings = group.admin("GET", "settings").json()["settings"]
            wait_for("the settings", lambda: group.admin("PUT", "settings", json=settings | {"requestTimeoutMs": 500}).is_success)

            for member in followers:
                member.process.send_signal(signal.SIGSTOP)
            assert writer("SET k v").startswith("-ERR outcome unknown")
            pinging.socket.sendall(b"PING\r\n")
            with contextlib.suppress(ConnectionResetError):
                assert pinging.input.readline() == b""

            for member in followers:
                member.process.send_signal(signal.SIGCONT)
            assert client.next_invalidation() == ["k"]

    def test_restore_empties_the_cache_and_a_move_closes_the_connection(self, tmp_path):
        with Shards(tmp_path / "shards") as shards:
            site = Site(shards)
            writer = Client(site.acme)
            writer("SET k old")
            site.back_up()
            writer("SET k new")
            client = Client(site.acme, "")
            client("GET k")

            site.run("restore", "--tenant=acme")
            assert (client.invalidated(), client("GET k")) == (["k"], [("$", "old")])
            writer("SET k newer")
            assert client.invalidated() == ["k"]

            shards.move("acme", 0)
            assert client.input.readline() == b""
