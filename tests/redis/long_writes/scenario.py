"""Generates the limits and the steps of one seed. No step depends on a reply, so two members can get the same ones."""

import random
import re
import time
from dataclasses import dataclass
from itertools import count

STEPS = 18
HOUR_MS = 3_600_000
#: Expiries that no test reaches. They are the same for both members.
DEADLINES = [(int(time.time() * 1000) // HOUR_MS + hours) * HOUR_MS for hours in (100, 200, 300)]
NAMES = {kind: [f"{kind}{number}" for number in range(3)] for kind in ("list", "hash", "set", "zset", "stream")}
NAMES["string"] = [f"{letter}:string" for letter in "abcmnxyz"]
KEYS = [key for keys in NAMES.values() for key in keys]
DATABASES = (0, 1)
#: The prefix of the keys that fill a cache.
FILLER = "filler:"

#: Runs the commands in ARGV, each after its number of words.
CALL_EACH = """
local replies, at = {}, 1
while at <= #ARGV do
  if ARGV[at + 1] == 'FAIL' then error('failed on request') end
  replies[#replies + 1] = redis.pcall(unpack(ARGV, at + 1, at + ARGV[at]))
  at = at + ARGV[at] + 1
end
return replies
"""
DELETE_MATCHING = "local keys = redis.call('KEYS', ARGV[1]) for _, key in ipairs(keys) do redis.call('DEL', key) end return keys"


@dataclass(frozen=True)
class Step:
    #: A method of `Player`.
    action: str
    arguments: tuple[object, ...] = ()

    def __str__(self) -> str:
        return re.sub(r"\w{40,}", lambda word: f"{word[0][:6]}…({len(word[0])})", f"{self.action} {self.arguments}")


class Scenario:
    """`topic` is one of `TOPICS`. It selects the tenant's limits, and the steps that are mixed with the writes."""

    def __init__(self, seed: int, topic: str) -> None:
        self.rng = random.Random(seed)
        self.seed = seed
        self.topic = topic
        self.numbers = count(1)
        self.events = self.rng.choice(["", "KEA", "EAn"])
        self.limits = self.draw_limits()
        if topic == "caches" and "quotaStorage" in self.limits:
            # With `n`, every write reads its key. Otherwise a short write may evict for space that its later operations free.
            self.events = "EAn"
        self.steps = self.fill_cache(40) if topic == "caches" else []
        while len(self.steps) < STEPS:
            self.steps += self.draw_steps()

    def draw_steps(self) -> list[Step]:
        name = self.rng.choice(["write", "write", *TOPICS[self.topic]])
        steps: list[Step] = getattr(self, name)()
        return steps

    def draw_limits(self) -> dict[str, object]:
        rng = self.rng
        if self.topic == "caches":
            return {"eviction": "LeastRecentlyUsed", **rng.choice([{"quotaKeys": 60}, {"quotaStorage": 100_000}])}
        if self.topic == "quotas":
            return self.draw_quota()
        if self.topic == "expiry":
            return rng.choice([{}, {"ttlDefaultMs": 50 * HOUR_MS}, {"ttlMaxMs": 250 * HOUR_MS}, self.draw_quota(), self.draw_quota()])
        return {}

    def draw_quota(self) -> dict[str, object]:
        return self.rng.choice([{"quotaKeys": self.rng.randint(4, 14)}, {"quotaStorage": self.rng.randint(3_000, 20_000)}])

    def write(self, *more: list[object]) -> list[Step]:
        """Returns one command, transaction or script. It ends with the commands in `more`."""
        rng = self.rng
        commands = [command for _ in range(rng.choice([1, 3, 6, 12])) for command in self.commands()] + list(more)
        if len(commands) == 1:
            return [Step("send", (commands[0],))]
        if rng.random() < 0.5:
            watch = [["WATCH", rng.choice(KEYS)]] if rng.random() < 0.2 else []
            return [Step("send", (*watch, ["MULTI"], *commands, ["EXEC"]))]

        if rng.random() < 0.1:
            commands.insert(rng.randrange(len(commands)), ["FAIL"])
        return [Step("send", (["EVAL", CALL_EACH, 0, *(word for command in commands for word in (len(command), *command))],))]

    def expire(self) -> list[Step]:
        """Lets some keys expire, so that the next write finds their records."""
        keys = self.rng.sample(KEYS, 8)
        expiring = [*(["PEXPIRE", key, 1] for key in keys[2:]), *(["SET", key, self.value(), "PX", 1] for key in keys[:2])]
        return [*self.write(*expiring), *self.write(), Step("touch_keys")]

    def change_quota(self) -> list[Step]:
        return [Step("set_limits", (self.draw_quota(),))]

    def rewrite_strings(self) -> list[Step]:
        """Some values grow and others shrink."""
        keys = self.rng.sample(NAMES["string"], 5)
        commands = [["GETSET", key, self.value()] for key in keys] if self.rng.random() < 0.5 else [["MSET", *self.pairs(keys)]]
        return [Step("send", (["MULTI"], *commands, ["EXEC"]))]

    def fill_cache(self, keys: int = 12) -> list[Step]:
        names = [f"{FILLER}{next(self.numbers):04}" for _ in range(keys)]
        return [Step("send", (["MSET", *(word for name in names for word in (name, "f" * 2_400))],))]

    def overfill_cache(self) -> list[Step]:
        """The write alone exceeds the quota."""
        return self.fill_cache(61)

    def flush(self) -> list[Step]:
        command: list[object] = [self.rng.choice(["FLUSHDB", "FLUSHALL"])]
        if self.rng.random() < 0.3:
            return [Step("send", (["EVAL", DELETE_MATCHING, 0, self.rng.choice(["*", "*s*", "[a-m]*"])],))]
        return self.rng.choice([[Step("send", (command,))], self.write(command, *self.commands())])

    def write_by_rest(self) -> list[Step]:
        return [Step("put", (self.rng.choice(NAMES["string"]), self.value()))]

    def restore(self) -> list[Step]:
        """A write runs between the load and the commit."""
        return [Step("load_copy"), *self.write(), Step("commit_copy", (self.rng.random() < 0.7,))]

    def block(self) -> list[Step]:
        rng = self.rng
        lists = rng.sample(NAMES["list"], 2)
        zsets = rng.sample(NAMES["zset"], 2)
        stream = rng.choice(NAMES["stream"])
        keys, command = rng.choice(
            [
                (lists, [rng.choice(["BLPOP", "BRPOP"]), *lists, 0]),
                (lists, ["BLMOVE", *lists, "LEFT", "RIGHT", 0]),
                (lists, ["BLMPOP", 0, 2, *lists, "LEFT", "COUNT", 30]),
                (zsets, [rng.choice(["BZPOPMIN", "BZPOPMAX"]), *zsets, 0]),
                (zsets, ["BZMPOP", 0, 2, *zsets, "MIN", "COUNT", 30]),
                ([], ["XREAD", "BLOCK", 0, "STREAMS", stream, "$"]),
                ([], ["XREADGROUP", "GROUP", "g", rng.choice("ab"), "COUNT", 2, "BLOCK", 0, "STREAMS", stream, ">"]),
            ]
        )
        # Without elements, the command has to wait.
        prepare = ["DEL", *keys] if keys else ["XGROUP", "CREATE", stream, "g", "$", "MKSTREAM"]
        steps = [Step("send", (prepare,)), *[Step("block", (command,))] * rng.randint(1, 3)]
        if rng.random() < 0.3:
            steps += self.leave()

        elements = self.elements()
        if keys is lists:
            return steps + self.write(["RPUSH", rng.choice(keys), *elements])
        if keys is zsets:
            return steps + self.write(["ZADD", rng.choice(keys), *(word for name in elements for word in (1, name))])
        return steps + self.write(rng.choice([["DEL", stream], *[["XADD", stream, next(self.numbers), "f", "v"]] * 3]))

    def leave(self) -> list[Step]:
        return [Step("leave")]

    def value(self) -> str:
        """Values above 1 KiB are stored apart from their headers."""
        return self.rng.randbytes(self.rng.choice([1, 10, 10, 100, 700, 1_200])).hex()

    def elements(self) -> list[str]:
        """Thirty of them need pages."""
        return [f"{number:03}" + "e" * 40 for number in self.rng.sample(range(100), self.rng.choice([1, 2, 5, 30, 50]))]

    def pairs(self, keys: list[str]) -> list[str]:
        return [word for key in keys for word in (key, self.value())]

    def commands(self) -> list[list[object]]:
        """Returns a command, or a few that belong together."""
        rng = self.rng
        kind = rng.choice([*NAMES, "string", "key", "key"])
        key, other = rng.sample(NAMES.get(kind) or rng.choice([KEYS, *NAMES.values()]), 2)
        elements = self.elements()
        entry = ["XADD", key, next(self.numbers), "f", self.value()]
        choices: dict[str, list[list[object]]] = {
            "string": [
                ["SET", key, self.value(), *rng.choice([[], ["GET"], ["NX"], ["KEEPTTL"], ["PXAT", rng.choice(DEADLINES)]])],
                ["MSET", *self.pairs(rng.sample(NAMES["string"], 4))],
                ["APPEND", key, self.value()],
                ["GETDEL", key],
                ["MGET", key, other],
            ],
            "list": [
                *[[rng.choice(["LPUSH", "RPUSH"]), key, *elements]] * 3,
                [rng.choice(["LPOP", "RPOP"]), key, len(elements)],
                ["LMOVE", key, other, "LEFT", "RIGHT"],
                ["LTRIM", key, 1, 20],
                ["LSET", key, 3, "changed"],
            ],
            "hash": [*[["HSET", key, *(word for name in elements for word in (name, rng.randrange(999)))]] * 2, ["HDEL", key, *elements]],
            "set": [*[["SADD", key, *elements]] * 2, ["SREM", key, *elements], ["SUNIONSTORE", key, key, other]],
            "zset": [
                *[["ZADD", key, *(word for name in elements for word in (rng.randrange(99), name))]] * 3,
                ["ZPOPMIN", key, len(elements)],
                ["ZREMRANGEBYSCORE", key, 20, 60],
                ["ZUNIONSTORE", key, 2, key, other],
            ],
            "stream": [
                *[entry] * 4,
                ["XGROUP", "CREATE", key, "g", 0, "MKSTREAM"],
                ["XGROUP", "DESTROY", key, "g"],
                ["XREADGROUP", "GROUP", "g", "c", "COUNT", 2, "STREAMS", key, ">"],
                ["XTRIM", key, "MAXLEN", 1],
            ],
            "key": [
                [rng.choice(["DEL", "UNLINK"]), key, other],
                *[["RENAME", key, other]] * 2,
                ["COPY", key, other, "REPLACE"],
                ["COPY", key, other, "DB", 1, "REPLACE"],
                ["MOVE", key, 1],
                ["PEXPIREAT", key, rng.choice(DEADLINES)],
                ["PERSIST", key],
                ["PUBLISH", "news", key],
            ],
        }
        if kind == "key" and rng.random() < 0.1:
            return [["RENAME", key, "swap"], ["RENAME", other, key], ["RENAME", "swap", other], ["DEL", "swap"]]
        return [rng.choice(choices[kind])]


#: The methods of `Scenario` that generate each topic's other steps.
TOPICS = {
    "expiry": ["expire", "expire", "write_by_rest"],
    "quotas": ["write", "change_quota", "rewrite_strings", "rewrite_strings"],
    "caches": ["write", "write", "fill_cache", "overfill_cache"],
    "flushes": ["flush", "write_by_rest"],
    "blocked-clients": ["block", "block", "leave", "flush"],
    "restores": ["restore", "write", "flush"],
    "full-disks": ["rewrite_strings"],
}
