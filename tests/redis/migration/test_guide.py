"""Runs the commands of the guide under load. KVFLEET_SCALE multiplies the keys and the load."""

import contextlib
import os
import random
import re
import signal
import subprocess
import time

from harness.cli.examples import BLOCK
from harness.group import STABLE_LEADER
from harness.programs import ROOT, background, built, repeatedly, tool, wait_for
from harness.redis_group import RedisGroup
from harness.redis_migration import Migration, RunningSync, address, assert_equal, connect, send
from harness.redis_server import redis_server
from harness.sizes import scaled

KEYS = scaled(5_000)
WRITES_PER_SECOND = min(scaled(200), 1_000)
LARGE_ELEMENTS = KEYS // 50
PASS_TIMEOUT = 1_800
GUIDE = (ROOT / "docs/guides/migrate-from-redis.md").read_text()
PREPARE, COPY, COMPARE, GO_BACK = (code for skipped, code in BLOCK.findall(GUIDE) if not skipped)

#: For each kind of key: its percentage, the commands that create it, and the writes to it. `_` is the key, and `#` a number.
KINDS = {
    "string": (50, "SET _ #" + "v" * 100, "SET _ #; APPEND _ #; DEL _; COPY _ copy:# DB 7; SET brief:# 1 PX 700"),
    "session": (15, "SET _ # EX 86400", "EXPIRE _ 90000; PERSIST _; SET _ # EX 80000; MOVE _ 7"),
    "hash": (12, "HSET _ name n# visits 1 city c#", "HINCRBY _ visits 1; HDEL _ city; HSET _ f# 1; EXPIRE _ 90000"),
    "list": (6, "RPUSH _ a b c #", "LPUSH _ #; RPUSH _ #; RPOP _"),
    "set": (6, "SADD _ a b c #", "SADD _ #; SPOP _"),
    "zset": (5, "ZADD _ 0.# a 2 b # c", "ZINCRBY _ 0.1 a; ZADD _ # m#; ZPOPMIN _"),
    "bitmap": (2, "SETBIT _ 700 1", "BITFIELD _ SET u32 9 #"),
    "hyperloglog": (2, "PFADD _ a b #", "PFADD _ #"),
    "geo": (1, "GEOADD _ 8.# 47.# home", "GEOADD _ 9.# 48.# p#"),
    "log": (0.9, "XADD _ * a 1; XADD _ * a #", "XADD _ MAXLEN 2 * a #"),
    "stream": (
        0.1,
        "XADD _ 1 a 1; XADD _ 2 a #; XADD _ 3 a 3; XGROUP CREATE _ g 0; XREADGROUP GROUP g c COUNT 2 STREAMS _ >",
        "XADD _ * a #; XREADGROUP GROUP g c COUNT 1 STREAMS _ >; XACK _ g 1; XDEL _ 2; XAUTOCLAIM _ g d 0 0 COUNT 1",
    ),
}
KIND_OF = [kind for kind, (percent, _, _) in KINDS.items() for _ in range(round(percent * 10))]
LARGE = {"hash": "HSET _ f# #", "list": "RPUSH _ #", "set": "SADD _ m#", "zset": "ZADD _ # m#", "stream": "XADD _ * a #"}


def fill(template, key, number):
    return [key if word == "_" else word for word in template.replace("#", str(number)).split()]


def locate(number):
    """Returns the database, the kind and the name of a key."""
    kind = KIND_OF[number % 1000]
    return 3 if number // 1000 % 5 == 4 else 0, kind, f"{kind}:{number}".encode() + (b"\xff\0" if number % 7 == 0 else b"")


def load(server):
    client = connect(server)
    for start in range(0, KEYS, 1000):
        commands = [("SELECT", locate(start)[0])]
        for number in range(start, start + 1000):
            _, kind, key = locate(number)
            commands += [fill(template, key, number) for template in KINDS[kind][1].split("; ")]
        send(client, *commands)
    for kind, template in LARGE.items():
        send(client, "SELECT 0", *(fill(first, f"large:{kind}", 0) for first in KINDS[kind][1].split("; ")))
        send(client, *(fill(template, f"large:{kind}", number) for number in range(LARGE_ELEMENTS)))


@contextlib.contextmanager
def writers(server):
    """A twentieth of the writes goes to the large collections, a tenth runs in a script, and a tenth in a transaction."""
    client, rng, started, writes = connect(server), random.Random(1), time.monotonic(), 0

    def write():
        nonlocal writes
        commands = []
        for _ in range(min(WRITES_PER_SECOND // 5, int((time.monotonic() - started) * WRITES_PER_SECOND) - writes)):
            database, kind, key = locate(rng.randrange(KEYS))
            if rng.random() < 0.05:
                kind = rng.choice(list(LARGE))
                database, key = 0, f"large:{kind}"
            command = fill(rng.choice(KINDS[kind][2].split("; ")), key, rng.randrange(10**9))
            forms = {0: [["EVAL", "return redis.call(unpack(ARGV))", 0, *command]], 1: ["MULTI", command, "EXEC"]}
            commands += [("SELECT", database), *forms.get(writes % 10, [command])]
            writes += 1
        send(client, *commands)

    with repeatedly(write, 0.02):
        yield
    print(f"writes per second: {writes / (time.monotonic() - started):.0f}")


@contextlib.contextmanager
def shell(kv, block):
    log = kv.home / "guide.log"
    functions = (
        f'kubectl() {{ "{built("kubectl-kv")}" "${{@:2}}" --request-timeout=90s; }}; redis-cli() {{ "{tool("redis-cli")}" "$@"; }}\n'
    )
    options = {"env": kv.environment, "stdin": subprocess.PIPE, "stderr": subprocess.STDOUT, "start_new_session": True}
    with log.open("w") as file, background(["bash", "-ec", functions + block], stdout=file, **options) as process:
        try:
            yield RunningSync(process, log)
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)


def run(kv, block):
    with shell(kv, block) as running:
        assert running.process.wait(PASS_TIMEOUT) == 0, running.log.read_text()


def migrate(kv, block, source, target):
    with shell(kv, block) as sync:
        with writers(source):
            print(sync.expect("copied:", PASS_TIMEOUT))
            print(sync.expect("compared:", PASS_TIMEOUT))
            pauses = []
            while len(pauses) < 4 or pauses[-1] < pauses[-3]:
                pauses.append(int(re.search(r"about (\d+) s", sync.expect("following:", PASS_TIMEOUT))[1]))
        paused_at = time.monotonic()
        output = sync.finish()
        print(f"pause of the writers: {time.monotonic() - paused_at:.1f} s; estimates: {pauses}")
    assert "warning" not in output, output
    wait_for("the expiry of brief keys", lambda: not any(send(connect(source, database), "KEYS brief:*")[0] for database in (0, 3)))
    print(f"equal in an independent comparison: {assert_equal(source, target)} keys")


def test_application_moves_to_kvfleet_and_back(tmp_path):
    with (
        RedisGroup(tmp_path / "group", flags=[STABLE_LEADER]) as group,
        redis_server(tmp_path, "--requirepass", "any", "--hz", "10") as redis,
    ):
        tenant = group.new_tenant(quotaKeys=2 * KEYS + 100_000, quotaStorage=1 << 30)
        kv = Migration(tmp_path, redis, tenant).kv.with_env(REDIS=address(redis), KVFLEET=address(tenant), **group.env(tenant.name))
        load(redis)
        run(kv, PREPARE)
        migrate(kv, COPY, redis, tenant)
        run(kv, COMPARE)
        migrate(kv, GO_BACK, tenant, redis)
