"""The application of one tenant. It writes throughout a life, and compares the tenant with the model."""

import contextlib
import json
import threading
import time

import httpx
from harness.programs import wait_for
from harness.redis_wire import Wire
from model.lives.data import VERSION_KEY, RedisWrite, RestWrite, Write, exported_value, redis_reads
from model.lives.history import History

#: The pause between two writes is shortest when a command starts, and then grows.
MIN_PAUSE, MAX_PAUSE = 0.02, 0.7
MAX_BACKOFF = 3


class Unavailable(Exception):
    """A failure that a fault, a move or a restore explains."""


class ReadOnly(Exception):
    pass


TRANSIENT = (Unavailable, OSError, httpx.TransportError)


def parse_export(name, text):
    """Returns the version and the other records."""
    *items, end = map(json.loads, text.splitlines())
    assert end.get("count") == len(items), f"the export of {name} has failed: {end}"
    records = {item["key"]: exported_value(item) for item in items}
    return int(records.pop(VERSION_KEY).content), records


class Client:
    def __init__(self, tenant, cluster, contents, numbers, rng):
        """All clients share `contents`, the records of each version, because a tenant can be restored into another."""
        self.tenant, self.cluster, self.contents, self.numbers, self.rng = tenant, cluster, contents, numbers, rng
        self.name, self.history, self.wire, self.is_read_only = tenant.name, History(tenant.name), None, False
        #: Holding it pauses the background writes.
        self.lock = threading.RLock()
        self.pause, self.next_write, self.acknowledged, self.failure = MAX_PAUSE, 0, 0, None

    def connect(self, tenant, cluster):
        self.tenant, self.cluster, self.wire, self.is_read_only = tenant, cluster, None, False

    def anywhere(self):
        return self.tenant.through(self.rng.choice(self.cluster.members))

    def rest(self, method, resource, **options):
        response = self.anywhere().request(method, resource, **options)
        if response.status_code in (503, 504):
            raise Unavailable(response.text)
        if not response.is_success and "tenant-read-only" in response.text:
            raise ReadOnly
        assert response.is_success or "key-not-found" in response.text, f"{method} {resource} of {self.name}: {response.text}"
        return response

    def redis(self, *commands):
        """Keeps the connection only if no command has failed."""
        wire, self.wire = self.wire, None
        if not wire:
            wire = Wire(self.anywhere(), login=False)
            self.check_reply(wire("AUTH", self.tenant.token))
        replies = wire.pipeline(*commands)
        self.check_reply(replies)
        self.wire = wire
        return replies

    def check_reply(self, reply):
        if isinstance(reply, list):
            for element in reply:
                self.check_reply(element)
        elif isinstance(reply, str):
            if not reply or "TRYAGAIN" in reply or "outcome unknown" in reply:
                raise Unavailable(reply)
            if "read-only" in reply:
                raise ReadOnly
            assert not reply.startswith("-"), f"a Redis command of {self.name} has failed: {reply}"

    def read_version(self):
        """Returns the envelope of the version's key, or the error if the tenant is empty."""
        item = self.rest("GET", f"keys/{VERSION_KEY}", params={"view": "item"}).json()
        self.history.observe(int(item.get("value", 0)))
        return item

    def try_write(self, port, edit):
        """Returns whether the write was acknowledged. `port` is a subclass of `Write`, and `edit` one of its methods."""
        if port is RestWrite:
            condition = {"key": VERSION_KEY, "revision": self.read_version().get("revision", 0)}
        else:
            _, found = self.redis(("WATCH", VERSION_KEY), ("GET", VERSION_KEY))
            self.history.observe(int(found) if isinstance(found, bytes) else 0)
        version, must_refuse = next(self.numbers), self.is_read_only
        write = port(self.contents[self.history.current], version, self.rng)
        edit(write)
        self.contents[version] = write.records
        self.history.sent(version)
        try:
            if port is RestWrite:
                body = {"if": [condition], "then": [*write.operations, {"op": "put", "key": VERSION_KEY, "value": str(version)}]}
                is_applied = self.rest("POST", "txn", json=body).json()["succeeded"]
            else:
                is_applied = isinstance(self.redis("MULTI", *write.operations, ("SET", VERSION_KEY, version), "EXEC")[-1], list)
        except ReadOnly:
            self.history.refused(version)
            raise
        if is_applied:
            assert not (must_refuse and self.is_read_only), f"{self.name} is read-only, but has accepted a write"
            self.history.observe(version)
            self.acknowledged += 1
        else:
            self.history.refused(version)
        return is_applied

    def write(self, port, edit):
        with self.lock:
            try:
                wait_for(f"a write of {self.name}", lambda: self.try_write(port, edit), retry_on=TRANSIENT)
            except ReadOnly:
                assert self.is_read_only, f"{self.name} is writable, but refuses writes"

    def hurry(self):
        self.pause, self.next_write = MIN_PAUSE, 0

    def write_if_due(self):
        if time.monotonic() < self.next_write or self.failure:
            return
        with self.lock:
            started = time.monotonic()
            try:
                with contextlib.suppress(ReadOnly, *TRANSIENT):
                    self.try_write(self.rng.choice([RestWrite, RedisWrite, RedisWrite]), Write.change_some)
            except AssertionError as failure:
                self.failure = failure
        self.pause = min(MAX_PAUSE, self.pause * 1.6)
        # On an overloaded machine, most of the CPU time is left to the steps.
        self.next_write = time.monotonic() + max(self.pause, min(MAX_BACKOFF, 10 * (time.monotonic() - started)))

    def refresh(self):
        """Repeats `read_version` until it succeeds. Raises any failure of the background writes."""
        with self.lock:
            if self.failure:
                raise self.failure
            return wait_for(f"the version of {self.name}", self.read_version, retry_on=TRANSIENT)

    def export(self):
        return parse_export(self.name, wait_for("an export", lambda: self.rest("GET", "export"), retry_on=TRANSIENT).content)

    def compare(self):
        with self.lock:
            self.refresh()
            while True:
                version = self.history.current
                expected, (_, found) = self.contents[version], self.export()
                reads = {command: reply for item in expected.items() for command, reply in redis_reads(*item).items()}
                replies = wait_for("Redis", lambda reads=reads: self.redis(*reads), retry_on=TRANSIENT)
                # A write with an unknown outcome may apply between the reads, but only one.
                if self.history.unknown:
                    self.refresh()
                if version == self.history.current:
                    break
        for key in sorted(expected.keys() | found.keys()):
            assert expected.get(key) == found.get(key), (
                f"wrong value: {key} of {self.name} at version {version}\n"
                f"found    {found.get(key)!s:.2000}\nexpected {expected.get(key)!s:.2000}"
            )
        for (command, reply), actual in zip(reads.items(), replies, strict=True):
            assert actual == reply, f"wrong reply: {command} of {self.name}\nfound    {actual!s:.2000}\nexpected {reply!s:.2000}"

    def change_every_key(self):
        for port in (RestWrite, RedisWrite):
            self.write(port, Write.change_all)
