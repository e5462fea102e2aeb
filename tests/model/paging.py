"""Takes each type of collection across its paging threshold, in both directions."""

from functools import partial

from model.redis_port import RedisWriter, decode, encode
from model.store import KEEP, Record
from model.thresholds import PAGED_ABOVE, REBUILD_FROM
from model.writes import Writer


def collection(name: str, texts: list[bytes]) -> list | dict:
    if name == "stream":
        return {b"%d-0" % number: [b"f", text] for number, text in enumerate(texts, 1)}
    return texts if name in ("list", "set") else dict.fromkeys(texts, b"v" if name == "hash" else 7)


class Crossings:
    """A full copy belongs between `prepare` and `cross`, so that an increment has to carry each change of form."""

    def __init__(self, writer: Writer, redis: RedisWriter) -> None:
        self.writer, self.redis, self.store = writer, redis, writer.store
        self.texts: dict[str, list[bytes]] = {}

    def append(self, name: str, key: str, text: bytes) -> None:
        texts = self.texts.setdefault(key, [])
        texts.append(text)
        command, *arguments = {
            "list": ["RPUSH", text],
            "set": ["SADD", text],
            "hash": ["HSET", text, "v"],
            "zset": ["ZADD", 7, text],
            "stream": ["XADD", f"{len(texts)}-0", "f", text],
        }[name]
        self.redis.send(command, key, *arguments)
        self.redis.modify(key, encode(name, collection(name, texts)))

    def remove_first(self, name: str, key: str) -> None:
        first, value = self.texts[key][0], collection(name, self.texts[key])
        command, *arguments = {
            "list": ["LREM", 1, first],
            "set": ["SREM", first],
            "hash": ["HDEL", first],
            "zset": ["ZREM", first],
            "stream": ["XTRIM", "MAXLEN", 1],
        }[name]
        assert self.redis.send(command, key, *arguments) == 1
        self.redis.modify(key, encode(name, value[1:] if isinstance(value, list) else dict(list(value.items())[1:])))

    def prepare(self) -> None:
        for name, threshold in PAGED_ABOVE.items():
            start = self.redis.rng.randbytes(8) + b'"\n'
            padding = threshold - len(encode(name, collection(name, [start])).body)
            for side, extra in (("at", 0), ("grown", 0), ("above", 1)):
                self.append(name, f"edge/{name}/{side}", start + b"x" * (padding + extra))
            # The feed shows which form a collection had only after its next change.
            for side in ("grown", "above"):
                self.append(name, f"edge/{name}/{side}", b"last")
        elements = [b"%d" % number for number in range(REBUILD_FROM + 2)]
        for way in ("trimmed", "rebuilt", "emptied", "replaced"):
            assert self.redis.send("RPUSH", f"edge/{way}", *elements) == len(elements)
            self.redis.modify(f"edge/{way}", encode("list", elements))

    def cross(self) -> None:
        """Does nothing after its first call."""
        if not self.texts:
            return
        for name in PAGED_ABOVE:
            self.append(name, f"edge/{name}/at", b"last")
            self.remove_first(name, f"edge/{name}/above")
        self.texts.clear()
        for key, count in (("edge/trimmed", REBUILD_FROM - 1), ("edge/rebuilt", REBUILD_FROM)):
            assert self.redis.send("LTRIM", key, count, -1) == b"OK"
            self.redis.modify(key, encode("list", decode(self.store.records[key])[count:]), removed_range=count)
        for key, count in (("edge/trimmed", 1), ("edge/emptied", REBUILD_FROM + 2)):
            pop = {"op": "pop", "key": key, "count": count, "end": "head"}
            self.writer.send_edit(pop, partial(self.store.pop, key, count, "head", KEEP))
            self.writer.send_edit({"op": "push", "key": key, "values": ["\n"]}, partial(self.store.push, key, ["\n"], "tail", KEEP))
        self.writer.put("edge/replaced", Record("list", ("\n",), "application/json"))
