"""A cluster of several shards whose members forward to each other, and the moves between them."""

import contextlib
import itertools
import json
import os
import shutil
import socket
import subprocess
import uuid
from dataclasses import dataclass, field, replace

import httpx

from harness import preload, redis_group
from harness.group import Group, Kvnode
from harness.ports import free_ports
from harness.programs import TIMEOUT, background, built, output, wait_for
from harness.redis_group import base64url

LIMITS = {
    "quotaStorage": 1 << 30,
    "quotaKeys": 10_000_000,
    "maxKeyLength": 512,
    "maxValueSize": 1 << 20,
    "maxMetadataSize": 1024,
    "access": "ReadWrite",
}
ACCESS = {"grants": [{"name": "admin", "holder": "token", "admin": True}]}


@dataclass(frozen=True)
class Tenant(redis_group.Tenant):
    """`token` is the tenant's own, and `admin_token` that of an admin grant. Requests go to `member`."""

    admin_token: str
    member: Kvnode
    http: httpx.Client = field(repr=False)

    def through(self, member):
        """Accepts a member, or a shard for its first running member."""
        member = member.member() if isinstance(member, Shard) else member
        return replace(self, address=(member.host, member.redis), member=member)

    @property
    def endpoint(self):
        return f"{self.member.url}/api/v1/tenants/{self.name}"

    def request(self, method, resource, token=None, headers=None, **options):
        """Sends one request. `resource` is relative to the tenant, unless it starts with a slash."""
        url = self.member.url + resource if resource.startswith("/") else f"{self.endpoint}/{resource}"
        headers = {"Authorization": f"Bearer {token or self.admin_token}", "KV-Timeout": "60s", **(headers or {})}
        return self.http.request(method, url, headers=headers, **options)

    def call(self, method, resource, **options):
        """Like `request`, but repeats it while the status is 503."""
        return wait_for(resource, lambda: (found := self.request(method, resource, **options)).status_code != 503 and found)

    def put(self, **records):
        for key, value in records.items():
            response = self.call("PUT", f"keys/{key}", content=value)
            assert response.is_success, response.text

    def records(self):
        """Returns the values of all records."""
        *items, end = map(json.loads, self.call("GET", "export").text.removesuffix("\n").split("\n"))
        assert end.get("count") == len(items), end
        return {item["key"]: item.get("value", item.get("value_base64")) for item in items}


class Shard(Group):
    """Like pods, all members have the same data port and the same Redis port, each on its own address."""

    def __init__(self, cluster, number):
        super().__init__(cluster.directory / f"s{number}", (), cluster.size, cluster.flags, grant=None, program=cluster.program)
        self.cluster, self.number, self.certs, self.cluster_id = cluster, number, cluster.certs, cluster.cluster_id
        self.directory.mkdir(exist_ok=True)
        for ordinal, member in enumerate(self.members):
            member.name, member.host = f"s{number}-{ordinal}", f"{cluster.network}.{number}.{ordinal + 1}"
            member.peer = cluster.peer_port or member.peer
            member.data, member.redis = cluster.ports
            member.url = f"http://{member.host}:{member.data}"

    def __exit__(self, failure=None, *_):
        super().__exit__()
        # A member preallocates its log.
        for member in () if failure else self.members:
            shutil.rmtree(self.directory / member.name, ignore_errors=True)

    def settings(self, member):
        settings = super().settings(member)
        for name in ("tenants", "signing-key", "credentials-dir"):
            del settings[name]
        return settings | {
            "shard": self.number,
            "members": ",".join(f"{one.name}=shards-{one.name}.localhost:{one.peer}" for one in self.members),
            "peer-listen": f"{member.host}:{member.peer}",
            "admin-listen": f"127.0.0.1:{member.admin}",
            "metrics-listen": f"127.0.0.1:{member.metrics}",
        }

    def start(self, member):
        libraries = f"{self.cluster.resolver} {os.environ.get('LD_PRELOAD', '')}"
        member.start(self.command(member), env=os.environ | {"LD_PRELOAD": libraries, "SHARD_NETWORK": self.cluster.network})

    def member(self):
        """Returns the first running member."""
        return next(member for member in self.members if member.process)

    def admin(self, method, path, member=None, **options):
        """Sends one request to /admin/`path` as the operator."""
        return super().admin(method, path, member or self.member(), **options)

    def call(self, method, path, **options):
        """Like `admin`, but repeats the request until the status is below 500."""

        def attempt():
            response = self.admin(method, path, **options)
            return response.status_code < 500 and response

        return wait_for(f"{method} /admin/{path} on shard {self.number}", attempt, retry_on=httpx.TransportError)

    def step(self, move_id, tenant, step):
        """Sends a step of a move, such as `"cancel"` or `{"begin": {"to": 1}}`, and returns the response."""
        return self.call("POST", "transfers/move", json={"id": move_id, "tenant": tenant, "step": step})

    def moves(self):
        return checked(self.call("POST", "transfers/moves"))["moves"]

    def report(self, name):
        """Returns the report of a tenant, or None."""
        response = self.call("GET", f"tenants/{name}")
        return None if response.status_code == 404 else checked(response)


def checked(response):
    assert response.is_success, f"{response.request.url}: {response.status_code} {response.text}"
    return response.json()


class Shards:
    """Use it as `with Shards(…) as shards`. It has `count` shards of `size` members, and `shards[1]` is a `Shard`."""

    #: The first half of the members' addresses.
    network = "127.1"
    #: The peer port of all members. By default, each gets a free one.
    peer_port = None

    def __init__(self, directory, count=2, size=1, flags=(), program=None):
        self.directory, self.count, self.size, self.flags = directory, count, size, flags
        self.program, self.certs = program or [built("kvnode")], directory / "certs"
        self.shards, self.numbers, self.stack = [], itertools.count(), contextlib.ExitStack()

    def __enter__(self):
        self.directory.mkdir(parents=True, exist_ok=True)
        self.cluster_id, self.resolver = self.write_certs(), preload.resolver()
        self.http = self.stack.enter_context(httpx.Client(trust_env=False, timeout=TIMEOUT))
        self.ports = free_ports(2)
        for port in self.ports:
            # Concurrent tests use the same addresses, so the port stays reserved.
            self.stack.enter_context(socket.create_server(("127.0.0.1", port)))
        try:
            self.resize(self.count)
        except BaseException as failure:
            self.__exit__(type(failure))
            raise
        return self

    def __exit__(self, failure=None, *_):
        for shard in self.shards:
            shard.__exit__(failure)
        self.stack.close()

    def __getitem__(self, number):
        return self.shards[number]

    @property
    def members(self):
        return [member for shard in self.shards for member in shard.members]

    def write_certs(self, *flags):
        """Returns the cluster's id."""
        return output(*self.program, "certs", "--out", self.certs, *flags)

    def resize(self, count):
        """Adds empty shards, or deletes the highest ones with their data."""
        self.set_access(shards=count)
        while len(self.shards) > count:
            self.shards.pop().__exit__()
        added = [Shard(self, number) for number in range(len(self.shards), count)]
        self.shards += added
        for shard in added:
            for member in shard.members:
                shard.start(member)
        for shard in added:
            shard.wait_until_serving()

    def set_access(self, **settings):
        """Changes access.json, and makes the running members load it."""
        file, temporary = self.certs / "access.json", self.certs / "access.tmp"
        temporary.write_text(json.dumps(json.loads(file.read_text()) | settings))
        temporary.replace(file)
        for shard in self.shards:
            for member in shard.members:
                if member.process:
                    checked(shard.call("GET", "access", member=member))

    def new_tenant(self, shard=0, name=None, uid=None, **limits):
        """Creates a tenant, whose requests go to its first shard. `limits` are those of the admin API, such as `quotaKeys=3`."""
        name = name or f"tenant-{next(self.numbers)}"
        uid = uid or str(uuid.uuid4())
        config = {"uid": uid, "owner": f"test/{name}", "generation": 1, "clusterGeneration": 1, "credentialGeneration": 1}
        report = checked(self[shard].call("PUT", f"tenants/{name}", json=config | {"limits": LIMITS | limits, "access": ACCESS}))
        claims = {"iss": self.cluster_id, "sub": name, "shard": shard, "tid": report["id"], "gen": 1, "iat": report["credentialIssuedAt"]}
        admin = self.sign(claims | {"scope": "", "grant": "admin", "rev": report["grantRevisions"]["admin"]})
        return Tenant(name, self.sign(claims | {"scope": "read write"}), (), admin, None, self.http).through(self[shard])

    def sign(self, claims):
        header = {"alg": "EdDSA", "typ": "JWT", "kid": json.loads((self.certs / "jwks.json").read_text())["keys"][0]["kid"]}
        return redis_group.sign(self.certs, base64url(json.dumps(header).encode()), claims)

    def shard_of(self, name):
        """Returns the number of the shard that serves a tenant, or None."""
        reports = {shard.number: shard.report(name) for shard in self.shards}
        serving = [number for number, report in reports.items() if report and not (report.get("departure") or {}).get("left")]
        return serving[-1] if serving else None

    def backup_flags(self, role="transfer"):
        """Returns the flags with which kvbackup reaches the admin ports. `kvbackup run` needs the role `backup`."""
        return [*(f"--member=127.0.0.1:{member.admin}" for member in self.members), f"--certs={self.certs / role}"]

    def move_command(self, *arguments):
        return [built("kvbackup"), "move", *map(str, arguments), *self.backup_flags()]

    def run_mover(self, *arguments, code=0):
        """Runs `kvbackup move`, and checks that it exits with `code`, unless that is None."""
        done = subprocess.run(self.move_command(*arguments), env={}, capture_output=True, text=True, timeout=4 * TIMEOUT, check=False)
        assert code in (None, done.returncode), f"{arguments} exited with {done.returncode}: {done.stdout}{done.stderr}"
        return done

    def mover(self, *arguments, **options):
        """Starts `kvbackup move` with its log on the pipe `stderr`, and kills it at the end of the block."""
        return background(self.move_command(*arguments), **{"env": {}, "stderr": subprocess.PIPE, "text": True} | options)

    def move(self, name, to, linger="0s", freeze="30s"):
        """Runs all steps of a move. The long freeze allows for an overloaded machine."""
        return self.run_mover(name, f"--to={to}", f"--linger={linger}", f"--freeze={freeze}")
