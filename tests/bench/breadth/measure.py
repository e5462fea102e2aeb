"""Measures one cell on one server.

The load consists of waves. A wave encodes a step for each client, sends all of them, and then reads the responses. The tenants take turns.
"""

import contextlib
import itertools
import json
import resource
import select
import time

from .channels import UnexpectedResponse
from .row import LETTERS, template, value
from .servers import protocol

#: The longest warm-up in seconds. It ends earlier once each tenant has had a turn.
WARM_UP = 0.15
#: The longest wait for background work, in seconds: that of earlier steps, and that of the measured ones.
SETTLE_BEFORE, SETTLE_AFTER = 2, 0.1
MIN_WAVES = 2
OPERATIONS = itertools.count(10_000_000)


class Load:
    """`side` selects the text of a step that is a pair."""

    def __init__(self, server, cell, side):
        self.server, self.cell, self.row, self.side = server, cell, cell.row, side
        self.common = {"n": cell.size, "value": value(cell.size), "text": LETTERS[:92]}
        # A row with few waves does not reach every tenant.
        tenants = min(cell.tenants, (self.row.waves + 1) * cell.clients) if self.row.waves else cell.tenants
        self.clients = [self.client(number) for number in range(max(cell.clients, tenants))]
        self.turns = itertools.cycle(self.clients)
        self.before, self.steps, self.after = map(self.templates, (self.row.before, self.row.steps, self.row.after))
        self.listeners = select.poll()
        self.sockets, self.was_notified = {}, False

        self.clock = server.driver(self.row.language) if self.row.language else server.clock

    def client(self, number):
        tenant = number % self.cell.tenants
        return self.common | self.server.variables(tenant) | {"c": number, "t": tenant}

    def templates(self, steps):
        texts = (step if isinstance(step, str) else step[self.side] for step in steps)
        return [template(text, self.cell.size) for text in texts if text]

    def nanoseconds(self):
        """Includes the programs that steps have run."""
        programs = resource.getrusage(resource.RUSAGE_CHILDREN)
        return self.clock.nanoseconds() + (programs.ru_utime + programs.ru_stime) * 1e9

    def exchange(self, step, clients):
        """Sends a step for each client. Returns the responses."""
        channels = [self.server.channel(step.template, client["c"], client["t"]) for client in clients]
        requests = [channel.encode(step.substitute(client)) for channel, client in zip(channels, clients)]
        for channel, request in zip(channels, requests):
            channel.send(request)
        return [channel.receive() for channel in channels]

    def load_data(self):
        for step in self.templates(self.row.data):
            names = step.get_identifiers()
            owners = self.clients if "c" in names else self.clients[: self.cell.tenants]
            for clients in itertools.batched(owners, 4):
                keys = {(step.template, *(client[name] for name in ["t", *names])): client for client in clients}
                self.exchange(step, [client for key, client in keys.items() if key not in self.server.loaded])
                self.server.loaded.update(keys)

    def open_listeners(self, stack):
        for step in self.templates([self.row.listener or ""]):
            for client in map(self.client, range(max(self.cell.size, self.cell.tenants))):
                channel = stack.enter_context(contextlib.closing(self.server.connect(protocol(step.template), client["t"])))
                channel.send(channel.encode(step.substitute(client)))
                channel.receive()
                self.sockets[channel.socket.fileno()] = channel.socket
                self.listeners.register(channel.socket, select.POLLIN)

    def drain_listeners(self):
        for descriptor, _ in self.listeners.poll(0):
            if not (message := self.sockets[descriptor].recv(1 << 20)):
                raise UnexpectedResponse("a listener was disconnected")
            self.was_notified |= b"watched" in message

    def wave(self):
        """Runs an operation for each of the next clients. Returns the CPU time of the steps that are not measured."""
        clients = list(itertools.islice(self.turns, self.cell.clients))
        for client in clients:
            client["i"] = next(OPERATIONS)
            client["r"] = client["i"] * 7_919 % self.cell.size

        excluded = self.run_unmeasured(self.before, clients)
        for step in self.steps:
            self.exchange(step, clients)
        self.drain_listeners()
        return excluded + self.run_unmeasured(self.after, clients)

    def run_unmeasured(self, steps, clients):
        if not steps:
            return 0
        start = self.nanoseconds()
        for step in steps:
            for client, body in zip(clients, self.exchange(step, clients)):
                if body and body.startswith(b"{"):
                    client |= json.loads(body) | self.common
        return self.nanoseconds() - start

    def warm_up(self):
        for step, client in itertools.product(self.steps, self.clients):
            self.server.channel(step.template, client["c"], client["t"])
        self.wave()

        deadline = time.monotonic() + WARM_UP
        for _ in range(0 if self.row.waves else (len(self.clients) - 1) // self.cell.clients):
            if time.monotonic() < deadline:
                self.wave()
        self.clock.wait_until_idle(SETTLE_BEFORE)

    def run(self, seconds):
        deadline = time.monotonic() + seconds
        start, waves, excluded = self.nanoseconds(), 0, 0
        while waves != self.row.waves and (waves < MIN_WAVES or time.monotonic() < deadline):
            excluded += self.wave()
            waves += 1
        if not self.after:
            self.clock.wait_until_idle(SETTLE_AFTER)
        nanoseconds = self.nanoseconds() - start - excluded

        if self.sockets and not self.was_notified:
            self.listeners.poll(1_000)
            self.drain_listeners()
            if not self.was_notified:
                raise UnexpectedResponse("no listener was notified")
        return nanoseconds / 1e3 / (waves * self.cell.clients)


def measure(server, cell, side, seconds):
    """Returns the microseconds of CPU time per operation, or the reason for a failure."""
    try:
        with contextlib.ExitStack() as stack:
            load = Load(server, cell, side)
            load.load_data()
            load.open_listeners(stack)
            load.warm_up()
            return load.run(seconds)
    except (UnexpectedResponse, OSError) as error:
        # The connections may have unread responses.
        server.disconnect()
        return str(error)
