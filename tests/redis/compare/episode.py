"""One seed's run: both servers get the same data and the same random commands, and must end in the same state."""

import contextlib
import random

import pytest

from .dataset import Dataset
from .generator import DATA_TEMPLATES, Generator
from .pair import Pair, in_lower_case
from .words import DATABASES

#: For each type, the command that reads a whole value. The key replaces `key`.
READS = {
    "string": "GET key",
    "list": "LRANGE key 0 -1",
    "hash": "HGETALL key",
    "set": "SMEMBERS key",
    "zset": "ZRANGE key 0 -1 WITHSCORES",
    "stream": "XINFO STREAM key FULL COUNT 0",
}
SCANS = {"h": ("hash", "HSCAN"), "t": ("set", "SSCAN"), "z": ("zset", "ZSCAN")}
#: The values of `notify-keyspace-events`. Without notifications, kvnode may take other paths.
EVENTS = ["Eg$lshztn", "Eg$lshztn", "KEA", "Eg$lshztnm", ""]


@contextlib.contextmanager
def started_episode(servers, table, seed, size, directory):
    """After a failure, `directory` has all commands of the episode."""
    episode = Episode(servers, table, seed, size)
    try:
        with episode.connections:
            episode.start()
            yield episode
            # After a close, the subscriptions could last into the next episode.
            episode.listener.compare([["RESET"]])
    except (AssertionError, OSError) as failure:
        file = directory / f"commands-{seed}.txt"
        file.write_text("\n".join(episode.log))
        raise pytest.fail.Exception(f"seed {seed}: {failure}\nAll commands: {file}", pytrace=False) from None


class Episode:
    def __init__(self, servers, table, seed, size):
        self.servers, self.rng = servers, random.Random(f"{seed}/{size}")
        self.dataset = Dataset(self.rng, size)
        self.generator = Generator(self.rng, table, self.dataset, servers[0].token)
        self.connections, self.log = contextlib.ExitStack(), []
        # Two clients take turns, so that each changes keys that the other watches.
        self.clients = [self.connect("client", protocol) for protocol in "23"]
        self.inspector, self.listener = (self.connect(name, self.rng.choice("23")) for name in ("inspector", "listener"))
        #: The number of random commands whose replies were compared.
        self.count = 0
        #: The commands and subcommands that got a reply other than an error, a null or an empty array.
        self.succeeded = set()

    def connect(self, name, protocol):
        return self.connections.enter_context(contextlib.closing(Pair(self.servers, protocol, name, self.log)))

    def start(self):
        setup = [["FLUSHALL"], ["SCRIPT", "FLUSH"], *self.dataset.commands()]
        setup.append(["CONFIG", "SET", "notify-keyspace-events", self.rng.choice(EVENTS)])
        assert not [one for one in self.inspector.compare(setup) if one.reply.is_error]
        self.listener.compare([["PSUBSCRIBE", "__key*", "n*"], ["SUBSCRIBE", "news", "s\xff\0"], ["SSUBSCRIBE", "news", "sport"]])

    def run_random(self, count):
        self.generator.change_focus()
        goal = self.count + count
        while self.count < goal:
            if self.rng.random() < 0.05:
                self.run_session()
            else:
                self.run(self.rng.choice(self.clients), self.generator.pipeline())

    def run_each(self, names):
        self.run_session([name for name in names if name not in DATA_TEMPLATES])
        # A flush comes last, so that the other commands find data.
        names = sorted((name for name in names if name in DATA_TEMPLATES), key=lambda name: "FLUSH" in name)
        self.run(self.rng.choice(self.clients), [command for name in names for command in self.generator.named(name)])

    def run_session(self, names=None):
        self.run(self.connect("session", self.rng.choice("23")), self.generator.session(names))

    def run(self, client, requests):
        results = client.compare(requests, self.rng.choice([list, list, in_lower_case]))
        for command, reply, _ in results:
            if command[0] not in ("queued:", "script:"):
                self.count += 1
                if not (reply.is_error or reply.is_null or reply.content == []):
                    self.succeeded |= {command[0], "|".join(command[:2])}
        # The reply follows all messages that the pipeline has caused.
        self.listener.compare([["PING"]])
        for receiver in (client, self.listener):
            receiver.compare_messages(results)

    def compare_state(self):
        self.inspector.compare([["INFO", "keyspace"]])
        for database in DATABASES:
            keys = self.inspector.compare([["SELECT", database], ["KEYS", "*"]])[1].reply.texts()
            types = {one.command[1]: one.reply.content for one in self.inspector.compare([["TYPE", key] for key in keys])}
            reads = [(key, read) for key in keys for read in (READS[types[key]], "PEXPIRETIME key")]
            self.inspector.compare([[key if word == "key" else word for word in read.split()] for key, read in reads])
            for key, (expected_type, name) in SCANS.items():
                if types.get(key) == expected_type:
                    self.inspector.compare_scan([name, key], self.rng.choice([["COUNT", "97"], ["COUNT", "500", "MATCH", "a*"]]))
