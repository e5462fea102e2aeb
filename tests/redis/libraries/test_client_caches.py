"""Clients serve reads from their client-side caches, and drop the entries that change.

The job `CLIENT-read` reads the key on each line of its input through the cache. It prints `hit VALUE`, `miss VALUE` or `error MESSAGE`.
Its entries do not expire, so only an invalidation or a closed connection lets it see a new value.
"""

import contextlib
import os
import subprocess

import pytest
import redis
from harness.programs import background, wait_for
from harness.redis_group import RedisGroup

from .install import installed

pytestmark = pytest.mark.parametrize("library", ["rueidis", "valkey-go", "redis-py", "jedis", "lettuce"])


class Reader:
    def __init__(self, process):
        self.process = process

    def read(self, key):
        print(key, file=self.process.stdin, flush=True)
        line = self.process.stdout.readline()
        assert line, "the reader has exited"
        return line.strip()

    def wait_until_cached(self, key, value):
        wait_for(f"{value} as the cached value of {key}", lambda: self.read(key) == f"hit {value}")


def program(library):
    match library:
        case "redis-py":
            return [installed("python") / "bin/python", installed("python") / "jobs.py"]
        case "jedis" | "lettuce":
            return ["java", "-cp", f"{installed('java')}:{installed('java')}/lib/*", "CacheReader"]
    return [installed("go") / "jobs"]


@contextlib.contextmanager
def reading(library, server):
    options = {"env": os.environ | {"REDIS_URL": server.url}, "stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with background([*program(library), f"{library}-read"], **options) as process:
        yield Reader(process)


def test_caches_follow_every_change(library, server, request):
    if library in ("redis-py", "jedis") and request.node.callspec.params["server"] == "reference":
        pytest.skip("the library does not cache with Redis 7.0")
    writer = server.client()
    changes = [
        (lambda: writer.set("price", 1), 1),
        (lambda: writer.incr("price"), 2),
        (lambda: writer.delete("price"), "nil"),
        (lambda: writer.eval("return redis.call('SET', KEYS[1], 3)", 1, "price"), 3),
        (lambda: writer.pexpire("price", 1), "nil"),
        (lambda: writer.pipeline().set("draft", 4).rename("draft", "price").execute(), 4),
        (writer.flushall, "nil"),
    ]
    with reading(library, server) as first, reading(library, server) as second:
        assert [reader.read("price") for reader in (first, first, second, second)] == ["miss nil", "hit nil"] * 2
        for change, value in changes:
            change()
            first.wait_until_cached("price", value)
            second.wait_until_cached("price", value)


def test_cache_follows_rest_writes_of_only_its_tenant(library, group, new_tenant):
    own, other = new_tenant(), new_tenant()
    with reading(library, own) as reader:
        for key in ("price", "marker"):
            reader.wait_until_cached(key, "nil")

        other.client().set("price", 1)
        group.request("PUT", "keys", own.name, params={"key": "marker"}, content="2").raise_for_status()
        reader.wait_until_cached("marker", 2)
        assert reader.read("price") == "hit nil"


def test_caches_follow_changes_across_a_failover(library, tmp_path):
    program(library)
    with RedisGroup(tmp_path) as group, contextlib.ExitStack() as stack:
        tenant = group.new_tenant()
        readers = [stack.enter_context(reading(library, tenant.through(member))) for member in group.members]

        def write(value):
            wait_for("a write", lambda: tenant.through(group.leader()).client().set("price", value), retry_on=redis.RedisError)

        def wait_for_readers(value):
            for reader in readers:
                reader.wait_until_cached("price", value)

        write(1)
        wait_for_readers(1)

        # The new leader has not served the reads that filled the caches.
        leader = group.leader()
        leader.kill()
        write(2)
        group.resume(leader)
        wait_for_readers(2)

        write(3)
        wait_for_readers(3)
