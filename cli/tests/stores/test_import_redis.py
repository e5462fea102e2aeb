"""Imports from a redis-server."""

import socket

import pytest
from harness.cli.imports import counts, stored, ttl, values
from harness.group import Group
from harness.ports import free_ports
from harness.programs import TIMEOUT, repeatedly
from harness.servers import issue
from redis import Redis as Client

PASSWORD = "s3cret:p@ss"


class Redis:
    """Sends commands whose reply is one line."""

    def __init__(self, port):
        self.port, self.url = port, f"redis://127.0.0.1:{port}"

    def __call__(self, *commands):
        with socket.create_connection(("127.0.0.1", self.port), TIMEOUT) as connection, connection.makefile("rb") as replies:
            for command in commands:
                words = [word if isinstance(word, bytes) else str(word).encode() for word in command]
                connection.sendall(b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words))
                reply = replies.readline()
                assert not reply.startswith(b"-"), reply


@pytest.fixture
def start(serve):
    def started(*settings):
        (port,) = free_ports(1)
        serve("redis-server", "--bind", "127.0.0.1", "--port", port, "--save", "", *settings, ready="Ready to accept connections")
        return Redis(port)

    return started


def test_strings_lists_hashes_and_ttls_are_imported(kv, group, start):
    redis, many = start(), {f"many/{number}": str(number) for number in range(2500)}
    redis(
        ("MSET", "text", "Zürich", "binary", b"\xff\x00", "empty", "", *(word for pair in many.items() for word in pair)),
        ("SET", "session", "1", "EX", 3600),
        ("RPUSH", "list", "b", "", "a"),
        ("HSET", "hash", "name", "Ann", "age", "007"),
        ("SELECT", 3),
        ("MSET", "other", "1", "another", "2"),
    )
    assert "database 3 has 2 keys" in kv("import", redis.url, code=2).stderr
    assert values(group) == {}
    result = kv("import", f"{redis.url}/0")
    assert result.text == "2,506 records written, 0 skipped, 0 refused\n"
    assert "database 3 has 2 keys" in result.stderr
    typed = {"binary": b"\xff\x00", "list": ["b", "", "a"], "hash": {"age": "007", "name": "Ann"}}
    assert values(group) == {"text": "Zürich", "empty": "", "session": "1", **typed, **many}
    assert [stored(group, prefix=key)[key]["kind"] for key in typed] == ["bytes", "list", "json"]
    assert 3300 < ttl(group, "session") <= 3600
    assert ttl(group, "text") is None
    kv("import", f"{redis.url}/3", "--prefix=3/")
    assert values(group, prefix="3/") == {"other": "1", "another": "2"}


def stream(client, key):
    """Returns all of a stream but its idle times."""
    info, groups = client.xinfo_stream(key), client.xinfo_groups(key)
    for group in groups:
        group["consumers"] = [(one["name"], one["pending"]) for one in client.xinfo_consumers(key, group["name"])]
        group["pending"] = [one | {"time_since_delivered": 0} for one in client.xpending_range(key, group["name"], "-", "+", 9999)]
    return client.xrange(key), groups, [info[name] for name in ("last-generated-id", "entries-added", "max-deleted-entry-id")]


def contents(client):
    """Returns the type and the value of each key, and whether it expires."""
    readers = {
        b"string": client.get,
        b"list": lambda key: client.lrange(key, 0, -1),
        b"hash": client.hgetall,
        b"set": lambda key: set(client.smembers(key)),
        b"zset": lambda key: client.zrange(key, 0, -1, withscores=True),
        b"stream": lambda key: stream(client, key),
    }
    return {key: (client.type(key), readers[client.type(key)](key), client.ttl(key) > 0) for key in client.scan_iter()}


def test_every_type_reads_back_equal_through_the_redis_port(command, start, tmp_path):
    redis = start()
    words = [b"", b"007", 'Zürich "\\', b"\0", b"\xff", "\uf7ff", "\uf703", b"\xe2\x82", b"\xac\xed\0\5", bytes(range(256))]
    scores = ["-inf", "inf", 0, 0, 0.1, 1 / 3, -1e308, 2.5e-300, 2**53 + 2, 1798537777.123456]
    with Group(tmp_path / "group", redis=True) as group:
        kv = command.with_env(**group.env())
        for database, flags in [(0, []), (3, ["--prefix=\uf703"])]:
            with (
                Client("127.0.0.1", redis.port, database) as source,
                Client("127.0.0.1", group.members[0].redis, database, group.token()) as target,
            ):
                source.mset({word: word for word in [*words, "long" * 1000]})
                source.rpush(b"list\xff", *words, *words)
                source.hset("hash", mapping=dict(zip(words, reversed(words), strict=True)))
                source.sadd("set", *words)
                source.sadd("numbers", *range(database, 600))
                source.zadd("zset", dict(zip(words, scores, strict=True)))
                source.expire("zset", 3600)
                source.expire("set", 2**31 - 1)
                assert counts(kv("import", f"{redis.url}/{database}", *flags, "-ojson")) == (16, 0, 0)
                assert contents(target) == contents(source)


def test_streams_and_large_collections_are_copied(command, start, tmp_path):
    # Without MEMORY, a collection of this length is read with many commands.
    redis, words = start("--rename-command", "MEMORY", ""), [b"%d\xff" % number + b"x" * 1000 for number in range(1200)]
    with (
        Group(tmp_path / "group", redis=True) as group,
        Client("127.0.0.1", redis.port) as source,
        Client("127.0.0.1", group.members[0].redis, 0, group.token(), socket_timeout=TIMEOUT) as target,
    ):
        fill = source.pipeline().rpush("list", *words).rpush("long", *range(10_001)).sadd("set", *words).expire("set", 3600)
        for number, word in enumerate(words, 1):
            fill.hset("hash", number, word).zadd("zset", {word: -number / 7}).xadd("events", {"n": word}, id=number)
        fill.xgroup_create("empty", "idle", "$", mkstream=True).xgroup_createconsumer("empty", "idle", "ann")
        for name, count in [(b"a\xff", 1001), ("b", 2)]:
            fill.xgroup_create("events", name, 0).xreadgroup(name, "ann", {"events": ">"}, count)
        fill.xclaim("events", "b", "bob", 0, [2], idle=3_600_000).xdel("events", 1, 1200).execute()
        assert counts(command.with_env(**group.env())("import", redis.url, "-ojson")) == (7, 0, 0)
        assert contents(target) == contents(source)
        assert [one["consumer"] for one in target.xpending_range("events", "b", "-", "+", 9, idle=3_000_000)] == [b"bob"]


def test_unsupported_keys_stop_it_before_the_first_write(kv, group, start):
    redis = start()
    refused = {
        "stream": (("XADD", "*", "a", "x" * (2 << 20)), "maxValueSize"),
        "large set": (("SADD", "x" * (2 << 20)), "maxValueSize"),
        "large zset": (("ZADD", 1, "x" * (2 << 20)), "maxValueSize"),
        "large": (("SET", "x" * (2 << 20)), "maxValueSize"),
        "large hash": (("HSET", "a", "x" * (9 << 20)), "maxValueSize"),
    }
    redis(("SET", "good", 1), *((*name.split(), key, *rest) for key, ((name, *rest), _) in refused.items()))
    assert counts(kv("import", redis.url, "-ojson", code=2)) == (0, 0, 5)
    assert values(group) == {}
    details = {line["key"]: line["detail"] for line in kv("import", redis.url, "--skip-invalid", "-ojson", code=8).json_lines()[:-1]}
    assert {key: refused[key][1] in detail for key, detail in details.items()} == dict.fromkeys(refused, True)
    assert values(group) == {"good": "1"}


def test_hash_field_does_not_lose_its_ttl(kv, group, start):
    redis = start()
    redis(("HSET", "hash", "a", 1, "b", 2))
    try:
        redis(("HEXPIRE", "hash", 3600, "FIELDS", 1, "b"))
    except AssertionError:
        # Before 7.4, Redis has no such TTL, and also rejects the command that reads it.
        kv("import", redis.url)
        assert values(group) == {"hash": {"a": "1", "b": "2"}}
    else:
        assert "has its own TTL" in kv("import", redis.url, code=2).stderr


def test_keys_that_come_and_go_cause_no_conflict(kv, group, start):
    redis, stable = start(), {f"stable/{number}": "1" for number in range(1500)}
    redis(("MSET", *(word for pair in stable.items() for word in pair)))
    passing = [f"passing/{number}" for number in range(6000)]
    with repeatedly(lambda: redis(("MSET", *(word for key in passing for word in (key, "1"))), ("DEL", *passing))):
        *listed, summary = kv("import", redis.url, "--on-conflict=fail", "-ojson").json_lines()
    imported = values(group)
    assert stable.items() <= imported.items()
    assert (summary["written"], summary["skipped"]) == (len(imported), len(listed))


def test_password_comes_from_the_environment_and_is_never_shown(kv, group, start):
    redis = start("--requirepass", PASSWORD)
    rights = ("on", f">{PASSWORD}", "~*", "+@read")
    redis(("AUTH", PASSWORD), ("SET", "a", 1), ("ACL", "SETUSER", "reader", *rights), ("ACL", "SETUSER", "blind", *rights, "-get"))
    address = f"127.0.0.1:{redis.port}"
    for url, password, code, cause in [
        (redis.url, None, 5, "set REDISCLI_AUTH"),
        (redis.url, f"{PASSWORD}x", 5, "authentication failed"),
        (f"redis://blind@{address}", PASSWORD, 5, "+@read"),
        (f"redis://:s3cret@{address}", None, 2, "set REDISCLI_AUTH"),
        (f"redis://{address}?password=s3cret", None, 2, "must look like"),
        (f"redis:/:s3cret@{address}", None, 2, "cannot read"),
    ]:
        result = kv.with_env(REDISCLI_AUTH=password)("import", url, code=code)
        assert cause in result.stderr
        assert "s3cret" not in result.stderr + result.text
    assert "INFO is not allowed" in kv.with_env(REDISCLI_AUTH=PASSWORD)("import", f"redis://reader@{address}").stderr
    assert values(group) == {"a": "1"}


def test_tls_with_a_private_ca_and_a_client_certificate(kv, group, start, tmp_path):
    issue(tmp_path, "ca")
    issue(tmp_path, "leaf", ca="ca", extensions="subjectAltName=IP:127.0.0.1")
    (port,) = free_ports(1)
    start("--tls-port", port, "--tls-cert-file", "leaf.crt", "--tls-key-file", "leaf.key", "--tls-ca-cert-file", "ca.crt")(("SET", "a", 1))
    url = f"rediss://127.0.0.1:{port}"
    assert "--redis-ca-file" in kv("import", url, code=1).stderr
    assert "--redis-cert-file" in kv("import", url, "--redis-ca-file=ca.crt", code=None).stderr
    assert "rediss://" in kv("import", f"redis://127.0.0.1:{port}", code=6).stderr
    kv("import", url, "--redis-ca-file=ca.crt", "--redis-cert-file=leaf.crt", "--redis-key-file=leaf.key")
    assert values(group) == {"a": "1"}


def test_cluster_node_is_partial(kv, start):
    redis = start("--cluster-enabled", "yes", "--cluster-port", *free_ports(1))
    assert "Redis Cluster has only a part of the keys" in kv("import", redis.url, code=2).stderr
    assert "warning: this node of a Redis Cluster" in kv("import", redis.url, "--allow-partial").stderr


def test_rdb_file_is_named(kv, start):
    start()(("SET", "a", 1), ("SAVE",))
    assert "this is an RDB file" in kv("import", "dump.rdb", code=2).stderr


def test_match_reads_only_the_keys_of_one_application(kv, group, start):
    redis = start()
    redis(
        ("MSET", "shop:a", 1, "shop:ü b", 2, *(word for number in range(3000) for word in (f"blog:{number}", 1))),
        ("SADD", "blog:tags", "a"),
        ("ACL", "SETUSER", "shop", "on", f">{PASSWORD}", "~shop:*", "+@read", "+info"),
    )
    assert "no key matches shop:;" in kv("import", redis.url, "--match=shop:").stderr
    result = kv.with_env(REDISCLI_AUTH=PASSWORD)("import", f"redis://shop@127.0.0.1:{redis.port}", "--match=shop:*", "-ojson")
    assert (counts(result), values(group)) == ((2, 0, 0), {"shop:a": "1", "shop:ü b": "2"})


def test_replica_that_has_not_synchronized_is_partial(kv, start):
    with socket.create_server(("127.0.0.1", 0)) as silent_primary:
        replica = start("--replicaof", *silent_primary.getsockname())
        assert "has not synchronized" in kv("import", replica.url, code=2).stderr
