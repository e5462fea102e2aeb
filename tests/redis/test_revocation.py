"""Once the end of a credential is acknowledged, no request with it succeeds and no data reaches it, on either port.

Each way to end a credential meets every use of it. One follower is paused meanwhile, and gets its requests before it resumes.
"""

import contextlib
import hmac
import http.client
import json
import signal
from dataclasses import dataclass

import pytest
from harness.group import RARE_HEARTBEATS, STABLE_LEADER
from harness.leader_faults import FaultyGroup
from harness.programs import TIMEOUT, wait_for
from harness.redis_group import RedisGroup, Tenant
from harness.redis_wire import Wire

PASSWORD = "a-password-with-enough-characters"
RULES = [{"scopes": ["read", "write"]}]
NDJSON = "application/x-ndjson"


@dataclass
class Account:
    """A tenant, and the requests that issue and end its credentials."""

    group: RedisGroup
    name: str

    def call(self, method, resource, **options):
        response = self.group.request(method, resource, self.name, self.group.leader(), **options)
        assert response.is_success, response.text
        return response

    def auth(self, action, token=None, **options):
        url = f"{self.group.leader().url}/api/v1/auth/{action}"
        headers = {"Authorization": f"Bearer {token}"} if token else {}
        return self.group.http.post(url, headers=headers, **options).raise_for_status()

    def own_token(self):
        return self.group.token(self.name)

    def grant_token(self):
        return self.group.token(self.name, "app")

    def password(self):
        return f"{self.name}_{PASSWORD}"

    def issued_token(self):
        created = self.call("POST", "tokens", json={"name": "app", "admin": True}).json()
        self.token_id = created["id"]
        return created["token"]

    def session(self):
        user = {"username": "ada", "password": PASSWORD}
        self.auth("register", self.group.token(self.name, "admin"), json=user | {"rules": RULES})
        self.access_token = self.auth("login", json=user | {"tenant": self.name}).json()["access_token"]
        return self.access_token

    def admin(self, method, query="", **options):
        return self.group.admin(method, f"tenants/{self.name}{query}", self.group.leader(), **options).raise_for_status()

    def configure(self, edit):
        report = self.admin("GET").json()
        body = report["config"] | {"access": report["access"]}
        edit(body)
        self.admin("PUT", json=body)

    def replace_password(self):
        old, new = (hmac.digest(self.name.encode(), text.encode(), "sha256").hex() for text in (self.password(), "another"))
        self.configure(lambda body: body.update(access=json.loads(json.dumps(body["access"]).replace(old, new))))


def configured(edit):
    return lambda account: account.configure(edit)


def narrow_grant(body):
    body["access"]["grants"][-1]["rules"] = [{"scopes": ["read", "write"], "prefix": "elsewhere/"}]


#: The credential, and the request that ends it. The first row shows that every use works with a valid credential.
ENDINGS = {
    "nothing": (Account.issued_token, configured(lambda body: body["limits"].update(quotaKeys=5000))),
    "revoked-token": (Account.issued_token, lambda account: account.call("DELETE", f"tokens/{account.token_id}")),
    "all-tokens": (Account.issued_token, lambda account: account.call("DELETE", "tokens?all=true")),
    "logout": (Account.session, lambda account: account.auth("logout", account.access_token)),
    "deleted-user": (Account.session, lambda account: account.call("DELETE", "users/ada")),
    "user-password": (Account.session, lambda account: account.call("PATCH", "users/ada", json={"password": PASSWORD[1:]})),
    "rotated-token": (Account.own_token, configured(lambda body: body.update(credentialGeneration=3))),
    "disabled-token": (Account.own_token, configured(lambda body: body["access"].update(ownToken=False))),
    "removed-grant": (Account.grant_token, configured(lambda body: body["access"]["grants"].pop())),
    "narrowed-grant": (Account.grant_token, configured(narrow_grant)),
    "grant-password": (Account.password, Account.replace_password),
    "suspended": (Account.issued_token, configured(lambda body: body["limits"].update(access="Suspended"))),
    "released": (Account.own_token, lambda account: account.admin("DELETE", "?mode=release&uid=standalone")),
    "deleted": (Account.own_token, lambda account: account.admin("DELETE", "?mode=delete&uid=standalone")),
}
#: After these, the test has no credential with which it could write.
CLOSED = {"rotated-token", "suspended", "released", "deleted"}
#: The other rows reach the same checks as these.
QUICK = {"nothing", "revoked-token", "narrowed-grant", "suspended"}

#: Any credential of the tenant may send these.
UNSCOPED = ["GET /api/v1/whoami", "GET activity", "GET usage?consistency=any"]
REQUESTS = [
    'PUT keys/put "changed"',
    "DELETE keys/deleted",
    'POST keys {"key":"created-NUMBER","value":1}',
    'POST counters/counter {"add":1}',
    'POST lists/jobs {"op":"pop"}',
    'POST lists/pushed {"op":"push","values":["a"]}',
    "PATCH keys/kept?ttl=1h",
    'POST batch {"ops":[{"op":"put","key":"batch","value":1}]}',
    'POST txn {"then":[{"op":"put","key":"txn","value":1}]}',
    'POST import {"key":"imported-NUMBER","value":1}',
    "DELETE keys?prefix=range/",
    "DELETE keys?prefix=absent/",
    "DELETE keys?prefix=range/&dry_run=true",
    *(f"GET keys/kept?consistency={level}" for level in ("linearizable", "leader", "bounded&max_staleness=1h", "any")),
    "GET keys?consistency=any",
    'POST batch/get?consistency=any {"keys":["kept"]}',
    "GET export?consistency=any",
    "GET changes?since=0&key=kept",
    *UNSCOPED,
]
COMMANDS = [
    "SET set 1",
    "GET kept",
    "INCR incr",
    "LPOP queue",
    ["EVAL", "return redis.call('incr', 'script')", 0],
    "PUBLISH unheard message",
    "KEYS *",
]
#: Commands after which a connection gets data without asking again.
LISTENERS = [
    ["SUBSCRIBE news"],
    ["PSUBSCRIBE new*"],
    ["SSUBSCRIBE news"],
    ["SUBSCRIBE __keyevent@0__:set"],
    ["HELLO 3", "CLIENT TRACKING ON BCAST"],
    ["BLPOP blocked 0"],
    ["XREAD BLOCK 0 STREAMS stream 0"],
]


@pytest.fixture(scope="module")
def group(tmp_path_factory):
    directory = tmp_path_factory.mktemp("revocation")
    tenants = [{"name": name, "grants": [{"name": "app", "rules": RULES}]} for name in ["bystander", *ENDINGS]]
    (directory / "password").write_text(f"grant-password_{PASSWORD}")
    for tenant in tenants:
        tenant["grants"].append({"name": "web", "passwordFrom": {"file": "password"}, "rules": RULES})
    with RedisGroup(directory, tenants=tenants, flags=[STABLE_LEADER, RARE_HEARTBEATS]) as started:
        yield started


@pytest.fixture(scope="module")
def other_shard(group):
    with group.other_shard() as member:
        yield member


class Request:
    """A request whose response is read later. Without `whole`, the last byte of its body is held back."""

    def __init__(self, member, tenant, text, whole=True, accept="*/*"):
        self.label = f"{text} through {member.name}"
        method, path, *body = text.replace("NUMBER", member.name).split(" ", 2)
        body = "".join(body).encode()
        headers = {"Authorization": f"Bearer {tenant.token}", "Accept": accept}
        if body:
            headers |= {"Content-Type": NDJSON if path == "import" else "application/json", "Content-Length": str(len(body))}
        self.rest = b"" if whole else body[-1:]
        self.connection = http.client.HTTPConnection(member.host, member.data, timeout=TIMEOUT)
        url = path if path.startswith("/") else f"/api/v1/tenants/{tenant.name}/{path}"
        self.connection.request(method, url, body.removesuffix(self.rest), headers)

    def finish(self):
        self.connection.send(self.rest)
        return self

    def status(self):
        with contextlib.closing(self.connection):
            return self.connection.getresponse().status


@contextlib.contextmanager
def paused(member):
    member.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        member.process.send_signal(signal.SIGCONT)


def has_secret(lines):
    """Reads until the secret arrives or the connection ends."""
    with contextlib.suppress(ConnectionError):
        return any(b"secret" in line for line in lines)
    return False


def write_secrets(account, readers):
    account.call("POST", "lists/jobs", json={"op": "push", "values": ["secret"] * readers})
    owner = Wire(Tenant(account.name, account.group.token(account.name, "admin"), ()).through(account.group.leader()))
    writes = ["SET secret 1", "PUBLISH news secret", "SPUBLISH news secret", "XADD stream * field secret"]
    replies = owner.pipeline(*writes, *(f"RPUSH {key}" + " secret" * readers for key in ("queue", "blocked")))
    assert not any(str(reply).startswith("-") for reply in replies), replies


def listen(account, tenant, members):
    """Returns the connections of `LISTENERS` by their label, once the leader has run their commands."""
    listeners = {}
    for member in members:
        for commands in LISTENERS:
            wire = listeners[f"{commands[-1]} through {member.name}"] = Wire(tenant.through(member))
            wire.send(*commands)
    owner = Wire(tenant.through(account.group.leader()))
    assert owner("CONFIG SET notify-keyspace-events E$") == "+OK"

    def have_run():
        clients = owner("CLIENT LIST").decode()
        names = ("subscribe", "psubscribe", "ssubscribe", "client|tracking", "blpop", "xread")
        return sum(clients.count(f"cmd={name} ") for name in names) == len(listeners)

    wait_for("the listeners", have_run)
    return listeners


@pytest.mark.parametrize("ending", [pytest.param(name, marks=() if name in QUICK else pytest.mark.slow) for name in ENDINGS])
def test_ended_credential_gets_and_changes_nothing(group, other_shard, ending):
    issue, end = ENDINGS[ending]
    account = Account(group, ending)
    follower = group.entry()
    members = [follower, other_shard, group.leader()]
    tenant = Tenant(ending, issue(account), ())
    listeners = listen(account, tenant, members)
    idle = {member.name: Wire(tenant.through(member)) for member in members}
    for key in ("kept", "deleted", "range/1"):
        account.call("PUT", f"keys/{key}?ack=all", content="old")

    # Long polls, streams and uploads that have begun.
    polls = [Request(member, tenant, "GET changes?since=0&key=secret") for member in members]
    streams = [Request(member, tenant, "GET changes?key=secret", accept=NDJSON) for member in members]
    streams = {stream.label: stream.connection.getresponse() for stream in streams}
    assert {stream.status for stream in streams.values()} == {200}
    slow = ('PUT keys/upload "slow"', 'POST import {"key":"upload-NUMBER","value":1}')
    uploads = [Request(member, tenant, text, whole=False) for member in members for text in slow]

    with paused(follower):
        end(account)
        if ending not in CLOSED:
            write_secrets(account, len(members))
        texts = [*REQUESTS, 'POST tokens {"name":"successor","admin":true}'] if issue is Account.issued_token else REQUESTS
        if ending == "narrowed-grant":
            texts = [text for text in texts if text not in UNSCOPED]
        requests = [*(Request(member, tenant, text) for member in members for text in texts), *map(Request.finish, uploads), *polls]
        for wire in idle.values():
            wire.send(*COMMANDS)

    statuses = {request.label: request.status() for request in requests}
    succeeded = {label: status < 300 for label, status in statuses.items()}
    for name, wire in idle.items():
        succeeded |= {f"{command} through {name}": not str(wire.read() or "-").startswith("-") for command in COMMANDS}
    succeeded |= {label: has_secret(stream) for label, stream in streams.items()}
    for label, wire in listeners.items():
        if ending != "nothing":
            with contextlib.suppress(ConnectionError):
                wire.send("QUIT")
        succeeded[label] = has_secret(wire.file)

    assert [label for label, success in succeeded.items() if success != (ending == "nothing")] == [], statuses
    # The other shard's only route is the paused follower, so it may report that it got no response.
    unreached = {label for label, status in statuses.items() if status == 503 and label.endswith(f"through {other_shard.name}")}
    refused = {label for label, status in statuses.items() if status in (401, 403)}
    assert {label: status for label, status in statuses.items() if status >= 300 and label not in refused | unreached} == {}
    if ending != "nothing" and ending not in CLOSED:
        keys = {item["key"] for item in account.call("GET", "keys").json()["items"]}
        assert keys == {"kept", "deleted", "range/1", "jobs", "secret", "stream", "queue", "blocked"}
    assert group.request("PUT", "keys/a", "bystander", follower, content="a").is_success


def test_deposed_leader_does_not_act_on_a_revoked_token(tmp_path):
    with FaultyGroup(tmp_path) as group:
        account, old = Account(group, "acme"), group.leader()
        tenant = Tenant("acme", account.issued_token(), ())
        wire = Wire(tenant.through(old))
        assert wire("SET kept old") == "+OK"

        with group.paused(old) as successor:
            wait_for("the revocation", lambda: group.request("DELETE", "tokens?all=true", member=successor).is_success)
            requests = [Request(old, tenant, text) for text in REQUESTS]
            wire.send("SET kept new")

        assert [request.label for request in requests if request.status() < 400] == []
        with contextlib.suppress(ConnectionError):
            assert wire.read() != "+OK"
        assert [item["key"] for item in group.request("GET", "keys", member=successor).json()["items"]] == ["kept"]
        assert group.request("GET", "keys/kept", member=successor).text == "old"
