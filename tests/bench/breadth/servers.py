"""The systems under test, and their clients."""

import contextlib
import functools
import os
import subprocess
import sys
from pathlib import Path

from harness.group import RARE_HEARTBEATS, STABLE_LEADER, Group
from harness.programs import ROOT, background, built, output
from harness.redis_server import redis_server

from .channels import Driver, Program, Redis, Rest
from .cpu import CpuClock
from .row import LANGUAGES

DRIVERS = Path(__file__).parent / "clients"
LIMITS = {"maxFeeds": 1_000, "maxListLength": 100_000, "maxBatchOperations": 10_000}
#: The flags of the baseline. A tenant is a database, and another one is its target of `kubectl kv redis sync`.
REDIS_FLAGS = ["--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", "0", "--hz", "10", "--databases", "200"]


def protocol(text):
    first, _, rest = text[:100].partition(" ")
    if first in LANGUAGES:
        return first
    if first in ("kubectl-kv", "redis-cli"):
        return "program"
    return "rest" if rest.startswith(("/api/", "$T/", "$API/")) else "redis"


@functools.cache
def driver_command(language):
    if language == "python":
        return [sys.executable, DRIVERS / "python.py"]
    if language == "rust":
        return [built("bench-client")]
    program = Path(os.environ["CARGO_TARGET_DIR"]) / "bench-client-go"
    output("go", "build", "-C", ROOT / "clients/go", "-o", program, DRIVERS / "main.go")
    return [program]


class Server:
    """Runs until `stack` closes."""

    def __init__(self, stack):
        self.stack, self.channels, self.loaded = stack, {}, set()
        stack.callback(self.disconnect)

    def channel(self, text, client, tenant):
        key = (protocol(text), client, tenant)
        if key not in self.channels:
            self.channels[key] = self.connect(key[0], tenant)
        return self.channels[key]

    def disconnect(self):
        while self.channels:
            self.channels.popitem()[1].close()


class Baseline(Server):
    def __init__(self, stack, directory):
        super().__init__(stack)
        directory.mkdir()
        self.clock = CpuClock(stack, lambda: redis_server(directory, *REDIS_FLAGS, program="redis-server"))
        self.port = self.clock.started.address[1]

    def variables(self, tenant):
        url = f"redis://127.0.0.1:{self.port}"
        return {"db": tenant, "spare": 100 + tenant, "SOURCE": f"{url}/{tenant}", "TARGET": f"{url}/{100 + tenant}"}

    def connect(self, name, tenant):
        return Redis(self.port, f"SELECT {tenant}") if name == "redis" else Program({})


class Kvfleet(Server):
    def __init__(self, stack, directory, binary, members, tenants, baseline):
        super().__init__(stack)
        entries = [{"name": f"t{number}", "limits": LIMITS} for number in range(tenants)]
        group = Group(directory, entries, members, [STABLE_LEADER, RARE_HEARTBEATS] if members > 1 else [], program=[binary], redis=True)
        self.clock = CpuClock(stack, lambda: group)
        self.leader = group.leader()
        self.tokens = [(group.token(entry["name"]), group.token(entry["name"], "admin")) for entry in entries]
        for entry in entries:
            # The first use of a token verifies its signature.
            group.request("GET", "usage", entry["name"], self.leader).raise_for_status()
        self.drivers = {}
        #: The Redis from which the plugin copies.
        self.baseline = baseline

    def endpoint(self, tenant):
        return f"{self.leader.url}/api/v1/tenants/t{tenant}"

    def variables(self, tenant):
        rest = {"API": "/api/v1", "T": f"/api/v1/tenants/t{tenant}", "tenant": f"t{tenant}", "admin": self.tokens[tenant][1]}
        return self.baseline.variables(tenant) | rest | {"db": 0, "spare": 1, "TARGET": f"redis://127.0.0.1:{self.leader.redis}/1"}

    def connect(self, name, tenant):
        token = self.tokens[tenant][0]
        if name == "redis":
            return Redis(self.leader.redis, f"AUTH {token}")
        if name == "rest":
            return Rest(self.leader.data, token)
        if name == "program":
            return Program({"KVFLEET_ENDPOINT": self.endpoint(tenant), "KVFLEET_TOKEN": token, "TARGET_REDISCLI_AUTH": token})
        return Driver(self.driver(name).started, tenant)

    def driver(self, language):
        """Returns the clock of the program that has a client for each tenant."""
        if language not in self.drivers:
            tenants = [word for tenant, (token, _) in enumerate(self.tokens) for word in (self.endpoint(tenant), token)]
            command = [*driver_command(language), *tenants]
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
            self.drivers[language] = CpuClock(self.stack, lambda: background(command, **pipes))
        return self.drivers[language]


@contextlib.contextmanager
def start(directory, binaries, members, tenants):
    """Yields the baseline, and then a shard for each binary."""
    with contextlib.ExitStack() as stack:
        redis = Baseline(stack, directory / "redis")
        yield [redis, *(Kvfleet(stack, directory / str(number), binary, members, tenants, redis) for number, binary in enumerate(binaries))]
