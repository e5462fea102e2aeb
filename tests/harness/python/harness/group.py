"""A group of kvnode processes on loopback."""

import subprocess
from dataclasses import dataclass

import httpx
import yaml

from harness.programs import built, free_ports, wait_for

ADMIN_GRANT = {"name": "admin", "admin": True}


@dataclass
class Member:
    name: str
    data: int
    health: int
    metrics: int
    admin: int
    peer: int
    process: subprocess.Popen | None = None

    @property
    def url(self):
        return f"http://127.0.0.1:{self.data}"

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()
        self.process = None


class Group:
    """A context manager. `tenants` has the entries of `kvnode --tenants`; each also gets the grant `admin`."""

    def __init__(self, directory, tenants=({"name": "acme"},), size=1, flags=()):
        self.directory, self.flags, self.certs = directory, flags, directory / "certs"
        self.tenants = [{**tenant, "grants": [ADMIN_GRANT, *tenant.get("grants", [])]} for tenant in tenants]
        ports = iter(free_ports(5 * size))
        self.members = [Member(name, *(next(ports) for _ in range(5))) for name in "abcde"[:size]]
        self.http = httpx.Client(trust_env=False, timeout=60)

    def __enter__(self):
        self.directory.mkdir(parents=True, exist_ok=True)
        (self.directory / "tenants.yaml").write_text(yaml.safe_dump({"tenants": self.tenants}))
        certs = subprocess.run([built("kvnode"), "certs", "--out", self.certs], check=True, capture_output=True, text=True)
        self.cluster_id = certs.stdout.strip()
        try:
            for member in self.members:
                self.start(member)
            for tenant in self.tenants:
                wait_for(f"the tokens of {tenant['name']}; see {self.directory}", self.token_file(tenant["name"], "admin").exists)
            for member in self.members:
                wait_for(f"member {member.name}; see {self.directory}", lambda member=member: self.serves(member))
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        for member in self.members:
            member.kill()
        self.http.close()

    def start(self, member):
        settings = {
            "cluster-id": self.cluster_id,
            "name": member.name,
            "data-dir": self.directory / member.name,
            "listen": f"127.0.0.1:{member.data}",
            **{f"{port}-listen": f"127.0.0.1:{getattr(member, port)}" for port in ("health", "metrics", "admin", "peer")},
            "members": ",".join(f"{one.name}=127.0.0.1:{one.peer}" for one in self.members),
            "bootstrap": str(member is self.members[0]).lower(),
            "tls-dir": self.certs,
            "token-keys": self.certs / "jwks.json",
            "signing-key": self.certs / "jwt.pem",
            "tenants": self.directory / "tenants.yaml",
            "credentials-dir": self.directory / "tokens",
            "drain-delay": "0s",
            "log-format": "text",
            "disk-reserve": "16Mi",
        }
        settings = {name: value for name, value in settings.items() if not any(flag.startswith(f"--{name}=") for flag in self.flags)}
        command = [built("kvnode"), *(f"--{name}={value}" for name, value in settings.items()), *self.flags]
        with (self.directory / f"{member.name}.log").open("a") as log:
            member.process = subprocess.Popen(command, stdout=log, stderr=subprocess.STDOUT)

    def serves(self, member):
        try:
            return self.request("GET", "tokens", member=member).status_code == 200
        except httpx.TransportError:
            return False

    def leader(self):
        def is_leader(member):
            return member.process and "\nkvfleet_raft_is_leader 1" in self.http.get(f"http://127.0.0.1:{member.metrics}/metrics").text

        return wait_for("a leader", lambda: next(filter(is_leader, self.members), None))

    def endpoint(self, tenant=None, member=None):
        member = member or next(one for one in self.members if one.process)
        return f"{member.url}/api/v1/tenants/{tenant or self.tenants[0]['name']}"

    def token_file(self, tenant=None, grant=None):
        return self.directory / "tokens" / ".".join(filter(None, [tenant or self.tenants[0]["name"], grant, "token"]))

    def token(self, tenant=None, grant=None):
        return self.token_file(tenant, grant).read_text().strip()

    def env(self, tenant=None, grant="admin", member=None):
        """Returns the variables with which kubectl-kv reaches a tenant."""
        return {"KVFLEET_ENDPOINT": self.endpoint(tenant, member), "KVFLEET_TOKEN": self.token(tenant, grant)}

    def request(self, method, resource, tenant=None, member=None, headers=None, **options):
        """Calls the REST API as the tenant's admin, independently of kubectl-kv."""
        headers = {"Authorization": f"Bearer {self.token(tenant, 'admin')}", **(headers or {})}
        return self.http.request(method, f"{self.endpoint(tenant, member)}/{resource}", headers=headers, **options)
