"""Passwords and `secretTemplate`, through the operator. The tests share one cluster of three members."""

import base64
import collections
import contextlib
import hmac
import re
import secrets

import httpx
import pytest
import yaml
from access.cluster import Cluster
from harness.kubernetes import resource
from harness.programs import ROOT, TIMEOUT, repeatedly, wait_for
from harness.redis_group import Tenant
from harness.redis_wire import Wire, kinds

pytestmark = pytest.mark.slow

HTTP = httpx.Client(trust_env=False, timeout=TIMEOUT)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster() as cluster:
        cluster.start(tmp_path_factory.mktemp("cluster"), {}, replicas=3, redis={"enabled": True})
        yield cluster


def grant(name, secret, scopes=("read", "write"), key="password"):
    return {"name": name, "passwordFrom": {"name": secret, "key": key}, "rules": [{"scopes": list(scopes)}]}


def put_secret(cluster, name, text, encoding="utf-8", **fields):
    data = {"password": base64.b64encode(text.encode(encoding)).decode()}
    cluster.api.apply("default", {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": data, **fields})


def put_tenant(cluster, name, ready="True", **spec):
    cluster.api.apply("default", resource("Tenant", name, {"clusterRef": {"name": "prod"}, **spec}))
    return cluster.wait_for_condition(f"tenants/{name}", "Ready", ready)


def wait_for_grant(cluster, tenant, state, fragment=""):
    def find():
        found = cluster.get(f"tenants/{tenant}")["status"].get("grants", [])
        return found and all(one["state"] == state and fragment in one.get("message", "") for one in found) and found[0]

    return wait_for(f"{state} with {fragment!r}", find)


def request(member, tenant, password, method="PUT", key="k", **options):
    return HTTP.request(
        method, f"{member.url}/api/v1/tenants/{tenant}/keys/{key}", headers={"authorization": f"Bearer {password}"}, **options
    )


def wait_for_status(cluster, tenant, password, status):
    wait_for(f"{status} on every member", lambda: all(request(one, tenant, password).status_code == status for one in cluster.members))


def connect(member, password):
    return Wire(Tenant("", password, ()).through(member))


def test_no_request_fails_while_a_password_rotates_through_two_grants(cluster):
    old, new = (f"rotating_{secrets.token_hex(16)}" for _ in range(2))
    put_secret(cluster, "old", old)
    put_secret(cluster, "new", new)
    put_tenant(cluster, "rotating", grants=[grant("old", "old")])
    current, rounds, open_connections = old, collections.Counter(), {}

    def over_rest(member, password, value):
        request(member, "@me", password, key=member.name, content=value).raise_for_status()
        assert request(member, "rotating", password, "GET", member.name).content == value

    def over_redis(member, password, value):
        fresh = connect(member, password)
        assert open_connections.setdefault((member, password), fresh)("SET", member.host, value) == "+OK"
        assert fresh("GET", member.host) == value

    clients = [(exchange, member) for exchange in (over_rest, over_redis) for member in cluster.members]

    def run(exchange, member):
        exchange(member, current, secrets.token_hex(4).encode())
        rounds[exchange, member] += 1

    def wait_for_progress():
        before = {client: rounds[client] for client in clients}
        wait_for("requests of every client", lambda: all(rounds[client] >= before[client] + 5 for client in clients))

    with contextlib.ExitStack() as load:
        for client in clients:
            load.enter_context(repeatedly(lambda client=client: run(*client)))
        wait_for_progress()
        put_tenant(cluster, "rotating", grants=[grant("old", "old"), grant("new", "new")])
        current = new
        wait_for_progress()
        put_tenant(cluster, "rotating", grants=[grant("new", "new")])
        for member in cluster.members:
            assert request(member, "rotating", old).status_code == 401
            # A connection without a credential is closed after a while.
            assert kinds([open_connections[member, old]("GET k")])[0] in ("-WRONGPASS", "")
        wait_for_progress()
    print(f"{2 * rounds.total()} requests")


def test_weak_or_missing_secret_revokes_the_previous_password(cluster):
    first, second, weak = f"edited_{secrets.token_hex(16)}", secrets.token_hex(16), f"edited_{secrets.token_hex(11)}"
    put_tenant(cluster, "edited", "False", grants=[grant("app", "edited")])
    assert "previous" not in wait_for_grant(cluster, "edited", "Invalid", "the Secret edited does not exist")["message"]
    cluster.wait_for_condition("tenants/edited", "Reconciling")
    put_secret(cluster, "edited", f"\ufeff{first}\r\n")
    assert "message" not in wait_for_grant(cluster, "edited", "Active")
    wait_for_status(cluster, "@me", first, 204)

    put_secret(cluster, "edited", f"{second}\r\n", "utf-16")
    wait_for_grant(cluster, "edited", "Active", "must send the user name edited")
    wait_for_status(cluster, "edited", first, 401)
    put_secret(cluster, "edited", weak)
    seen = [str(wait_for_grant(cluster, "edited", "Invalid", "basic-auth"))]
    wait_for_status(cluster, "edited", weak, 401)
    wait_for_status(cluster, "edited", second, 401)

    put_secret(cluster, "edited", second)
    wait_for_status(cluster, "edited", second, 204)
    cluster.restart_operator()
    put_tenant(cluster, "edited", grants=[grant("app", "edited", ["read"])])
    wait_for_status(cluster, "edited", second, 403)
    assert connect_as(cluster, "edited", second) == "+OK"

    cluster.api.kubectl("delete", "secret", "edited")
    assert "previous" not in wait_for_grant(cluster, "edited", "Invalid", "does not exist")["message"]
    wait_for_status(cluster, "edited", second, 401)

    seen += [str(cluster.get("tenants")), str(cluster.get("events")), str(cluster.secret("edited-kv-credentials"))]
    seen += [log.read_text() for log in cluster.directory.glob("*.log")]
    for password in (first, second, weak):
        for text in (password, hmac.digest(b"edited", password.encode(), "sha256").hex()):
            assert not any(text in one for one in seen)


def connect_as(cluster, user, password):
    return Wire(Tenant(user, password, ()).through(cluster.members[0]), login=False)("AUTH", user, password)


def test_unusable_secrets_get_the_same_message(cluster):
    put_secret(cluster, "typed", secrets.token_hex(16), type="example.org/other")
    put_secret(cluster, "short", "hunter2")
    grants = [
        grant("a", "typed"),
        grant("b", "short"),
        grant("c", "short", key="absent"),
        grant("d", "acme-kv-credentials", key="endpoint"),
    ]
    put_tenant(cluster, "unusable", "False", grants=grants)
    found = wait_for("the grants", lambda: cluster.get("tenants/unusable")["status"].get("grants"))
    assert [one["state"] for one in found] == ["Invalid"] * 4
    assert len({re.sub(r"(Secret|key) \S+", "", one["message"]) for one in found}) == 1


def test_recreated_tenant_gets_its_password_back(cluster):
    password = f"again_{secrets.token_hex(16)}"
    put_secret(cluster, "again", password)
    grants = [grant("app", "again"), {"name": "ops", "secretName": "again-ops", "admin": True}]
    put_tenant(cluster, "again", grants=grants)
    assert connect(cluster.members[0], password)("SET kept 1") == "+OK"
    cluster.api.kubectl("delete", "tenant", "again")
    wait_for_status(cluster, "again", password, 401)
    put_tenant(cluster, "again", grants=grants)
    assert connect(cluster.members[0], password)("GET kept") == b"1"


def test_template_applies_to_every_secret_until_it_is_removed(cluster):
    def owned():
        found = [cluster.get(f"secrets/{name}") for name in ("plain-kv-credentials", "plain-ops")]
        return [(one["metadata"]["labels"], one["metadata"]["annotations"], one["data"]) for one in found]

    grants = [{"name": "ops", "secretName": "plain-ops", "admin": True}]
    put_tenant(cluster, "plain", grants=grants)
    before, template = owned(), {"redisKeys": True, "labels": {"team": "shop"}, "annotations": {"owner": "ops"}}
    put_tenant(cluster, "plain", grants=grants, credentials={"secretTemplate": template})
    for labels, annotations, data in owned():
        assert (labels["team"], annotations["owner"], data["password"]) == ("shop", "ops", data["token"])
    put_tenant(cluster, "plain", grants=grants)
    assert owned() == before


def test_manifests_of_the_guide_connect_an_application(cluster):
    blocks = re.findall(r"```yaml\n(.*?)```", (ROOT / "docs/guides/application-charts.md").read_text(), re.DOTALL)
    with_token, values, with_password = map(yaml.safe_load, blocks)
    put_tenant(cluster, "shop", **with_token["spec"])
    values = values["externalRedis"]
    keys = cluster.secret(values["existingSecret"])
    assert (keys["host"], int(keys["port"])) == (values["host"], values["port"])
    assert connect_as(cluster, keys["username"], keys[values["existingSecretPasswordKey"]]) == "+OK"

    password = f"shop_{secrets.token_hex(16)}"
    put_secret(cluster, "shop-redis", password)
    put_tenant(cluster, "shop", **with_password["spec"])
    assert connect_as(cluster, "default", password) == "+OK"
    assert cluster.secret("shop-kv-credentials").keys() == {"tenant", "endpoint", "tlsEndpoint", "ca.crt", "host", "port"}
