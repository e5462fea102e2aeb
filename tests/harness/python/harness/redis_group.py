"""A group with Redis ports that gains tenants while it runs, and that a member of another shard can reach."""

import base64
import contextlib
import itertools
import json
import os
from dataclasses import dataclass, replace

import redis
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from redis.backoff import NoBackoff
from redis.retry import Retry

from harness import preload
from harness.group import Group, Kvnode, as_flags
from harness.programs import TIMEOUT, wait_for


@dataclass(frozen=True)
class Tenant:
    name: str
    token: str
    #: The host and the Redis port of a member.
    address: tuple

    @property
    def url(self):
        return f"redis://default:{self.token}@{self.address[0]}:{self.address[1]}"

    def through(self, member):
        return replace(self, address=(member.host, member.redis))

    def client(self, **options):
        """Returns a redis-py client that tolerates an overloaded machine, and never repeats a command."""
        defaults = {"socket_timeout": TIMEOUT, "socket_connect_timeout": TIMEOUT, "retry": Retry(NoBackoff(), 0)}
        return redis.Redis.from_url(self.url, **defaults | options)


def issue(group, tenant, prefix, *scopes):
    body = {"name": "test", "rules": [{"prefix": prefix, "scopes": scopes}]}
    return replace(tenant, token=group.request("POST", "tokens", tenant.name, json=body).json()["token"])


def advertised(members, shard):
    """Returns `--members` with the host names of pods, from which a member derives those of other shards."""
    return ",".join(f"{one.name}=test-s{shard}-{ordinal}.localhost:{one.peer}" for ordinal, one in enumerate(members))


def base64url(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def sign(certs, header, claims):
    """Returns a token with this encoded header, signed with the cluster's key."""
    # The seed has this offset in both versions of PKCS #8.
    seed = base64.b64decode((certs / "jwt.pem").read_text().split("-----")[2])[16:48]
    signed = f"{header}.{base64url(json.dumps(claims).encode())}"
    return f"{signed}.{base64url(Ed25519PrivateKey.from_private_bytes(seed).sign(signed.encode()))}"


class RedisGroup(Group):
    """Use it as `with RedisGroup(…) as group`. It is shard 0."""

    def __init__(self, directory, size=3, **options):
        super().__init__(directory, size=size, redis=True, **options)
        self.numbers = itertools.count()
        self.resolver = preload.resolver()

    def settings(self, member):
        return super().settings(member) | {"members": advertised(self.members, 0)}

    def start(self, member, command=None):
        member.start(command or self.command(member), env=os.environ | {"LD_PRELOAD": str(self.resolver)})

    def entry(self):
        """Returns a follower, or the only member."""
        return (self.followers() or self.members)[0]

    def new_tenant(self, **limits):
        """Adds a tenant that `request` and `token` also know. `limits` are those of the admin API, such as `quotaKeys=3`."""
        name, template = f"tenant-{next(self.numbers)}", self.admin("GET", f"tenants/{self.tenants[0]['name']}").json()
        report = self.put_tenant(name, template, limits)
        claims = {"iss": self.cluster_id, "sub": name, "tid": report["id"], "gen": 1, "iat": report["credentialIssuedAt"]}
        self.token_file(name).write_text(self.sign(claims | {"scope": "read write"}))
        for grant, revision in report["grantRevisions"].items():
            self.token_file(name, grant).write_text(self.sign(claims | {"scope": "", "grant": grant, "rev": revision}))
        return Tenant(name, self.token(name), ()).through(self.entry())

    def used(self, tenant: Tenant) -> dict[str, int]:
        usage = self.request("GET", "usage", tenant.name).json()
        return {name: usage[name]["used"] for name in ("keys", "storage")}

    def set_limits(self, name, **limits):
        self.put_tenant(name, self.admin("GET", f"tenants/{name}").json(), limits)

    def put_tenant(self, name, report, limits):
        body = report["config"] | {"access": report["access"], "limits": report["config"]["limits"] | limits}
        if "options" in report and "maxValueSize" not in limits:
            body["options"] = report["options"]
        response = wait_for(name, lambda: (found := self.admin("PUT", f"tenants/{name}", json=body)).status_code < 500 and found)
        assert response.is_success, response.text
        return response.json()

    def sign(self, claims):
        return sign(self.certs, self.token().partition(".")[0], claims)

    @contextlib.contextmanager
    def other_shard(self):
        """Runs the only member of shard 1. It has the data and Redis ports of a follower, so it forwards to that follower."""
        # No other test uses this address, so the ports are free on it.
        member, entry = Kvnode("other", self.directory / "other.log", "127.2.0.1"), self.entry()
        member.data, member.redis, member.url = entry.data, entry.redis, f"http://{member.host}:{entry.data}"
        settings = self.settings(member) | {"shard": 1, "members": advertised([member], 1), "bootstrap": "true"}
        for name in ("tenants", "signing-key", "credentials-dir"):
            del settings[name]
        self.start(member, [*self.program, *as_flags(settings, self.flags)])
        try:
            member.wait_for("the other shard", lambda: self.serves(member))
            yield member
        finally:
            member.kill()
