"""Sources whose notifications, counters or replies are incomplete, and the cost of a sync."""

import contextlib
import select
import socket
import socketserver
import time

import pytest
from harness import servers
from harness.ports import free_ports
from harness.programs import background, repeatedly, tool, wait_for
from harness.redis_migration import Migration, assert_equal, connect, contents, send
from harness.redis_server import redis_server


@contextlib.contextmanager
def relayed(migration, side, on_request):
    """Passes the requests to one server through `on_request`."""

    class Relay(socketserver.BaseRequestHandler):
        def handle(self):
            with socket.create_connection((migration.source, migration.target)[side].address) as server:
                while data := (ready := select.select([self.request, server], [], [])[0][0]).recv(1 << 20):
                    if ready is server:
                        self.request.sendall(data)
                    else:
                        server.sendall(on_request(data))

    with servers.Server(Relay) as relay:
        migration.urls[side] = f"redis://127.0.0.1:{relay.port}"
        yield


def test_databases_are_found_without_info(start):
    migration, source = start()
    send(source, "MOVE list 5")
    with relayed(migration, 0, lambda data: data.replace(b"keyspace", b"nothing!")):
        assert "9 keys" in migration("compare", code=4).stderr
        migration("sync")
    assert assert_equal(migration.source, migration.target) == 9


@pytest.mark.parametrize(("events", "command"), [("EA", "VADD {} VALUES 2 1 0 a"), ("Eg$lshzxet", "ARSET {} 0 a")])
def test_key_without_a_notification_is_found(start, events, command):
    migration, source = start("--notify-keyspace-events", events, program="redis-8")
    send(source, *(f"SET key:{number} 1" for number in range(3000)))
    unsampled = send(source, "SCAN 0 COUNT 2000")[0][1][-1].decode()
    send(source, f"DEL {unsampled}")
    with migration.follow() as sync:
        sync.expect("following:")
        send(source, command.format(unsampled))
        assert f"cannot copy {unsampled}" in sync.finish(code=4)


@pytest.mark.parametrize(("value", "cause"), [(2, "differ in 1 key"), (1, "the source is still being written")])
def test_forgotten_writer_is_noticed(start, value, cause):
    migration, source = start()
    migration.urls[0] += "/0"
    migration("sync")

    def write_after_the_read(data):
        if b"PEXPIRETIME\r\n$6\r\nstring" in data:
            send(source, f"SET string {value} KEEPTTL")
        return data

    with relayed(migration, 1, write_after_the_read):
        assert cause in migration("compare", code=4).stderr


def test_demoted_source_ends_the_sync_even_without_a_link(start):
    migration, source = start()
    with migration.follow() as sync:
        sync.expect("following:")
        send(source, f"REPLICAOF 127.0.0.1 {free_ports(1)[0]}")
        assert "use its primary" in sync.finish(code=2)


def test_promoted_replica_needs_a_second_done(start, tmp_path):
    migration, source = start("--repl-diskless-sync", "no")
    (tmp_path / "replica").mkdir()
    with redis_server(tmp_path / "replica", "--masterauth", "any", "--replicaof", *map(str, migration.source.address)) as replica:
        wait_for("the replica", lambda: b"connected_slaves:1" in send(source, "INFO")[0])
        with migration.follow() as sync:
            sync.expect("following:")
            send(connect(replica), "REPLICAOF NO ONE")
            wait_for("the promotion", lambda: b"connected_slaves:0" in send(source, "INFO")[0])
            sync.done()
            sync.expect("incomplete: the source has lost a replica")
            sync.finish()


@pytest.mark.parametrize("later", ["PING", "HSET hash b 2"])
@pytest.mark.parametrize("database", ["", "/0"])
def test_changed_value_in_the_target_is_kept_and_reported(start, database, later):
    migration, source = start()
    send(source, "MOVE list 5")
    migration.urls[0] += database
    with migration.follow() as sync:
        sync.expect("following:")
        send(connect(migration.target), "HSET hash a newer")
        send(source, later)
        assert "another client has written to the target" in sync.finish(code=4)
    assert send(connect(migration.target), "HGET hash a") == [b"newer"]


def test_recurring_reconfiguration_costs_one_pass(start):
    migration, source = start()
    with repeatedly(lambda: send(source, "CONFIG SET replica-priority 100"), 0.002), migration.follow() as sync:
        sync.expect("following:")
        assert sync.finish().count("compared:") == 2


def test_pushes_and_pops_do_not_rewrite_a_list(start):
    migration, source = start()
    send(source, ("RPUSH", "queue", *(f"{number:0200}" for number in range(10_000))))
    sent = []
    with relayed(migration, 1, lambda data: sent.append(len(data)) or data), migration.follow() as sync:
        sync.expect("following:")
        for commands in (["LPUSH queue a b"], ["LPOP queue"], ["RPOP queue"], ["LPUSH queue c", "RPOP queue 3", "RPUSH queue d"]):
            sent.clear()
            send(source, *commands)
            sync.expect("following: 1")
            sync.expect("following: 0")
            print(f"{commands}: {sum(sent)} bytes")
            assert sum(sent) < 100_000
        sync.finish()
    assert_equal(migration.source, migration.target)


@pytest.mark.parametrize("program", ["redis-6.2", "redis-7.0", "redis-8"])
def test_full_source_is_copied(start, program):
    migration, source = start(program=program)
    send(source, "CONFIG SET maxmemory 1")
    migration("sync")
    assert contents(migration.target, [0]) == contents(migration.source, [0])


@pytest.mark.parametrize("program", ["redis-7.0", "redis-8"])
def test_full_source_is_followed(start, program):
    migration, source = start(program=program)
    send(source, "CONFIG SET maxmemory 1")
    with migration.follow() as sync:
        sync.expect("following:")
        send(source, "DEL hash", "LPOP list", "PERSIST string")
        assert ("refuses subscriptions" in sync.finish()) == (program == "redis-8")
    assert contents(migration.target, [0]) == contents(migration.source, [0])


def test_deleted_prefix_is_followed_on_the_way_back(start, group, tenant, tmp_path):
    back = Migration(tmp_path, tenant, start()[0].source)
    send(connect(tenant), "CONFIG SET notify-keyspace-events EA", "SET kept 1", *(f"SET old:{number} 1" for number in range(3000)))
    with back.follow("--yes") as sync:
        sync.expect("following:")
        assert group.request("DELETE", "keys?prefix=old:", tenant.name).is_success
        sync.done()
        sync.finish()
    assert assert_equal(back.source, back.target) == 1


def test_released_entry_can_be_claimed_in_the_copy(start, group, new_tenant):
    migration, source = start(program="redis-8")
    send(source, "XNACK s g FAIL IDS 1 1-0")
    migration("sync", "--follow", stdin="done\n")
    imported = new_tenant()
    migration.kv.with_env(**group.env(imported.name))("import", migration.urls[0])
    for server in (migration.source, migration.target, imported):
        assert send(connect(server), "XCLAIM s g other 9000000 1-0 JUSTID") == [[b"1-0"]]


def test_stream_that_redis_6_has_saved_is_copied(tmp_path, tenant):
    with redis_server(tmp_path, program="redis-6.2") as old:
        send(connect(old), *(f"XADD s {number} a 1" for number in (1, 2, 3)))
        send(connect(old), "XGROUP CREATE s g 0", "XREADGROUP GROUP g c STREAMS s >", "XDEL s 2", "SAVE")
    with redis_server(tmp_path, "--requirepass", "any") as source:
        Migration(tmp_path, source, tenant)("sync")
        assert send(connect(tenant), "XPENDING s g", "XRANGE s - +") == send(connect(source), "XPENDING s g", "XRANGE s - +")


def test_sentinel_is_refused(start, tmp_path):
    migration, _ = start()
    port, config, log = free_ports(1)[0], tmp_path / "sentinel.conf", tmp_path / "sentinel.log"
    config.write_text(f"bind 127.0.0.1\nport {port}\nrequirepass any\nlogfile {log}\n")
    with background([tool("redis-7.0"), config, "--sentinel"], cwd=tmp_path):
        wait_for("Sentinel", lambda: log.exists() and "Sentinel ID" in log.read_text())
        migration.urls[0] = f"redis://127.0.0.1:{port}"
        assert "use the primary" in migration("sync", code=1).stderr


def test_idle_times_survive(start):
    migration, source = start(program="redis-8")
    reads = [f"OBJECT IDLETIME {key}" for key in ("string", "list", "hash", "set", "zset", "s")]
    time.sleep(4)
    before = send(source, *reads)
    migration("sync")
    assert min(send(source, *reads)) >= min(before) >= 3
