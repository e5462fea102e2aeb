"""A short run of several clients on keys and channels of its own, whose history is then checked."""

import contextlib
import itertools
import random
import time
from concurrent.futures import ThreadPoolExecutor, wait
from functools import partial

import pytest
from harness.programs import wait_for

from .checker import check
from .client import Client
from .commands import BLOCKING
from .history import CLOSED, REFUSED, UNKNOWN, Event

#: The time in seconds after which a pop without a timeout gets an element.
RELEASE_INTERVAL = 0.04
EPISODE_NUMBERS = itertools.count()


@contextlib.contextmanager
def checked_episode(seed, routes, directory):
    """Yields an episode, which the caller runs and finishes, and then checks it. After a failure, `directory` has the whole history."""
    episode, failure = Episode(seed, routes), None
    try:
        with contextlib.closing(episode):
            yield episode
        check(episode.events)
    except AssertionError as error:
        failure = error
    if failure:
        file = directory / f"history-{seed}.txt"
        file.write_text("".join(f"{event}\n" for event in episode.events))
        pytest.fail(f"KVFLEET_SEED={seed}: {failure}\nConnections: {', '.join(episode.labels)}\nThe whole history: {file}", pytrace=False)


class Episode:
    """`routes` has the tenant at each address that new connections may use, by a name such as `leader`."""

    def __init__(self, seed, routes):
        self.rng, self.routes = random.Random(seed), routes
        self.prefix = f"{next(EPISODE_NUMBERS)}:"
        self.keys = [self.prefix + name for name in "pqr"]
        self.channels = [self.prefix + name for name in "xy"]
        self.events, self.clients, self.labels, self.tasks = [], [], [], []
        self.started = time.monotonic()
        self.pool = ThreadPoolExecutor(16)
        self.releaser = None
        #: The templates of the commands that read a whole collection at the end.
        self.final_reads = ["LRANGE key 0 -1"]

    def record(self, name, kind, value):
        self.events.append(Event((time.monotonic() - self.started) * 1000, name, kind, value))

    def connect(self, route=None, protocol=None):
        name = f"c{len(self.clients)}"
        route, protocol = route or self.rng.choice(list(self.routes)), protocol or self.rng.choice([2, 3])
        client = wait_for("a connection", partial(Client, self.routes[route], protocol, partial(self.record, name)), retry_on=OSError)
        self.clients.append(client)
        self.labels.append(f"{name} RESP{protocol} {route}")
        return client

    def start(self, program, **arguments):
        self.tasks.append(self.pool.submit(program, **arguments))
        return self.tasks[-1]

    def join(self, tasks, clients):
        """Waits for these programs, and meanwhile adds to the keys for which these clients would wait forever."""
        interval, previous = RELEASE_INTERVAL, None
        while wait(tasks, interval).not_done:
            requests = [request.split() for client in clients if (request := client.current_request())]
            endless = [(name, words) for name, *words in requests if name in BLOCKING and words[BLOCKING[name].timeout] == "0"]
            for name, key in sorted({(name, words[BLOCKING[name].keys][0]) for name, words in endless}):
                if not self.releaser or self.releaser.is_closed:
                    self.releaser = self.connect()
                add = f"RPUSH {key}" if BLOCKING[name].type is tuple else f"ZADD {key} 0"
                self.releaser.call(f"DEL {key}", f"{add} release{len(self.events)}")
            # The backoff keeps the history short if a server stalls.
            interval, previous = 2 * interval if requests == previous else RELEASE_INTERVAL, requests
        for task in tasks:
            task.result()

    def settle(self):
        """Waits until every program has ended, and every request has its reply."""
        self.join(self.tasks, self.clients)
        self.join([self.start(client.wait) for client in self.clients if not client.is_idle()], self.clients)

    def finish(self):
        """Reads the final values. A last PING on each connection shows that no message is still on its way."""
        self.settle()
        self.connect().call(f"MGET {' '.join(self.keys)}", *(read.replace("key", key) for read in self.final_reads for key in self.keys))
        for client in self.clients:
            client.send("PING")
        for client in self.clients:
            client.wait()

    def failures(self):
        """Returns the events that only a leader change justifies."""
        return [str(event) for event in self.events if event.kind == CLOSED or event.value in (UNKNOWN, REFUSED)]

    def close(self):
        for client in self.clients:
            client.close()
        self.pool.shutdown()
        self.clients, self.releaser = [], None
