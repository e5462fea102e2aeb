"""Starts kvnode processes on loopback, alone or as a group."""

import contextlib
import functools
import signal
import ssl
import subprocess

import httpx
import yaml

from harness.ports import free_ports
from harness.programs import TIMEOUT, built, output, wait_for

#: The flag for a group whose leader is never killed, so that an overloaded machine causes no election.
STABLE_LEADER = "--election-timeout=5s"
#: With `STABLE_LEADER`, this halves the CPU time of an idle group.
RARE_HEARTBEATS = "--heartbeat-interval=500ms"
#: A test with a shifted clock issues its certificates at that time.
X509_V_FLAG_NO_CHECK_TIME = 0x200000


def as_flags(settings, overrides=()):
    """Returns the flags in `overrides`, and one for each other setting."""
    given = {flag.partition("=")[0] for flag in overrides}
    return [*overrides, *(f"--{name}={value}" for name, value in settings.items() if f"--{name}" not in given)]


class Kvnode:
    """The ports and the log of a member, and its process while it runs."""

    def __init__(self, name, log, host="127.0.0.1", ports=None):
        self.name, self.log, self.host, self.process = name, log, host, None
        self.data, self.health, self.metrics, self.admin, self.peer = ports or free_ports(5)
        self.url = f"http://{host}:{self.data}"
        #: The Redis port, if the member has one.
        self.redis = None

    def listen_settings(self):
        """Omits the peer port, which only the member of a cluster has."""
        ports = {"listen": self.data, "health-listen": self.health, "metrics-listen": self.metrics, "admin-listen": self.admin}
        if self.redis is not None:
            ports["redis-listen"] = self.redis
        return {name: f"{self.host}:{port}" for name, port in ports.items()}

    def start(self, command, **options):
        with self.log.open("a") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=subprocess.STDOUT, **options)

    def kill(self, number=signal.SIGKILL):
        if self.process:
            self.process.send_signal(number)
            self.process.wait(TIMEOUT)
        self.process = None

    @contextlib.contextmanager
    def running(self, command):
        """Fails if the member exits within the block. Ends it with SIGTERM, which make and container engines pass on."""
        self.start(command)
        try:
            yield self
            assert self.process.poll() is None, f"member {self.name} has exited with {self.process.returncode}"
        except BaseException:
            print(self.log_tail())
            raise
        finally:
            self.kill(signal.SIGTERM)

    def wait_for(self, description, condition):
        """Retries after a failed connection, and fails as soon as the member has exited."""

        def attempt():
            assert self.process.poll() is None, f"member {self.name} has exited with {self.process.returncode}\n{self.log_tail()}"
            return condition()

        return wait_for(f"{description}; see {self.log}", attempt, retry_on=httpx.TransportError)

    def log_tail(self):
        return f"--- the end of {self.log}\n{self.log.read_text()[-4000:]}"


class Group:
    """A context manager. `tenants` has the entries of `kvnode --tenants`, and `program` is the command that starts kvnode.

    Each tenant also gets an admin grant named `grant`, unless that is None. The group then works with the kvnode of every release.
    With `redis`, each member has a Redis port.
    """

    def __init__(self, directory, tenants=({"name": "acme"},), size=1, flags=(), grant="admin", program=None, redis=False):
        self.directory, self.flags, self.certs = directory, flags, directory / "certs"
        self.grant, self.program = grant, program or [built("kvnode")]
        self.tenants = [{**one, "grants": [{"name": grant, "admin": True}, *one.get("grants", [])]} if grant else one for one in tenants]
        self.members = [Kvnode(name, directory / f"{name}.log") for name in "abcde"[:size]]
        for member in self.members if redis else ():
            (member.redis,) = free_ports(1)
        self.clients = contextlib.ExitStack()
        self.http = httpx.Client(trust_env=False, timeout=TIMEOUT)
        self.clients.callback(self.http.close)

    def __enter__(self):
        self.write_files()
        try:
            self.resume(*self.members)
        except BaseException as failure:
            self.__exit__(type(failure))
            raise
        return self

    def __exit__(self, *_):
        for member in self.members:
            member.kill()
        self.clients.close()

    @contextlib.contextmanager
    def running(self):
        """Like `with group`, but runs each member with `Kvnode.running`."""
        self.write_files()
        with self.clients, contextlib.ExitStack() as stack:
            for member in self.members:
                stack.enter_context(member.running(self.command(member)))
            self.wait_until_serving()
            yield self

    def write_files(self, *certs_flags):
        self.directory.mkdir(parents=True, exist_ok=True)
        self.write_tenants()
        self.cluster_id = output(*self.program, "certs", "--out", self.certs, *certs_flags)

    def write_tenants(self):
        (self.directory / "tenants.yaml").write_text(yaml.safe_dump({"tenants": self.tenants}))

    def settings(self, member):
        return {
            "cluster-id": self.cluster_id,
            "name": member.name,
            "data-dir": self.directory / member.name,
            **member.listen_settings(),
            "peer-listen": f"127.0.0.1:{member.peer}",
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

    def command(self, member, without=()):
        settings = {name: value for name, value in self.settings(member).items() if name not in without}
        return [*self.program, *as_flags(settings, self.flags)]

    def start(self, member):
        member.start(self.command(member))

    def resume(self, *members):
        """Starts these members, and waits until the whole group serves."""
        for member in members:
            self.start(member)
        self.wait_until_serving()

    def wait_until_serving(self):
        for tenant in self.tenants:
            # A grant for an external identity has no token.
            grants = [grant["name"] for grant in tenant.get("grants", []) if not grant.keys() & {"oidc", "serviceAccount", "passwordFrom"}]
            for grant in [None, *grants]:
                self.members[0].wait_for(f"the tokens of {tenant['name']}", self.token_file(tenant["name"], grant).exists)
        for member in self.members:
            member.wait_for(f"member {member.name}", lambda member=member: self.serves(member))

    def serves(self, member):
        # A linearizable read can succeed earlier. Readiness also covers local reads, and the feature level.
        if not self.readiness(member).is_success:
            return False
        return not self.grant or self.request("GET", "tokens", member=member).is_success

    def readiness(self, member):
        return self.http.get(f"http://{member.host}:{member.health}/readyz")

    def is_leader(self, member):
        return member.process and "\nkvfleet_raft_is_leader 1" in self.http.get(f"http://127.0.0.1:{member.metrics}/metrics").text

    def leader(self):
        return wait_for("a leader", lambda: next(filter(self.is_leader, self.members), None))

    def followers(self):
        leader = self.leader()
        return [member for member in self.members if member is not leader]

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

    def admin_flags(self, members=None):
        """Returns the flags with which kubectl-kv reaches the admin ports."""
        return [*(f"--admin=127.0.0.1:{member.admin}" for member in members or self.members), "--tls-dir", self.certs]

    def backup_flags(self, command):
        """Returns the flags with which a command of kvbackup reaches the admin ports, if it needs them."""
        role = {"run": "backup", "restore": "transfer"}.get(command)
        return [*(f"--member=127.0.0.1:{member.admin}" for member in self.members), f"--certs={self.certs / role}"] if role else []

    def request(self, method, resource, tenant=None, member=None, headers=None, **options):
        """Calls the REST API with the token of `grant`, independently of the clients under test."""
        headers = {"Authorization": f"Bearer {self.token(tenant, self.grant)}", **(headers or {})}
        return self.http.request(method, f"{self.endpoint(tenant, member)}/{resource}", headers=headers, **options)

    def item(self, key, tenant=None):
        return self.request("GET", "keys", tenant, params={"key": key, "view": "item"}).json()

    def operator_tls(self):
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.verify_flags |= X509_V_FLAG_NO_CHECK_TIME
        tls.load_verify_locations(self.certs / "ca.crt")
        tls.load_cert_chain(self.certs / "operator.crt", self.certs / "operator.key")
        return tls

    @functools.cached_property
    def admin_http(self) -> httpx.Client:
        """Keeps its connections, because a TLS handshake costs more than most calls."""
        return self.clients.enter_context(httpx.Client(verify=self.operator_tls(), trust_env=False, timeout=TIMEOUT))

    def admin(self, method, path, member=None, **options):
        """Calls the admin API as the operator, by default on the first member."""
        url = f"https://127.0.0.1:{(member or self.members[0]).admin}/admin/{path}"
        return self.admin_http.request(method, url, **options)

    def use_longest_timeout(self) -> None:
        """Lets a large command finish on an overloaded machine."""
        settings = wait_for("the settings", lambda: self.admin("GET", "settings").json().get("settings"))
        settings |= {"requestTimeoutMs": 60000, "maxRequestTimeoutMs": 60000}
        wait_for("the settings", lambda: self.admin("PUT", "settings", json=settings).is_success)
