"""Redis commands on the records of the model, written from docs/api/redis.md. Strings, counters and lists share their keys with REST."""

import json
import re
import time
from dataclasses import replace
from functools import partial

import pytest
from model import values
from model.store import Record, compact
from model.thresholds import PAGED_ABOVE, REBUILD_FROM
from redis import ResponseError

BLOCK = 0xF700
DATABASES = (0, 0, 0, 15)
TYPES = {f"application/vnd.kv.{name}+json": name for name in ("hash", "set", "zset", "stream")}
NAMES = [b"a", "😀".encode(), b"\0\xff\xe2\x82", "\uf701".encode()]
READS = {"string": ["GET"], "list": ["LRANGE", 0, -1], "hash": ["HGETALL"], "set": ["SMEMBERS"], "zset": ["ZRANGE", 0, -1, "WITHSCORES"]}
READS["stream"] = ["XRANGE", "-", "+"]


def escape(data):
    def bytewise(match):
        return "".join(chr(BLOCK + byte) for byte in match[0].encode(errors="surrogateescape"))

    return re.sub("[\0\udc80-\udcff\uf700-\uf7ff]+", bytewise, data.decode(errors="surrogateescape"))


def unescape(text):
    return b"".join(bytes([ord(one) - BLOCK]) if "\uf700" <= one <= "\uf7ff" else one.encode() for one in text)


def split(key):
    """Returns the database and the Redis key of a record."""
    return (ord(key[0]) - BLOCK, unescape(key[1:])) if "\uf701" <= key[0] <= "\uf70f" else (0, unescape(key))


def type_of(record):
    if record is None or record.value == ():
        return None
    return "list" if record.kind == "list" else TYPES.get(record.content_type, "string")


def decode(record):
    """Returns bytes, a list, a set, or a dict of texts, scores or stream entries."""
    name = type_of(record)
    if name == "string":
        return record.value
    document = json.loads(record.body)
    if name == "stream":
        return {entry.encode(): list(map(unescape, fields)) for entry, fields in document["entries"].items()}
    if name in ("list", "set"):
        return (list if name == "list" else set)(map(unescape, document))
    return {unescape(field): unescape(value) if name == "hash" else value for field, value in document.items()}


def encode(name, value):
    if name == "string":
        return Record("string" if value.decode(errors="replace").encode() == value else "bytes", value)
    if name == "list":
        return Record("list", tuple(map(escape, value)))
    if name == "set":
        document = [escape(member) for member in sorted(value)]
    elif name == "stream":
        # The model's streams have the ids 1-0, 2-0 and so on, and no groups.
        entries = {entry.decode(): list(map(escape, fields)) for entry, fields in value.items()}
        last = next(reversed(entries))
        document = {"entries": entries, "state": {"stream": [last, int(last.removesuffix("-0")), "0-0", 0]}}
    else:
        document = {escape(field): escape(one) if name == "hash" else one for field, one in sorted(value.items())}
    return Record("json", compact(document), f"application/vnd.kv.{name}+json")


class RedisWriter:
    def __init__(self, target, store):
        self.target, self.store, self.rng = target, store, target.rng
        self.additions = [self.set_any, self.increment, *(partial(self.add, name) for name in ("list", "hash", "set", "zset"))]
        self.steps = [*self.additions, self.remove, self.remove, self.expire, self.delete, self.rename]

    def step(self):
        self.rng.choice(self.steps)()

    def send(self, command, key, *arguments):
        """Sends a command alone or in a transaction. A script is left out, because a frozen machine would exceed its time limit."""
        database, name = split(key)
        return self.target.redis(database).pipeline(transaction=self.rng.random() < 0.3).execute_command(command, name, *arguments).execute()[0]

    def key(self, kind):
        if kind in values.MEDIA_TYPES and self.rng.random() < 0.6:
            return values.key(self.rng, kind)
        database = self.rng.choice(DATABASES)
        return f"{chr(BLOCK + database) if database else ''}{kind}/{escape(self.rng.choice(NAMES))}"

    def existing(self, names=("string", "list", "hash", "set", "zset")):
        """Chooses the type first, because most records are strings."""
        name = self.rng.choice(names)
        reserved = ("size/", "edge/")
        while not (keys := [key for key, one in self.store.records.items() if type_of(one) == name and not key.startswith(reserved)]):
            self.set_any() if name == "string" else self.add(name)
        key = self.rng.choice(keys)
        return key, self.store.records[key]

    def expiry(self):
        return int(time.time()) * 1000 + self.rng.randrange(10**7, 10**10)

    def modify(self, key, new, removed_range=0):
        """Keeps the expiry, the metadata and a media type that fits. A paged list or stream stays paged, unless it is rebuilt."""
        old = self.store.records.get(key)
        if type_of(old) and old.content_type and (old.kind == new.kind or (old.kind, new.kind) == ("bytes", "string")):
            new = replace(new, kind=old.kind, content_type=old.content_type)
        if threshold := PAGED_ABOVE.get(type_of(new)):
            is_rebuilt = removed_range >= REBUILD_FROM and len(decode(new)) < removed_range
            keeps_pages = type_of(old) in ("list", "stream") and old.is_paged and not is_rebuilt
            new = replace(new, is_paged=len(new.body) > threshold or keeps_pages)
        self.store.put(key, replace(new, expiry=old.expiry, meta=old.meta) if type_of(old) else new)

    def refused(self, message, *line):
        with pytest.raises(ResponseError, match=message):
            self.send(*line)

    def set_any(self):
        kind = self.rng.choice(["bytes", "string"])
        self.set(self.key(kind), values.record(self.rng, kind, values.size(self.rng)))

    def set(self, key, record):
        options, new = self.rng.choice([[], ["KEEPTTL"], ["PXAT", self.expiry()]]), encode("string", record.value)
        assert self.send("SET", key, record.value, *options) == b"OK"
        if options == ["KEEPTTL"]:
            self.modify(key, new)
        else:
            self.store.put(key, new, options[1] if options else None)

    def increment(self):
        key, amount = self.key("counter"), self.rng.choice([1, -3, 2**62])
        old = self.store.records.get(key)
        digits = old.body if type_of(old) else b"0"
        if not re.fullmatch(rb"0|-?[1-9]\d*", digits) or int(digits) + amount >= 2**63:
            self.refused("WRONGTYPE|not an integer|overflow", "INCRBY", key, amount)
            return
        assert self.send("INCRBY", key, amount) == int(digits) + amount
        self.modify(key, Record("counter", b"%d" % (int(digits) + amount)))

    def add(self, name):
        """Always adds a new element, so that the command is a write."""
        rng, key = self.rng, self.key(name)
        new = [rng.randbytes(8), rng.choice(NAMES), *(text.encode() for text in values.elements(rng, values.size(rng)))]
        old = self.store.records.get(key)
        before = decode(old) if type_of(old) == name else {}
        if name == "list":
            command, after = rng.choice([("RPUSH", [*before, *new]), ("LPUSH", [*reversed(new), *before])])
        elif name == "set":
            command, after = "SADD", {*before, *new}
        elif name == "hash":
            pairs = dict(zip(new, reversed(new), strict=True))
            command, after, new = "HSET", before | pairs, [part for pair in pairs.items() for part in pair]
        else:
            pairs = {member: rng.choice([0, -7, 0.1, 1798537793.125]) for member in new}
            command, after, new = "ZADD", before | pairs, [part for pair in pairs.items() for part in reversed(pair)]
        if type_of(old) not in (name, None):
            self.refused("WRONGTYPE", command, key, *new)
            return
        assert self.send(command, key, *new) == len(after) - (0 if name == "list" else len(before))
        self.modify(key, encode(name, after))

    def remove(self):
        (key, old), count = self.existing(["list", "hash", "set", "zset"]), self.rng.choice([1, 2, 30])
        name, value = type_of(old), decode(old)
        if name == "list":
            middle = value[len(value) // 2]
            command, arguments, reply, left = self.rng.choice(
                [
                    ("LPOP", [count], value[:count], value[count:]),
                    ("RPOP", [count], value[::-1][:count], value[:-count]),
                    ("LREM", [0, middle], value.count(middle), [one for one in value if one != middle]),
                ]
            )
        else:
            command, arguments = {"hash": "HDEL", "set": "SREM", "zset": "ZREM"}[name], sorted(value)[:count]
            reply, left = len(arguments), sorted(value)[count:] if name == "set" else dict(sorted(value.items())[count:])
        assert self.send(command, key, *arguments) == reply
        if left:
            self.modify(key, encode(name, left))
        else:
            self.store.delete(key)

    def expire(self):
        key, old = self.existing()
        expiry = None if old.expiry and self.rng.random() < 0.5 else self.expiry()
        assert (self.send("PEXPIREAT", key, expiry) if expiry else self.send("PERSIST", key)) == 1
        self.store.put(key, old, expiry)

    def delete(self):
        key, _ = self.existing()
        assert self.send("DEL", key) == 1
        self.store.delete(key)

    def rename(self):
        key, old = self.existing()
        new_key = f"{key[0] if split(key)[0] else ''}renamed/{len(self.store.changes)}"
        assert self.send("RENAME", key, split(new_key)[1]) == b"OK"
        self.store.delete(key)
        self.store.put(new_key, old)


def read(target, store, expiry_of):
    """Compares the keys, types, values and TTLs of each database."""
    for database in sorted(set(DATABASES)):
        records = {split(key)[1]: one for key, one in store.sorted() if type_of(one) and split(key)[0] == database}
        client = target.redis(database)
        assert sorted(client.scan_iter(count=target.rng.choice([300, 1000]))) == sorted(records)
        records = {key: one for key, one in records.items() if not key.startswith(b"many/") or target.rng.random() < 0.005}
        attributes, contents = client.pipeline(), client.pipeline(transaction=False)
        for key, record in records.items():
            command, *arguments = READS[type_of(record)]
            attributes.type(key).pexpiretime(key).pttl(key)
            contents.execute_command(command, key, *arguments)
        found = attributes.execute()
        # The time for expiries stands still in a transaction.
        assert len({at - ttl for at, ttl in zip(found[1::3], found[2::3], strict=True) if at != -1}) <= 1
        for (key, record), name, at, value in zip(records.items(), found[::3], found[1::3], contents.execute(), strict=True):
            assert (name.decode(), None if at == -1 else at) == (type_of(record), expiry_of(record)), key
            # Outside the assertion, so that pytest does not diff megabytes.
            is_equal = (set(value) if name == b"set" else dict(value) if name in (b"zset", b"stream") else value) == decode(record)
            assert is_equal, key
