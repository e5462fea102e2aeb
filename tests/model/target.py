"""A tenant of the real group, and the programs that reach it."""

import subprocess

from harness.command import Command
from harness.programs import TIMEOUT, built, wait_for
from harness.redis_group import Tenant
from kvfleet import Client


class Target:
    def __init__(self, group, name, rng):
        self.group, self.name, self.rng = group, name, rng
        self.redis_clients = {}

    def member(self):
        running = [member for member in self.group.members if member.process]
        return running[int(self.rng.random() * len(running))]

    def request(self, method, resource, headers=None, member=None, **options):
        headers = {"KV-Timeout": "60s", "Accept-Encoding": "identity", **(headers or {})}
        return self.group.request(method, resource, self.name, member or self.member(), headers, **options)

    def read(self, resource, **options):
        """Waits for a member that has not caught up."""
        response = wait_for(resource, lambda: (found := self.request("GET", resource, **options)).status_code != 503 and found)
        assert response.status_code == 200, (resource, response.text[:500])
        return response

    def cli(self, *arguments, stdin=b""):
        return Command(self.group.directory, **self.group.env(self.name, member=self.member()))(*arguments, stdin=stdin).stdout

    def rust(self, *arguments, stdin=b""):
        environment = self.group.env(self.name, member=self.member())
        return subprocess.check_output([built("model-client"), *arguments], input=stdin, env=environment, timeout=TIMEOUT)

    def redis(self, database):
        """Returns a client that converts no reply except that of SCAN."""
        tenant = Tenant(self.name, self.group.token(self.name), ()).through(self.member())
        if (tenant, database) not in self.redis_clients:
            client = self.redis_clients[tenant, database] = tenant.client(db=database, protocol=3)
            client.response_callbacks = {"SCAN": client.response_callbacks["SCAN"]}
        return self.redis_clients[tenant, database]

    def close(self):
        while self.redis_clients:
            self.redis_clients.popitem()[1].close()

    def python(self):
        return Client(self.group.endpoint(self.name, self.member()), self.group.token(self.name)).with_timeout(60).repeating(0)
