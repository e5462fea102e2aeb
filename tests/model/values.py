"""Random keys, records and options, and their forms in requests."""

import base64
import json
import time

from model.store import KEEP, Record, Ttl, compact
from model.thresholds import NAMED, SMALL_SIZES

MEDIA_TYPES = {
    "bytes": "application/octet-stream",
    "string": "text/plain; charset=utf-8",
    "json": "application/json",
    "counter": "text/plain",
    "list": "application/json",
}
SIZED_KINDS = ["bytes", "bytes", "string", "json"]
LETTERS = 'abcdefgh /"\\\n\t\x01é\u2028\ufeff€😀'
NAMES = ["a", "a/b", "a b+c", "%2F?#&=", "../x//", '"\\', "\uff5e", "😀"]


def text(rng, size):
    """Has exactly `size` bytes of UTF-8."""
    block = "x" + "".join(rng.choices(LETTERS, k=min(size, 997)))
    cut = (block * (size // len(block) + 1)).encode()[:size].decode(errors="ignore")
    return cut + "x" * (size - len(cut.encode()))


def around(rng, thresholds):
    return rng.choice(thresholds) + rng.choice([-1, 0, 1])


def size(rng):
    return around(rng, rng.choice([[1, 20], [NAMED["MAX_INLINE_BYTES"]], SMALL_SIZES]))


def key(rng, kind):
    """Most keys keep their kind, so that most writes succeed."""
    name = f"{kind if rng.random() < 0.9 else rng.choice(list(MEDIA_TYPES))}/{rng.choice(NAMES)}"
    return name if rng.random() < 0.95 else name.ljust(NAMED["KEY_LENGTH_DEFAULT"], "€")


def elements(rng, total):
    count = rng.choice([1, 2, 7, 60])
    return tuple(text(rng, total // count + (number < total % count)) for number in range(count))


def record(rng, kind, length):
    value = {
        "bytes": lambda: rng.randbytes(length),
        "string": lambda: text(rng, length).encode(),
        "json": lambda: compact({"n": 2**70, "s": rng.randbytes(length // 2).hex()[: max(0, length - 35)]}),
        "counter": lambda: str(rng.choice([0, -7, 2**53 + 1, 2**63 - 1])).encode(),
        "list": lambda: elements(rng, length),
    }[kind]()
    return Record(kind, value, MEDIA_TYPES[kind], meta(rng, ["ann", "é 😀", "x" * 300]))


def meta(rng, texts):
    return {name: rng.choice(texts) for name in rng.sample(["owner", "trace_id", "v.1"], rng.choice([0, 0, 1, 3]))}


def expiry(rng):
    return rng.choice([KEEP, KEEP, None, Ttl(rng.randrange(7_200, 10**6)), int(time.time()) * 1000 + rng.randrange(10**7, 10**10)])


def expiry_fields(value):
    return {} if value == KEEP else {"ttl": value.seconds} if isinstance(value, Ttl) else {"expires_at": value or 0}


def value_fields(new):
    fields = {"kind": new.kind, "content_type": new.content_type}
    if new.kind == "bytes":
        return fields | {"value_base64": base64.b64encode(new.value).decode()}
    return fields | {"value": json.loads(new.body) if new.kind in ("json", "list") else new.value.decode()}


def line(name, new, new_expiry):
    return {"key": name, "meta": new.meta, **value_fields(new), **expiry_fields(new_expiry)}
