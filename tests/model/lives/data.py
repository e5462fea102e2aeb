"""The values of a tenant, the writes that change them, and what both ports must return for them. It has no I/O."""

import base64
import time
from dataclasses import dataclass, field, replace

from model.reads import millis
from model.redis_port import TYPES
from model.thresholds import NAMED, PAGED_ABOVE

#: Every write stores its number in this key.
VERSION_KEY = "version"
#: A key starts with its kind. REST calls a `queue` a list.
REST_KEYS = ["bytes/small", "bytes/large", "string/small", "string/large", "json/small", "counter/small", "queue/small"]
REDIS_KEYS = [f"{kind}/{size}" for kind in PAGED_ABOVE for size in ("small", "large")]
BULK_BYTES = 64 << 10
#: A standby cannot have the whole burst in flight at once.
BULK_COUNT = (NAMED["CONCURRENT_LOADS"] + 2) * NAMED["LOAD_BYTES"] // BULK_BYTES


@dataclass(frozen=True)
class Value:
    kind: str
    #: Bytes, or the JSON document of an export. For a stream, these are its entries, which are all pending.
    content: object
    expiry: int | None = None
    meta: dict = field(default_factory=dict)


def kind_of(key):
    return key.partition("/")[0]


class Write:
    """One transaction of one port. `records` is the tenant after it, and `operations` are Redis commands or REST operations."""

    def __init__(self, records, version, rng):
        self.records, self.version, self.rng, self.operations = dict(records), version, rng, []

    def text(self, size):
        return f"{self.version}.{self.rng.randbytes(4).hex()}".ljust(size, "x")

    def expiry(self):
        return self.rng.choice([None, int(time.time()) * 1000 + self.rng.randrange(10**8, 10**9)])

    def change_some(self):
        for key in self.rng.sample(self.keys(), 3):
            (self.remove if key in self.records and self.rng.random() < 0.1 else self.change)(key)

    def change_all(self):
        for key in self.keys():
            self.change(key)


class RestWrite(Write):
    def keys(self):
        return REST_KEYS

    def remove(self, key):
        self.operations.append({"op": "delete", "key": key})
        del self.records[key]

    def change(self, key):
        kind, rng = kind_of(key), self.rng
        if kind == "counter":
            total = int(self.records[key].content) if key in self.records else 0
            self.operations.append({"op": "add", "key": key, "add": self.version})
            self.records[key] = Value(kind, b"%d" % (total + self.version))
        elif kind == "queue":
            elements = [*(self.records[key].content if key in self.records else []), self.text(40)]
            self.operations.append({"op": "push", "key": key, "values": elements[-1:]})
            self.records[key] = Value("list", elements)
        else:
            size = NAMED["MAX_INLINE_BYTES"] + rng.choice([0, 1, 5_000]) if key.endswith("large") else 20
            choices = {"bytes": b"\xff" + rng.randbytes(size - 1), "string": self.text(size).encode(), "json": {"é": self.text(size)}}
            content = choices[kind]
            value = self.records[key] = Value(kind, content, self.expiry(), {"writer": str(self.version)})
            body = {"value": content} if kind == "json" else {"value_base64": base64.b64encode(content).decode()}
            self.operations.append({"op": "put", "key": key, "kind": kind, "meta": value.meta, "expires_at": value.expiry or 0, **body})


class RedisWrite(Write):
    def keys(self):
        return sorted({*REDIS_KEYS, *self.records} - {*REST_KEYS})

    def send(self, *words):
        self.operations.append(words)

    def remove(self, key):
        """Deletes the key, or renames it, which gives its pages another owner."""
        value = self.records.pop(key)
        if key in REDIS_KEYS and self.rng.random() < 0.5:
            self.send("RENAME", key, f"{value.kind}/renamed")
            self.records[f"{value.kind}/renamed"] = value
        else:
            self.send("DEL", key)

    def change(self, key):
        kind = kind_of(key)
        if kind == "bulk":
            self.remove(key)
        elif key not in self.records:
            size = 600 if kind == "stream" else 100
            count = max(50 if kind == "list" else 0, PAGED_ABOVE[kind] // size + 5) if key.endswith("large") else 3
            self.add(key, [self.text(size) for _ in range(count)])
        else:
            # The largest elements get rows of their own, and take a small collection across its paging threshold.
            self.add(key, [self.text(size) for size in self.rng.choices([20, 300, 1_500], [12, 4, 1], k=2)])
            self.shrink(key)
            if self.rng.random() < 0.2:
                expiry = self.expiry()
                self.send(*(("PEXPIREAT", key, expiry) if expiry else ("PERSIST", key)))
                self.records[key] = replace(self.records[key], expiry=expiry)

    def add(self, key, texts):
        kind = kind_of(key)
        old = self.records.get(key, Value(kind, {}))
        if kind in ("list", "set"):
            self.send("RPUSH" if kind == "list" else "SADD", key, *texts)
            content = (list if kind == "list" else sorted)([*old.content, *texts])
        elif kind == "hash":
            added = {self.text(0)[::-1]: text for text in texts}
            self.send("HSET", key, *(word for pair in added.items() for word in pair))
            content = old.content | added
        elif kind == "zset":
            added = {text: self.rng.randrange(1_000) for text in texts}
            self.send("ZADD", key, *(word for text, score in added.items() for word in (score, text)))
            content = old.content | added
        else:
            added = {f"{self.version}-{len(self.operations) + number}": ["f", text] for number, text in enumerate(texts)}
            for entry, fields in added.items():
                self.send("XADD", key, entry, *fields)
            if key not in self.records:
                self.send("XGROUP", "CREATE", key, "workers", 0)
            self.send("XREADGROUP", "GROUP", "workers", "worker", "STREAMS", key, ">")
            content = old.content | added
        self.records[key] = replace(old, content=content)

    def shrink(self, key):
        """Removes two random elements, and those of a burst."""
        old = self.records[key]
        bulk = [name for name in old.content if len(old.content[name] if old.kind == "hash" else name) == BULK_BYTES]
        names = [*bulk, *self.rng.sample([name for name in old.content if name not in bulk], 2)]
        if old.kind == "list":
            for name in names:
                self.send("LREM", key, 1, name)
        else:
            self.send({"set": "SREM", "hash": "HDEL", "zset": "ZREM", "stream": "XDEL"}[old.kind], key, *names)
        if old.kind == "stream":
            self.send("XACK", key, "workers", *names)
        left = [name for name in old.content if name not in names]
        content = left if isinstance(old.content, list) else {name: old.content[name] for name in left}
        self.records[key] = replace(old, content=content)

    def burst(self):
        """Splits pages of every large collection, and adds megabytes: to one of them, or in keys between the pages and their owners."""
        self.change_all()
        for kind in PAGED_ABOVE:
            self.add(f"{kind}/large", [self.text(200) for _ in range(20)])
        texts = [self.text(BULK_BYTES) for _ in range(BULK_COUNT)]
        if self.rng.random() < 0.3:
            self.add("hash/large", texts)
            return
        for number, text in enumerate(texts):
            self.send("SET", f"bulk/{number}", text)
            self.records[f"bulk/{number}"] = Value("string", text.encode())


def exported_value(item):
    """Converts a line of an export. `redis_reads` covers the pending entries."""
    kind, content = TYPES.get(item.get("content_type"), item["kind"]), item.get("value")
    if kind in ("bytes", "string", "counter"):
        content = base64.b64decode(item["value_base64"]) if content is None else str(content).encode()
    return Value(kind, content["entries"] if kind == "stream" else content, millis(item.get("expires_at")), item.get("meta", {}))


def redis_reads(key, value):
    """Returns commands with their expected replies. They read the counts and indexes, which an export does not show."""
    lengths = {"list": "LLEN", "set": "SCARD", "hash": "HLEN", "zset": "ZCARD", "stream": "XLEN"}
    reads = {(lengths[value.kind], key): f":{len(value.content)}"} if value.kind in lengths else {}
    if value.kind == "zset":
        reads["ZRANGE", key, 0, -1] = [name.encode() for name in sorted(value.content, key=lambda name: (value.content[name], name))]
    if value.kind == "stream":
        (first, *_, last), count = map(str.encode, value.content), len(value.content)
        reads["XPENDING", key, "workers"] = [f":{count}", first, last, [[b"worker", b"%d" % count]]]
    return reads
