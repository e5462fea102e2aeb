"""A sync with other servers, limits and failures."""

import random
import re
import time

import pytest
from harness import servers
from harness.ports import free_ports
from harness.programs import ROOT, repeatedly, wait_for
from harness.redis_group import RedisGroup, issue
from harness.redis_migration import Migration, all_keys, assert_equal, connect, send
from harness.redis_server import redis_server


def finish(sync, migration):
    output = sync.finish()
    assert_equal(migration.source, migration.target)
    return output


@pytest.mark.parametrize("program", ["redis-8", "valkey-server"])
def test_newer_server_is_copied_without_field_expiries_and_back(start, tmp_path, program):
    migration, source = start(program=program)
    with migration.follow() as sync:
        sync.expect("following:")
        send(source, "HEXPIRE hash 9000 FIELDS 1 a")
        assert "HPERSIST" in sync.expect("incomplete:")
        send(source, "HPERSIST hash FIELDS 1 a", "XACK s g 1")
        finish(sync, migration)
    send(source, "FLUSHALL")
    Migration(tmp_path, migration.target, migration.source)("sync")
    assert assert_equal(migration.source, migration.target) == 9


def test_unknown_type_is_reported(start):
    migration, source = start(program="redis-8")
    send(source, "VADD vectors VALUES 2 1 1 a")
    assert "unsupported: vectors" in migration("sync", code=4).text


def test_redis_6_is_a_source(start):
    migration, source = start(program="redis-6.2")
    with migration.follow() as sync:
        sync.expect("following:")
        send(source, "XADD s 3 a 3", "XACK s g 1")
        sync.finish()
    reads = ("GET string", "XRANGE s - +", "XPENDING s g", "PFCOUNT hll", "ZRANGE zset 0 -1 WITHSCORES", "DBSIZE")
    assert send(connect(migration.target), *reads) == send(source, *reads)
    assert 8000 < send(connect(migration.target), "TTL string")[0] <= 9000


@pytest.mark.parametrize("events", ["EA", ""])
def test_source_without_administration_commands(start, group, events):
    removed = [word for name in ("CONFIG", "PSYNC", "SYNC", "MEMORY", "CLIENT", "DUMP") for word in ("--rename-command", name, "")]
    migration, source = start(*removed, "--notify-keyspace-events", events)
    send(source, ("HSET", b"\xff", b"\xfe", 1))
    assert migration.kv.with_env(**group.env())("import", migration.urls[0], "--dry-run").text.startswith("10 records")
    assert "--assume-notifications" in migration("sync", "--follow", code=2).stderr
    with migration.follow("--assume-notifications") as sync:
        sync.expect("following:")
        send(source, "INCR string")
        finish(sync, migration)


def test_documented_rights_are_enough_for_one_database(start):
    migration, source = start()
    rights = re.search(r"user needs\s`(.*?)`", (ROOT / "docs/guides/migrate-from-redis.md").read_text())[1]
    send(source, f"ACL SETUSER reader on >any {rights}", "MOVE s 3")
    send(connect(migration.target, 3), "SET kept 1")
    migration.urls[0] = migration.urls[0].replace("//", "//reader@") + "/3"
    with migration.follow() as sync, repeatedly(lambda: send(source, "INCR string"), 0.01):
        sync.expect("following:")
        send(source, "MOVE list 3")
        sync.finish()
    assert [all_keys(connect(migration.target, database)) for database in (0, 3)] == [{b"s", b"list"}, {b"kept"}]


def test_leader_changes_during_the_copy_and_in_the_pause(start, tmp_path):
    with RedisGroup(tmp_path / "three") as group:
        migration, source = start(target=group.new_tenant())

        def restart_leader():
            leader = group.leader()
            leader.kill()
            group.resume(leader)

        send(source, *(f"RPUSH list:{number} a b" for number in range(10_000)))
        with migration.follow() as sync:
            with repeatedly(lambda: send(source, "RPUSH list x", "INCR string"), 0.01):
                wait_for("the first keys", lambda: send(connect(migration.target), "DBSIZE")[0])
                restart_leader()
                sync.expect("reconnecting")
                sync.expect("following:", 600)
            restart_leader()
            finish(sync, migration)


def test_running_writer_prevents_success(start):
    migration, source = start()
    with migration.follow() as sync:
        # The value stays the same, so only the notifications reveal this writer.
        with repeatedly(lambda: send(source, "SET heartbeat 1"), 0.01):
            sync.expect("following:")
            sync.done()
            sync.expect("incomplete: heartbeat in database 0 is still being written")
        finish(sync, migration)


@pytest.mark.parametrize(("side", "command"), [("source", "FLUSHALL"), ("source", "SWAPDB 0 1"), ("target", "FLUSHDB")])
def test_flush_is_noticed(start, side, command):
    migration, _ = start()
    with migration.follow() as sync:
        sync.expect("following:")
        send(connect(getattr(migration, side)), command)
        assert "comparing all keys again" in finish(sync, migration)


@pytest.mark.parametrize(("command", "code"), [("CLIENT KILL TYPE pubsub", 7), ("CONFIG SET notify-keyspace-events Eg", 2)])
def test_lost_notifications_fail_the_sync(start, command, code):
    migration, source = start()
    with migration.follow() as sync:
        sync.expect("following:")
        send(source, command, "INCR string")
        assert "The target is incomplete" in sync.finish(code)


def test_expiries_are_followed(start):
    migration, source = start()
    with migration.follow() as sync:
        sync.expect("following:")
        # The copy of the lease expires between two rounds.
        for _ in range(30):
            send(source, "HINCRBY lease renewals 1", "PEXPIRE lease 500", "SET brief 1 PX 300")
            time.sleep(0.1)
        send(source, "HINCRBY lease renewals 1", "EXPIRE lease 9000", "PERSIST string")
        finish(sync, migration)
    send(source, "EXPIRE string 3000000000")
    migration("sync", "--yes")
    assert 3.1e8 < send(connect(migration.target), "TTL string")[0] < 3.2e8


def test_values_above_the_limits_block_the_sync_until_they_are_fixed(start, group):
    migration, source = start()
    group.set_limits(migration.target.name, maxValueSize=1 << 20)
    send(source, ("SET", "large", "x" * (2 << 20)), ("SET", "huge", "x" * (17 << 20)), ("SET", "k" * 9000, 1))
    with migration.follow() as sync:
        sync.expect("incomplete: 3 keys")
        group.set_limits(migration.target.name, maxValueSize=2 << 20)
        send(source, ("DEL", "huge", "k" * 9000))
        finish(sync, migration)


def test_largest_values_are_copied_with_the_default_limits(start):
    migration, source = start()
    value = random.Random(1).randbytes(8 << 20)
    element = value[: 3 << 20]
    send(source, ("SET", "a", value), ("SET", "b", value), ("HSET", "c", "f", element, "g", element), ("RPUSH", "d", *[element] * 3))
    migration("sync", "--yes")
    assert_equal(migration.source, migration.target)


def test_collections_above_the_size_of_a_reply_or_page(start):
    migration, source = start()
    send(source, ("RPUSH", "list", *range(20), *["x" * 1_000_000] * 30))
    send(source, *["XADD s * a 1"] * 2500, "XREADGROUP GROUP g c STREAMS s >", "XTRIM s MAXLEN 1500")
    migration("sync", timeout=600)
    reads = ("LLEN list", "LINDEX list -1", "XPENDING s g", "XRANGE s - +")
    assert send(connect(migration.target), *reads) == send(source, *reads)


def test_random_changes_of_streams_are_repaired_in_one_pass(start):
    migration, source = start()
    rng, keys = random.Random(1), [f"s{number}" for number in range(60)]
    changes = ["XADD {0} 0-* a {1}"] * 6 + ["XGROUP CREATE {0} {2} 0 MKSTREAM", "XREADGROUP GROUP {2} {3} COUNT 3 STREAMS {0} >"] * 3
    changes += ["XDEL {0} 0-{1}", "XTRIM {0} MINID 0-{1}", "XACK {0} {2} 0-{1}", "XCLAIM {0} {2} {3} 0 0-{1}", "XGROUP SETID {0} {2} 0-{1}"]
    changes += ["XGROUP DELCONSUMER {0} {2} {3}", "XGROUP DESTROY {0} {2}", "XREADGROUP GROUP {2} {3} STREAMS {0} 0"]
    for _ in range(8):
        pipeline = source.pipeline(transaction=False).delete(*rng.sample(keys, 5))
        for key in keys * 8:
            pipeline.execute_command(*rng.choice(changes).format(key, rng.randrange(12), rng.choice("gh"), rng.choice("cd")).split())
        pipeline.execute(raise_on_error=False)
        migration("sync", "--yes")
        assert_equal(migration.source, migration.target)


def test_rate_limit_only_delays_the_sync(start, new_tenant):
    migration, source = start(target=new_tenant(rateLimit={"requestsPerSecond": 300, "burst": 50}))
    send(source, *(f"SET key:{number} 1" for number in range(500)))
    assert migration("sync").stderr == ""
    assert_equal(migration.source, migration.target)


def test_unusable_targets_are_refused(start, group, new_tenant, tenant, tmp_path):
    migration, _ = start("--databases", "17")
    for target, code, text in [
        (new_tenant(quotaKeys=3), 5, "quota"),
        (new_tenant(eviction="LeastRecentlyUsed"), 2, "eviction: Reject"),
        (issue(group, tenant, "", "read"), 5, "access to all keys"),
        (migration.source, 2, "the same server"),
    ]:
        assert text in Migration(tmp_path, migration.source, target)("sync", code=code).stderr
    assert "TARGET_REDISCLI_AUTH" in migration.kv.with_env(TARGET_REDISCLI_AUTH=None)(*migration.arguments("sync"), code=5).stderr
    send(connect(migration.source, 16), "SET key 1")
    assert "database 16" in migration("sync", code=1).stderr
    assert send(connect(migration.target), "DBSIZE") == [0]


def test_replica_and_cluster_node_are_refused(tmp_path, tenant):
    port = str(free_ports(1)[0])
    for flags, text in [(("--replicaof", "127.0.0.1", port), "replica"), (("--cluster-enabled", "yes", "--cluster-port", port), "Cluster")]:
        with redis_server(tmp_path, "--requirepass", "any", *flags) as source:
            assert text in Migration(tmp_path, source, tenant)("sync", code=2).stderr


def test_each_side_has_its_own_tls_files(start, tmp_path):
    servers.issue(tmp_path, "ca")
    servers.issue(tmp_path, "leaf", ca="ca", extensions="subjectAltName=IP:127.0.0.1")
    port = str(free_ports(1)[0])
    tls = ("--tls-port", port, "--tls-cert-file", "leaf.crt", "--tls-key-file", "leaf.key", "--tls-ca-cert-file", "ca.crt")
    migration, _ = start(*tls, program="redis-8")
    back = Migration(tmp_path, migration.target, migration.source)
    migration.urls[0] = back.urls[1] = f"rediss://127.0.0.1:{port}"
    files = ("ca-file=ca.crt", "cert-file=leaf.crt", "key-file=leaf.key")
    migration("sync", "--follow", *(f"--redis-{file}" for file in files), stdin="done\n")
    assert "--target-ca-file" in back("compare", code=1).stderr
    assert "compared: 9 keys" in back("compare", *(f"--target-{file}" for file in files)).text
