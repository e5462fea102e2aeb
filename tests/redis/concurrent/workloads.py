"""What the clients of an episode send. The seed determines the commands, but not their timing."""

import itertools
import random
import time
from functools import partial
from typing import NamedTuple

# In a template, `a|b` is a choice, and a word in lower case is a placeholder of `Program.word`.
STRINGS = ["GET key", "SET key value", "SET key value NX", "MGET key key"]
TYPE_CHANGES = ["SET key value", "DEL key", "DEL key key", "RENAME key key", "RENAME key key", "COPY key key REPLACE", "TYPE key"]
LISTS = ["LPUSH|RPUSH key item"] * 2 + ["RPUSH key item item", "LPOP|RPOP|LLEN key", "LMOVE key key side side", "LRANGE key 0 -1"]
POPS = ["BLPOP|BRPOP key timeout", "BLPOP|BRPOP key key timeout", "BLMOVE key key side side timeout"]
POPS += ["BLMPOP timeout 2 key key side COUNT 1|2"]
MEMBERS = "a b~ c~ d~ e^ f^ g^"
KEY_CHANGES = ["DEL|TYPE key", "RENAME key key", "RENAME key key", "COPY key key", "COPY key key REPLACE"]
HASHES = ["HSET key member item", "HSET key member item member item", "HDEL key member member", "HLEN key", f"HMGET key {MEMBERS}"]
SETS = ["SADD key member member member", "SADD|SREM key member", "SMOVE key key member", "SCARD key", f"SMISMEMBER key {MEMBERS}"]
SORTED_SETS = ["ZADD key score member", "ZADD key score item score member", "ZADD key score e^ score f^", "ZREM|ZRANK key member"]
SORTED_SETS += ["ZPOPMIN|ZPOPMAX|ZCARD key", "ZRANGE key 0 -1", "ZUNIONSTORE key 2 key key"]
SORTED_POPS = ["BZPOPMIN key timeout", "BZPOPMIN|BZPOPMAX key key timeout", "BZMPOP timeout 2 key key MIN|MAX COUNT 1|2"]
CREATE_GROUP = "XGROUP CREATE key g 0 MKSTREAM"
STREAMS = ["XADD key 1-* field item", "XREADGROUP GROUP g ann|bob COUNT 1|2 STREAMS key >"] * 3 + [CREATE_GROUP, "XACK key g id id"]
STREAMS += ["XPENDING key g", "XDEL key id", "XTRIM key MAXLEN 0|2|4", "XLEN key", "XRANGE key - +"]
PUBLISH = ["PUBLISH channel value"]
SUBSCRIBE = ["SUBSCRIBE channel", "SUBSCRIBE channel channel", "PSUBSCRIBE pattern"]
SUBSCRIPTIONS = [*SUBSCRIBE, "UNSUBSCRIBE channel", "UNSUBSCRIBE channel channel", "PUNSUBSCRIBE pattern", "PING"]
CLOCK = ["TIME", "TIME", "SET key value PX ttl", "PERSIST key"]
EXPIRIES = ["PEXPIRE key ttl", "PEXPIREAT key deadline", "SET key value PXAT deadline"]
#: In seconds. They are spread around the duration of a commit.
PAUSES = [0, 0, 0, 0.0003, 0.001, 0.003, 0.01]


class Mix(NamedTuple):
    """The templates of a random workload."""

    #: These also run in transactions and scripts.
    commands: list
    #: These also run in transactions, where they do not wait.
    pops: list
    #: These run only by themselves, because they may delete a key at once, and the model expires keys only between steps.
    expiries: list
    #: The probability that a client subscribes.
    subscribers: float
    #: The first of these leaves a new key flat, and the second takes it above its threshold.
    fills: tuple = ()
    final_reads: tuple = ("LRANGE key 0 -1",)
    has_watches: bool = True


MIXES = {
    "queues": Mix(2 * LISTS + TYPE_CHANGES, 4 * POPS, [], 0, ("RPUSH key a~", "RPUSH key b~ c~")),
    # Without strings, because Redis 7.0 wakes no pop when a stored result replaces a value of another type.
    "stored_lists": Mix(LISTS + KEY_CHANGES + 4 * ["SORT key ALPHA STORE key"], 3 * POPS, [], 0, ("RPUSH key a~", "RPUSH key b~ c~")),
    "messages": Mix(STRINGS + 4 * PUBLISH, [], [], 0.6),
    "expiries": Mix(STRINGS + LISTS + 3 * CLOCK, POPS, 3 * EXPIRIES, 0),
    "everything": Mix(STRINGS + TYPE_CHANGES + 2 * LISTS + 6 * PUBLISH + CLOCK, 3 * POPS, EXPIRIES, 0.4),
    "hashes": Mix(3 * HASHES + KEY_CHANGES, [], EXPIRIES[:1], 0, ("HSET key e^ 1", "HSET key f^ 2"), (f"HMGET key {MEMBERS}",)),
    "sets": Mix(3 * SETS + KEY_CHANGES, [], EXPIRIES[:1], 0, ("SADD key e^", "SADD key f^"), (f"SMISMEMBER key {MEMBERS}",)),
    "sorted_sets": Mix(2 * SORTED_SETS + KEY_CHANGES, 4 * SORTED_POPS, [], 0, ("ZADD key 2 e^", "ZADD key 1 f^"), ("ZRANGE key 0 -1",)),
    # Without watches, because Redis does not count a change of a group as a change of its key.
    "streams": Mix(
        2 * STREAMS + KEY_CHANGES,
        pops=[],
        expiries=[],
        subscribers=0,
        fills=(f"{CREATE_GROUP} ; XADD key 1-* e^ 1", "XADD key 1-* f^ 2"),
        final_reads=("XRANGE key - +", "XPENDING key g"),
        has_watches=False,
    ),
}


def prepare(mix, episode):
    """Starts with one paged key, one flat key and one missing key, if the mix has `fills`."""
    episode.final_reads = mix.final_reads
    if mix.fills:
        (below, above), (paged, flat, _) = mix.fills, episode.keys
        episode.connect().call(*(f"EVAL {fill.replace('key', key)}" for fill, key in [(below, paged), (above, paged), (below, flat)]))


class Program:
    """Sends random pipelines on a new connection. Every value that it writes or publishes is unique."""

    def __init__(self, episode, mix):
        self.episode, self.mix, self.rng = episode, mix, random.Random(episode.rng.random())
        self.values = map(f"v{len(episode.clients)}.{{}}".format, itertools.count())
        self.is_subscriber = self.rng.random() < mix.subscribers
        self.client = episode.connect()
        # A client has one pattern, because Redis matches several in no defined order.
        self.pattern = episode.prefix + self.rng.choice(["*", "[x]"])

    def run(self, pipelines, max_length):
        if self.is_subscriber:
            self.client.send(self.command(SUBSCRIBE))
        for _ in range(pipelines):
            time.sleep(self.rng.choice(PAUSES))
            for _ in range(self.rng.choice([1, 1, 1, 2])):
                self.client.send(*self.pipeline(self.rng.choice([1, self.rng.randint(1, max_length)])))
            self.client.wait()

    def pipeline(self, length):
        return [request for _ in range(length) for request in self.operation()]

    def operation(self):
        if self.is_subscriber and (self.client.protocol == 2 or self.rng.random() < 0.3):
            return [self.command(SUBSCRIPTIONS)]
        commands, pops, expiries, *_ = self.mix
        match self.rng.choice(["command"] * 6 + ["transaction", "transaction", "script", "script", "watch", "get"]):
            case "transaction":
                watch = [self.command(["WATCH key"])] if self.mix.has_watches and self.rng.random() < 0.3 else []
                return [*watch, "MULTI", *self.several(3 * commands + pops), "EXEC"]
            case "script":
                return ["EVAL " + " ; ".join(self.several(commands))]
            case "watch" if self.mix.has_watches:
                return [self.command(["WATCH key", "WATCH key", "WATCH key key", "UNWATCH"])]
            case "get":
                return [self.command(["GET key"])]
        return [self.command(commands + pops + expiries)]

    def several(self, templates):
        return [self.command(templates) for _ in range(self.rng.randint(1, 3))]

    def command(self, templates):
        return " ".join(str(self.word(word)) for word in self.rng.choice(templates).split())

    def word(self, word):
        if word == "value":
            return next(self.values)
        if word == "item":
            return next(self.values) + ":" + self.rng.choice(["", "~", "~", "^"])
        if word == "deadline":
            return int(time.time() * 1000) + self.word("ttl")
        choices = {
            "key": self.episode.keys,
            "channel": self.episode.channels,
            "pattern": [self.pattern],
            "member": MEMBERS.split(),
            "score": [1, 2, 3],
            "id": ["1-0", "1-1", "1-2", "1-3"],
            "side": ["LEFT", "RIGHT"],
            "timeout": [0, 0, 0.01, 0.05, 0.1],
            "ttl": [1, 3, 10, 30],
        }
        return self.rng.choice(choices.get(word) or word.split("|"))


def random_clients(mix, episode):
    prepare(mix, episode)
    for program in [Program(episode, mix) for _ in range(5)]:
        episode.start(program.run, pipelines=5, max_length=4)


def awaited_result(episode):
    """Clients subscribe to a result and then read it on another connection, while it is stored and published."""
    writer, subscriber, reader = (episode.connect() for _ in range(3))
    duration = 0
    for number in range(10):
        key = f"{episode.prefix}result{number}"
        store = [f"SET {key} done", f"PUBLISH {key} done"]
        writer.send(*episode.rng.choice([["MULTI", *store, "EXEC"], ["EVAL " + " ; ".join(store)], store]))
        started = time.monotonic()
        writer.is_idle(within=episode.rng.uniform(0, duration / 2))
        subscriber.call(f"SUBSCRIBE {key}")
        reader.call(f"GET {key}")
        writer.wait()
        duration = time.monotonic() - started


def timed_scripts(episode):
    """Clients pipeline scripts that read the clock, as sliding-window limiters do."""
    for client in [episode.connect() for _ in range(3)]:
        client.send(*[f"EVAL TIME ; RPUSH {episode.keys[0]} request"] * 4)


def waiting_workers(episode):
    """Workers wait for a job, while a client pushes one and tries to take it back. A worker's timeout proves that it was waiting."""
    producer, *workers = (episode.connect() for _ in range(3))
    queue, other, _ = episode.keys
    for worker in workers:
        worker.send(episode.rng.choice([f"BLPOP {queue} 0.2", f"BRPOP {other} {queue} 0.2", f"BLMOVE {queue} {other} LEFT LEFT 0.2"]))
        time.sleep(0.06)
    push = episode.rng.choice([[f"RPUSH {queue} job"], [f"EVAL RPUSH {queue} job"], ["MULTI", f"RPUSH {queue} job", "EXEC"]])
    producer.send(*push, episode.rng.choice([f"LPOP {queue}", f"BLPOP {queue} 0.01", f"DEL {queue}", f"SET {queue} text"]))


def chained_moves(episode):
    """Clients wait on all keys, mostly to move an element to another. Then one transaction creates several lists."""
    producer, *workers = (Program(episode, MIXES["queues"]) for _ in range(5))
    for worker in workers:
        pop = worker.command(["BLMOVE key key side side 0|0.1"] * 2 + ["BLPOP|BRPOP key key 0|0.1"])
        worker.client.send(pop, worker.command(LISTS))
        time.sleep(0.005)
    pushes = producer.several(["RPUSH key item", "RPUSH key item item"])
    producer.client.send("MULTI", *pushes, producer.command(TYPE_CHANGES), "EXEC", *producer.several(LISTS))


WORKLOADS = {name: partial(random_clients, mix) for name, mix in MIXES.items()}
WORKLOADS |= {workload.__name__: workload for workload in (awaited_result, timed_scripts, waiting_workers, chained_moves)}
