"""Drives `kubectl kv redis`, and compares two servers without it."""

import contextlib
import subprocess
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import redis

from harness.command import Command, Result
from harness.programs import TIMEOUT, wait_for
from harness.redis_group import Tenant

READS = {
    b"string": "GET _",
    b"list": "LRANGE _ 0 -1",
    b"hash": "HGETALL _",
    b"set": "SMEMBERS _",
    b"zset": "ZRANGE _ 0 -1 WITHSCORES",
    b"stream": "XINFO STREAM _ FULL COUNT 0",
    b"none": "GET _",
}


def address(server: Tenant) -> str:
    return "redis://{}:{}".format(*server.address)


def connect(server: Tenant, database: int = 0) -> redis.Redis:
    """Returns a client that leaves replies as they are."""
    client = server.client(db=database, protocol=2)
    if server.name == "kvrocks":
        # Its AUTH takes no user name.
        client.connection_pool.connection_kwargs.pop("username")
    client.response_callbacks.clear()
    return client


def send(client: redis.Redis, *commands: Any) -> list[Any]:
    """Each command is a list of words, or a text with spaces between them. Raises the first error."""
    pipeline = client.pipeline(transaction=False)
    for command in commands:
        pipeline.execute_command(*(command.split() if isinstance(command, str) else command))
    return pipeline.execute()


def pairs(words: list[Any]) -> dict[Any, Any]:
    return dict(zip(words[::2], words[1::2], strict=True))


def normalize(kind: bytes, value: Any) -> Any:
    if kind == b"string" and value and value.startswith(b"HYLL"):
        return value[:8] + value[16:]
    if kind == b"zset":
        return [(member, float(score)) for member, score in pairs(value).items()]
    if kind == b"stream":
        stream = pairs(value)
        groups = [
            [group[name] for name in (b"name", b"last-delivered-id", b"entries-read")]
            + [(entry, consumer, count) for entry, consumer, _, count in group[b"pending"]]
            + [pairs(consumer)[b"name"] for consumer in group[b"consumers"]]
            for group in map(pairs, stream[b"groups"])
        ]
        return [stream[name] for name in (b"entries", b"last-generated-id", b"max-deleted-entry-id", b"entries-added")], groups
    return pairs(value) if kind == b"hash" else set(value) if kind == b"set" else value


def all_keys(client: redis.Redis) -> set[bytes]:
    keys, cursor = set(), None
    while cursor != b"0":
        cursor, page = client.execute_command("SCAN", cursor or 0, "COUNT", 1000)
        keys.update(page)
    return keys


def contents(server: Tenant, databases: Iterable[int]) -> dict[tuple[int, bytes], Any]:
    """Returns each key's type, its value, and whether it expires. Unlike `assert_equal`, it works with every kind of server."""
    found = {}
    for database in databases:
        with connect(server, database) as client:
            keys = sorted(all_keys(client))
            kinds = send(client, *(("TYPE", key) for key in keys))
            reads = [(READS | {b"stream": "XRANGE _ - +"})[kind].split() for kind in kinds]
            values = send(client, *([name, key, *rest] for key, (name, _, *rest) in zip(keys, reads, strict=True)))
            for key, kind, value, ttl in zip(keys, kinds, values, send(client, *(("TTL", key) for key in keys)), strict=True):
                found[database, key] = kind, value if kind == b"stream" else normalize(kind, value), ttl > 0
    return found


def assert_equal(source: Tenant, target: Tenant) -> int:
    """Returns the number of keys. None may expire meanwhile."""
    total = 0
    for database in range(16):
        with connect(source, database) as left, connect(target, database) as right:
            keys = sorted(all_keys(left))
            assert all_keys(right) ^ set(keys) == set()
            total += len(keys)
            for start in range(0, len(keys), 1000):
                batch = keys[start : start + 1000]
                kinds = dict(zip(batch, send(left, *(("TYPE", key) for key in batch)), strict=True))
                # A key of another type fails its read.
                reads = [[key if word == "_" else word for word in READS[kind].split()] for key, kind in kinds.items()]
                expected, found = (send(client, *reads, *(("PEXPIRETIME", key) for key in batch)) for client in (left, right))
                for index, (key, kind) in enumerate(kinds.items()):
                    assert normalize(kind, found[index]) == normalize(kind, expected[index]), key
                    assert found[len(batch) + index] == expected[len(batch) + index], key
    return total


@dataclass
class RunningSync:
    process: subprocess.Popen
    log: Path
    offset: int = 0

    def expect(self, text: str, timeout: float = TIMEOUT) -> str:
        """Waits for the next line with this text, and returns it from there."""

        def find() -> str | None:
            has_ended, output = self.process.poll() is not None, self.log.read_text()
            start = output.find(text, self.offset)
            if start < 0 or "\n" not in output[start:]:
                assert not has_ended, output[-3000:]
                return None
            self.offset = output.index("\n", start)
            return output[start : self.offset]

        return wait_for(f"{text} in {self.log}", find, timeout)

    def done(self) -> None:
        self.process.stdin.write(b"done\n")
        self.process.stdin.flush()

    def finish(self, code: int = 0) -> str:
        self.process.communicate(b"done\n", TIMEOUT)
        output = self.log.read_text()
        assert (self.process.returncode, "equal:" in output) == (code, code == 0), output[-3000:]
        return output


class Migration:
    def __init__(self, home: Path, source: Tenant, target: Tenant) -> None:
        self.source, self.target = source, target
        self.urls = [address(source), address(target)]
        self.kv = Command(home, REDISCLI_AUTH=source.token, TARGET_REDISCLI_AUTH=target.token)

    def arguments(self, action: str) -> list[str]:
        return ["redis", action, *self.urls, f"--request-timeout={TIMEOUT:.0f}s"]

    def __call__(self, action: str, *flags: str, **options: Any) -> Result:
        return self.kv(*self.arguments(action), *flags, **options)

    def follow(self, *flags: str) -> contextlib.AbstractContextManager[RunningSync]:
        return self.start("--follow", *flags)

    @contextlib.contextmanager
    def start(self, *flags: str) -> Iterator[RunningSync]:
        log = self.kv.home / "sync.log"
        arguments = [*self.arguments("sync"), *flags]
        with log.open("w") as file, self.kv.background(*arguments, stdin=subprocess.PIPE, stdout=file, stderr=file) as process:
            yield RunningSync(process, log)
