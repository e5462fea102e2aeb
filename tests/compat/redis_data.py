"""Writes and reads Redis keys of every type through the Redis port."""

import hashlib
from dataclasses import dataclass
from typing import Any

from harness.redis_wire import Wire, encode

ADD = {"string": "SET", "hash": "HSET", "list": "RPUSH", "set": "SADD", "zset": "ZADD"}
READ = {"hash": ["HGETALL"], "list": ["LRANGE", 0, -1], "set": ["SMEMBERS"], "zset": ["ZRANGE", 0, -1, "WITHSCORES"]}
#: In byte order. U+F701 is in the range to which binary data is escaped.
ELEMENTS = [b"", bytes(range(256)), b'"\\\r\n', b"007", "grüß".encode(), "\uf701".encode(), b"\xff\xfe"]
SCORES = [b"-inf", b"-1.5", b"0", b"0", b"0.10000000000000001", b"9007199254740992", b"inf"]


@dataclass
class Value:
    type: str
    #: The reply of GET or of the command in `READ`, or the result of `read_stream`. A string is a list of one.
    words: list[bytes]
    #: In Unix milliseconds, or -1.
    expires_at: int = -1


#: The values by database and key.
Keys = dict[tuple[int, bytes], Value]


def interleave(first: list[bytes], second: list[bytes]) -> list[bytes]:
    return [word for pair in zip(first, second, strict=True) for word in pair]


def small(prefix: str, expires_at: int) -> Keys:
    """Returns each type in database 0, and with a binary key and a TTL in another database."""
    contents = [
        (1, "string", [bytes(range(256))]),
        (1, "hash", interleave(ELEMENTS, ELEMENTS[::-1])),
        (2, "list", ELEMENTS[::-1] + ELEMENTS),
        (10, "set", ELEMENTS),
        (15, "zset", interleave(ELEMENTS, SCORES)),
    ]
    keys = {(database, f"{prefix}:text".encode()): Value("string", [f"grüß {database}".encode()]) for database in (0, 1)}
    for database, name, words in contents:
        keys[0, f"{prefix}:{name}".encode()] = Value(name, words)
        keys[database, f"{prefix}:{name}".encode() + b"\x00\xff"] = Value(name, words, expires_at)
    return keys


def large(count: int, expires_at: int) -> Keys:
    """Returns a collection of each type. Each of its `count` elements counts as 256 bytes towards the size limit."""

    def elements(size: int) -> list[bytes]:
        # The escapes of the two binary bytes add four bytes.
        return [(b"%04d\x00\xff" % number).ljust(size - 4, b".") for number in range(count)]

    scores = [b"%d.5" % (1000 + number) for number in range(count)]
    return {
        (0, b"large:hash"): Value("hash", interleave(elements(10), elements(240)), expires_at),
        (0, b"large:list"): Value("list", elements(256)[::-1]),
        (3, b"large:set"): Value("set", elements(253)),
        (3, b"large:zset"): Value("zset", interleave(elements(246)[::-1], scores), expires_at),
    }


def call(wire: Wire, *words: object) -> Any:
    """Fails if the reply is an error."""
    reply = wire(*words)
    assert not isinstance(reply, str) or reply.startswith(("+", ":")), f"{words[:2]}: {reply}"
    return reply


def write(wire: Wire, keys: Keys) -> None:
    for (database, key), value in keys.items():
        call(wire, "SELECT", database)
        # ZADD takes each score before its member.
        call(wire, ADD[value.type], key, *(value.words[::-1] if value.type == "zset" else value.words))
        if value.expires_at != -1:
            call(wire, "PEXPIREAT", key, value.expires_at)


def read_stream(wire: Wire, key: bytes) -> list[bytes]:
    """Returns the entries, and then each group with its position and its pending entries. Omits their idle times."""
    words = [word for entry, fields in call(wire, "XRANGE", key, "-", "+") for word in (entry, *fields)]
    for reply in call(wire, "XINFO", "GROUPS", key):
        group = dict(zip(reply[::2], reply[1::2], strict=True))
        words += [group[b"name"], group[b"last-delivered-id"]]
        for entry, consumer, _idle, deliveries in call(wire, "XPENDING", key, group[b"name"], "-", "+", 10_000):
            words += [entry, consumer, deliveries.encode()]
    return words


def read_words(wire: Wire, name: str, key: bytes) -> list[bytes]:
    if name == "stream":
        return read_stream(wire, key)
    command, *arguments = READ[name]
    return list(call(wire, command, key, *arguments))


def read(wire: Wire) -> Keys:
    """Returns all keys of all databases."""
    keys = {}
    for database in range(16):
        call(wire, "SELECT", database)
        names = call(wire, "KEYS", "*")
        # One pipeline is much faster than a round trip for each key. GET fails for a collection, which is read separately.
        replies = wire.pipeline(*([command, key] for key in names for command in ("TYPE", "PEXPIRETIME", "GET")))
        for key, kind, expiry, text in zip(names, replies[::3], replies[1::3], replies[2::3], strict=True):
            words = [text] if kind == "+string" else read_words(wire, kind[1:], key)
            keys[database, key] = Value(kind[1:], words, int(expiry[1:]))
    return keys


def digests(keys: Keys) -> dict[str, str]:
    return {
        f"{database} {key!r}": f"{value.type} {len(value.words)} {value.expires_at} {hashlib.sha256(encode(*value.words)).hexdigest()}"
        for (database, key), value in keys.items()
    }
