"""INFO, CONFIG, MEMORY, OBJECT, ROLE and WAIT describe one tenant."""

import signal

from harness.group import STABLE_LEADER
from harness.programs import wait_for
from harness.redis_group import RedisGroup, issue
from harness.redis_wire import Wire, kinds


def test_info_counts_keys_clients_and_commands(tenant):
    client, other, waiting = tenant.client(), tenant.client(db=2), Wire(tenant)
    assert client.info("keyspace") == {}
    assert client.mset({"a": 1, "😀": 1}) and client.set("c", 1, ex=3600) and other.set("a", 1)
    waiting.send("BLPOP queue 0")
    info = wait_for("the blocked pop", lambda: (info := client.info())["blocked_clients"] and info)
    assert client.pttl("c") <= info["db0"].pop("avg_ttl") <= 3_600_000
    assert (info["db0"], info["db2"]) == ({"keys": 3, "expires": 1}, {"keys": 1, "expires": 0, "avg_ttl": 0})
    assert (info["connected_clients"], info["used_memory_human"]) == (3, f"{info['used_memory']}B")
    assert client.info()["total_commands_processed"] == info["total_commands_processed"] + 2
    assert other.mset(dict.fromkeys(range(3200), 1)) and other.expire(999, 3600)
    assert client.info()["db2"]["expires"] == 1
    assert client.set(0, 1) and other.delete("a")
    assert {name: counts["keys"] for name, counts in client.info("keyspace").items()} == {"db0": 4, "db2": 3200}
    assert client.mset(dict.fromkeys(range(1200), 1))
    assert {name: counts["keys"] for name, counts in client.info("keyspace").items()} == {"db0": 1203, "db2": 3200}


def test_info_follows_a_database_that_was_large_and_alone(tenant):
    def keys():
        return {name: counts["keys"] for name, counts in client.info("keyspace").items()}

    client, other = tenant.client(db=1), tenant.client()
    assert client.mset(dict.fromkeys(range(1200), 1)) and keys() == {"db1": 1200}
    assert client.delete(0) and keys() == {"db1": 1199}
    assert other.set("a", 1) and keys() == {"db0": 1, "db1": 1199}


def test_info_omits_the_keys_of_a_flushed_database(tenant):
    client, other = tenant.client(), tenant.client(db=1)
    # Keys with the same first character are hidden at once, and removed later.
    for start in range(0, 9000, 3000):
        assert client.mset({f"k{number}": 1 for number in range(start, start + 3000)})
    assert other.mset(dict.fromkeys(range(1200), 1))
    assert client.flushdb()
    assert {name: counts["keys"] for name, counts in client.info("keyspace").items()} == {"db1": 1200}


def test_info_of_two_large_databases_has_the_exact_sum(tenant):
    # Together they exceed the keys that one INFO reads.
    for database in (0, 1):
        for start in range(0, 12_000, 3000):
            assert tenant.client(db=database).mset(dict.fromkeys(range(start, start + 3000), 1))
    first, second = (counts["keys"] for counts in tenant.client().info("keyspace").values())
    assert (first + second, second) == (24_000, 11_000)


def test_info_counts_each_command_once_if_its_round_runs_again(new_tenant):
    tenant = new_tenant(quotaKeys=1)
    wire = Wire(tenant)
    assert [wire("SET a 1"), wire("GET a"), wire("GET b")] == ["+OK", b"1", "$-1"]
    script = ["EVAL", "return redis.call('mget', 'a', 'b', 'c')", 0]
    replies = wire.pipeline("GET a", script, "MULTI", "STRLEN a", "EXEC", "MULTI", "STRLEN a", "DISCARD", "SET b 1")
    assert kinds(replies)[-1] == "-OOM"
    info = tenant.client().info("all")
    assert (info["keyspace_hits"], info["keyspace_misses"]) == (4, 3)
    assert [info[f"cmdstat_{name}"]["calls"] for name in ("get", "mget", "strlen", "eval", "multi")] == [3, 1, 1, 1, 2]


def test_info_shows_nothing_of_another_tenant(tenant, new_tenant):
    client, stranger = tenant.client(), Wire(new_tenant())
    before = client.info("all")
    stranger.pipeline("SET a 1 EX 100", "GET a", "GET b", "SUBSCRIBE news", "PSUBSCRIBE *")
    after = client.info("all")
    changed = {name for name in after if after[name] != before.get(name)}
    assert changed - {"uptime_in_seconds", "server_time_usec"} == {"total_commands_processed", "cmdstat_info"}
    assert after["total_commands_processed"] == before["total_commands_processed"] + 1
    assert (client.client_id(), client.role()) == (1, [b"master", 0, []])


def test_limited_credential_learns_only_the_usage(group, tenant):
    tenant.client().set("out", 1)
    limited = issue(group, tenant, "in:", "read", "write")
    info = limited.client().info("all")
    assert (info["used_memory"], info["role"], info["loading"]) == (4, "master", 0)
    assert not {"db0", "connected_clients", "keyspace_hits", "cmdstat_set", "pubsub_channels", "used_memory_peak"} & info.keys()
    replies = Wire(limited).pipeline("MEMORY USAGE out", "OBJECT ENCODING out", "OBJECT REFCOUNT absent", "MEMORY USAGE in:a")
    assert kinds(replies) == ["-NOPERM"] * 3 + ["$-1"]


def test_memory_usage_is_the_size_of_the_record(group, new_tenant):
    tenant = new_tenant(maxValueSize=1024)
    wire, client = Wire(tenant), tenant.client()
    paged = " ".join(map(str, range(600)))
    for write in ("SET k text", "INCRBY k 100", "RPUSH k a b", "SADD k a", "XADD k * f v", f"HSET k {paged}", f"ZADD k {paged}"):
        uncommitted = wire.pipeline("FLUSHDB", "MULTI", write, "MEMORY USAGE k", "EXEC")[-1][-1]
        size = 1 + len(group.request("GET", "keys/k", tenant.name).content)
        stored = wire("EVAL", "return redis.call('memory', 'usage', 'k', 'samples', 0)", 0)
        renamed = wire.pipeline("MULTI", "RENAME k j", "MEMORY USAGE j", "EXEC")[-1][-1]
        assert [uncommitted, stored, renamed] == [f":{size}"] * 3, write
    assert kinds(wire.pipeline("OBJECT ENCODING j", "OBJECT REFCOUNT j", "OBJECT IDLETIME j")) == [b"skiplist", ":1", "-ERR"]
    assert client.info()["used_memory"] >= size


def test_peak_memory_outlives_the_keys(tenant):
    client = tenant.client()
    for remove in (lambda: client.delete("k"), client.flushall):
        size = client.info()["used_memory_peak"] + 100
        assert client.set("k", "x" * (size - 1)) and remove()
        assert [client.info()[name] for name in ("used_memory", "used_memory_peak")] == [0, size]


def test_config_follows_the_tenant(group, tenant):
    client = tenant.client()
    assert client.config_get("maxmemory-policy", "DATA*") == {"maxmemory-policy": "noeviction", "databases": "16"}
    group.set_limits(tenant.name, eviction="LeastRecentlyUsed", quotaStorage=5 << 20)
    assert client.config_get("maxmem*", "maxmemory") == {"maxmemory": str(5 << 20), "maxmemory-policy": "allkeys-lru"}
    refusal = Wire(tenant)("CONFIG SET notify-keyspace-events KEA maxmemory 1")
    assert refusal.startswith("-ERR unknown command 'CONFIG'")
    assert client.config_get()["notify-keyspace-events"] == ""
    assert client.config_get("slowlog-*") == {"slowlog-log-slower-than": "10000", "slowlog-max-len": "128"}


def test_info_has_the_port_of_the_connection_and_an_older_version_than_hello(group, tenant):
    for member in group.members:
        client = tenant.through(member).client()
        info = client.info()
        assert (info["tcp_port"], info["mem_fragmentation_ratio"], info["redis_version"]) == (member.redis, 1, "7.0.0")
    assert b"7.4.0" in Wire(tenant)("HELLO 2")


def test_wait_agrees_with_the_replicas_of_info(tenant):
    wire = Wire(tenant)
    assert wire.pipeline("SET a 1", "WAIT 2 0", "WAIT 3 10", "MULTI", "WAIT 3 0", "EXEC") == ["+OK", ":2", ":2", "+OK", "+QUEUED", [":2"]]
    assert tenant.client().info()["connected_slaves"] == 2


def test_wait_does_not_count_a_stopped_follower(tmp_path):
    with RedisGroup(tmp_path, flags=[STABLE_LEADER]) as group:
        wire, follower = Wire(group.new_tenant().through(group.leader())), group.followers()[0]
        assert wire("WAIT 2 0") == ":2"
        follower.process.send_signal(signal.SIGSTOP)
        assert wire.pipeline("SET a 1", "WAIT 1 0", "WAIT 2 100") == ["+OK", ":1", ":1"]
        wire.send("WAIT 2 0")
        follower.process.send_signal(signal.SIGCONT)
        assert wire.read() == ":2"


def test_info_names_the_operating_system_for_redisson(tenant):
    assert tenant.client().info("server")["os"] == "Linux"


def test_long_patterns_are_refused(tenant):
    wire, pattern = Wire(tenant), "*[" + "1" * 4095
    for command in ("CONFIG GET", "COMMAND LIST FILTERBY PATTERN"):
        assert "4096 bytes" in wire(*command.split(), pattern)
