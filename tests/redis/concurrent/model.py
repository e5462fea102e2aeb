"""A sequential model of Redis 7.0: keys, the clock, watches, waiters and subscriptions. commands.py has the data commands.

The model knows the server's clock only from TIME and from the keys that have expired. It never compares it with the clients' clock.
"""

import math
from fnmatch import fnmatchcase
from typing import NamedTuple

from .commands import BLOCKING, COMMANDS
from .history import CommandError


class Expiry(NamedTuple):
    """The bounds on the server's time at which a key expires."""

    earliest_us: int
    #: For a relative expiry, this is infinite until the next reading of the clock.
    latest_us: float
    ttl_ms: int = 0


class Waiter(NamedTuple):
    client: str
    name: str
    arguments: tuple


class Subscription(NamedTuple):
    client: str
    is_pattern: bool
    topic: str


class State(NamedTuple):
    """The hashable state between two steps."""

    values: frozenset = frozenset()
    expiries: frozenset = frozenset()
    #: In order of arrival.
    waiters: tuple = ()
    subscriptions: frozenset = frozenset()
    #: Pairs of a client and a key.
    watches: frozenset = frozenset()
    #: The clients whose next EXEC aborts.
    conflicts: frozenset = frozenset()
    #: A lower bound on the server's time.
    clock_us: int = 0
    #: The last time that a script has read.
    script_clock_us: int = 0


class Server:
    """Runs one step from a state: `run`, `delete_expired`, `time_out` or `disconnect`."""

    def __init__(self, state):
        self.before = state
        self.values, self.expiries = dict(state.values), dict(state.expiries)
        self.waiters, self.subscriptions = state.waiters, state.subscriptions
        self.watches, self.conflicts = state.watches, state.conflicts
        self.clock_us, self.script_clock_us = state.clock_us, state.script_clock_us
        #: The frames of this step, each with its client.
        self.output = []
        #: The reply that the client got for the current command, if any.
        self.observed = None
        self.ready_keys = []
        self.is_in_script = False
        self.has_written = False

    def finish(self):
        """Deletes the keys that must have expired, and returns the next state. No key expires within a step."""
        for key in [key for key, expiry in self.expiries.items() if expiry.latest_us <= self.clock_us]:
            self.delete(key)
        keys = frozenset(self.values.items()), frozenset(self.expiries.items())
        return State(*keys, self.waiters, self.subscriptions, self.watches, self.conflicts, self.clock_us, self.script_clock_us)

    def run(self, client, operation):
        name, arguments = operation.name, operation.arguments
        if name.endswith("SUBSCRIBE"):
            self.change_subscriptions(client, name, arguments)
            return
        reply = self.execute(client, operation)
        if name in BLOCKING and reply is None:
            self.waiters += (Waiter(client, name, tuple(arguments)),)
        else:
            self.output.append((client, reply))
        self.serve_waiters()

    def delete_expired(self, key):
        self.clock_us = max(self.clock_us, self.expiries[key].earliest_us)
        self.delete(key)

    def time_out(self, client):
        self.unblock(client)
        self.output.append((client, None))

    def disconnect(self, client):
        self.unblock(client)
        self.unwatch(client)
        self.subscriptions = frozenset(one for one in self.subscriptions if one.client != client)

    def execute(self, client, operation):
        observed = operation.replies[0].value if operation.replies else None
        match operation.name:
            case "WATCH":
                self.watches |= {(client, key) for key in operation.arguments}
                return "+OK"
            case "UNWATCH":
                self.unwatch(client)
                return "+OK"
            case "EXEC":
                has_conflict = client in self.conflicts
                self.unwatch(client)
                return None if has_conflict else self.call_all(operation.calls, observed)
            case "EVAL":
                self.is_in_script = True
                return self.call_all(operation.calls, observed)
        return self.call(operation.calls[0], observed)

    def call_all(self, calls, observed):
        parts = iter(observed if isinstance(observed, list) else ())
        return [self.call(call, next(parts, None)) for call in calls]

    def call(self, words, observed):
        name, *arguments = words
        self.observed = observed
        try:
            if blocking := BLOCKING.get(name):
                key = next((key for key in arguments[blocking.keys] if self.get(key, blocking.type)), None)
                return key and blocking.serve(self, key, arguments)
            return COMMANDS[name](self, *arguments)
        except CommandError as error:
            return str(error)

    # Keys

    def get(self, key, expected_type=object):
        value = self.values.get(key)
        if value is not None and not isinstance(value, expected_type):
            raise CommandError("-WRONGTYPE")
        return value

    def put(self, key, value):
        if key not in self.ready_keys and any(awaits(waiter, key, value) for waiter in self.waiters):
            self.ready_keys.append(key)
        self.values[key] = value
        self.touch(key)

    def delete(self, key):
        existed = self.set_expiry(key, None)
        self.values.pop(key, None)
        return existed

    def set_expiry(self, key, expiry):
        """Returns 1 if the key exists, and otherwise 0."""
        if key not in self.values:
            return 0
        self.expiries.pop(key, None)
        if expiry:
            self.expiries[key] = expiry
        self.touch(key)
        return 1

    def touch(self, key):
        self.has_written = True
        self.conflicts |= {client for client, watched in self.watches if watched == key}

    def unwatch(self, client):
        self.watches = frozenset((owner, key) for owner, key in self.watches if owner != client)
        self.conflicts -= {client}

    # The clock

    @staticmethod
    def expiry_at(at_ms):
        return Expiry(at_ms * 1000, (at_ms + 1) * 1000)

    def expiry_after(self, ttl_ms):
        return Expiry((self.before.clock_us // 1000 + ttl_ms) * 1000, math.inf, ttl_ms)

    def read_clock(self):
        """Accepts any time that does not go back. Redis can run two commands in one microsecond, but not two scripts."""
        earliest_us = max(self.clock_us, self.before.script_clock_us + 1 if self.is_in_script else 0)
        now_us = int(self.observed[0]) * 10**6 + int(self.observed[1]) if isinstance(self.observed, list) else -1
        if now_us < earliest_us:
            return f"at least {divmod(earliest_us, 10**6)}"
        self.clock_us = now_us
        if self.is_in_script:
            self.script_clock_us = now_us
        for key, expiry in self.expiries.items():
            if expiry.latest_us == math.inf:
                self.expiries[key] = Expiry(expiry.earliest_us, self.expiry_at(now_us // 1000 + expiry.ttl_ms).latest_us)
        return self.observed

    # Waiters

    def serve_waiters(self):
        """Serves the keys in the order in which they became ready. A BLMOVE may add another."""
        while self.ready_keys:
            key = self.ready_keys.pop(0)
            for waiter in self.waiters:
                if awaits(waiter, key, self.get(key)):
                    self.unblock(waiter.client)
                    try:
                        reply = BLOCKING[waiter.name].serve(self, key, waiter.arguments)
                    except CommandError as error:
                        reply = str(error)
                    self.output.append((waiter.client, reply))

    def unblock(self, client):
        self.waiters = tuple(waiter for waiter in self.waiters if waiter.client != client)

    # Subscriptions

    def change_subscriptions(self, client, name, topics):
        for topic in topics:
            changed = {Subscription(client, name.startswith("P"), topic)}
            self.subscriptions = self.subscriptions - changed if name.endswith("UNSUBSCRIBE") else self.subscriptions | changed
            self.output.append((client, [name.lower(), topic, sum(one.client == client for one in self.subscriptions)]))

    def publish(self, channel, payload):
        """A client gets the message of a channel before that of a pattern, and its own message before the reply."""
        messages = [
            (client, ["pmessage", topic, channel, payload] if is_pattern else ["message", channel, payload])
            for client, is_pattern, topic in sorted(self.subscriptions)
            if (fnmatchcase(channel, topic) if is_pattern else channel == topic)
        ]
        self.output += messages
        return len(messages)


def awaits(waiter, key, value):
    blocking = BLOCKING[waiter.name]
    return isinstance(value, blocking.type) and key in waiter.arguments[blocking.keys]
