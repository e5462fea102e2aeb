"""A team has only the role `edit` in its namespace. Its cluster is in another one, requires TLS, and has a second tenant."""

import json
import socket
from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml
from harness.cli.kubelet import Kubelet
from harness.group import Group
from harness.kubernetes import Kubernetes, core, resource
from harness.ports import free_ports
from harness.programs import CACHE, ROOT, background, built, output, wait_for
from harness.servers import Handler, Server, issue, server_tls

NAME = "shop--cache"
PATH = f"/api/v1/tenants/{NAME}"
PASSWORD = "correct horse battery"


@pytest.fixture(scope="module")
def group(tmp_path_factory):
    with Group(tmp_path_factory.mktemp("group"), tenants=[{"name": NAME}, {"name": "other"}]) as started:
        access = started.certs / "access.json"
        access.write_text(json.dumps({**json.loads(access.read_text()), "tls": "Required"}))
        started.members[0].wait_for("TLS", lambda: started.request("GET", "usage").status_code == 403)
        yield started


@pytest.fixture(scope="module")
def storage(api):
    with api.namespace() as name:
        yield name


@pytest.fixture(scope="module")
def chart(storage):
    relay = f"--set=relays[0].namespace={storage},relays[0].cluster=demo"
    templates = ["--show-only=templates/relays.yaml", "--show-only=templates/rbac/users.yaml"]
    rendered = output(CACHE / "helm/helm", "template", "kvfleet", ROOT / "charts/kvfleet", "--kube-version=1.34.0", relay, *templates)
    return [one for one in yaml.safe_load_all(rendered) if one]


@pytest.fixture
def team(api, kv_as, chart):
    """No controller aggregates roles here, so this collects the rules of `edit` itself."""
    built_in = [api.get("default", "clusterrole", f"system:aggregate-to-{role}") for role in ("edit", "view")]
    return kv_as([rule for role in [*built_in, *chart] if role["kind"] == "ClusterRole" for rule in role["rules"]])


@pytest.fixture
def publish(api, namespace, storage, group):
    """Writes the Tenant and its Secrets as the operator would, with further entries."""

    def write(**entries):
        endpoint = f"https://localhost:8080{PATH}"
        grants = [{"name": "admin", "state": "Active", "secretName": "admin"}]
        status = {"tenantName": NAME, "endpoint": endpoint, "credentialsSecret": "own", "grants": grants}
        common = {"tlsEndpoint": endpoint, "ca.crt": (group.certs / "data-ca.crt").read_text(), **entries}
        secrets = [core("Secret", grant or "own", stringData={**common, "token": group.token(grant=grant)}) for grant in (None, "admin")]
        api.apply(namespace, resource("Tenant", "cache", {"clusterRef": {"name": "demo", "namespace": storage}}, status), *secrets)

    return write


def use_all_commands(kv, *login_flags):
    kv("put", "a", "x")
    assert kv("get", "a").text == "x"
    kv("export", "-f", "dump.ndjson")
    kv("del", "a")
    kv("import", "dump.ndjson")
    assert kv("ls").text.split() == ["a"]
    assert kv("usage", "-o", "json").json()["keys"]["used"] == 1
    assert "this shows only member" in kv("slowlog").stderr
    kv("user", "add", "ada", "--allow", "r", "--password-stdin", "--grant", "admin", stdin=PASSWORD)
    kv("login", "ada", "--password-stdin", *login_flags, stdin=PASSWORD)
    assert kv.subject(*login_flags) == "user:ada"
    kv("logout", *login_flags)
    kv("user", "rm", "ada", "--yes", "--grant", "admin")


def test_without_an_address_or_a_relay_the_error_names_both(team, publish, storage):
    publish()
    message = team("get", "a", code=5).stderr
    assert "spec.service.externalUrl" in message and "Role demo-relay" in message
    assert "get kvclusters.kvfleet.dev" in team("purge", "other", "demo", "-n", storage, "--yes", code=5).stderr


def test_published_address_serves_all_commands(team, publish, group):
    address = f"https://127.0.0.1:{group.members[0].data}"
    publish(externalEndpoint=address + PATH)
    use_all_commands(team, "-t", "cache", "--endpoint", address)


class Ingress(Handler):
    def respond(self):
        self.server.seen.append(self.headers["Authorization"])
        return 204, b""


def test_token_goes_only_to_a_verified_address(team, publish, group, tmp_path):
    issue(tmp_path, "public")
    issue(tmp_path, "ingress", ca="public", extensions="subjectAltName=IP:127.0.0.1")
    with Server(Ingress) as plain, Server(Ingress, server_tls(tmp_path, "ingress")) as ingress:
        publish(externalEndpoint=plain.url + PATH)
        assert "not an https URL" in team("get", "a", code=1).stderr
        publish(externalEndpoint=ingress.url + PATH)
        assert "cannot verify 127.0.0.1" in team("get", "a", code=1).stderr
        assert plain.seen == ingress.seen == []

        team.with_env(SSL_CERT_FILE=tmp_path / "public.crt")("del", "a", "--request-timeout=5s", code=None)
        assert set(ingress.seen) == {f"Bearer {group.token()}"}


def test_published_address_gets_only_the_token_of_its_secret(kv, team, publish, tmp_path):
    issue(tmp_path, "ca")
    issue(tmp_path, "ingress", ca="ca", extensions="subjectAltName=IP:127.0.0.1")
    (tmp_path / "token").write_text("personal")
    with Server(Ingress, server_tls(tmp_path, "ingress")) as ingress:
        publish(**{"externalEndpoint": ingress.url + PATH, "ca.crt": (tmp_path / "ca.crt").read_text()})
        for refused in [
            team.with_env(KVFLEET_TOKEN="personal")("get", "a", code=5),
            team("get", "a", "--token-file", tmp_path / "token", code=5),
            team("login", "ada", "--password-stdin", stdin=PASSWORD, code=5),
            team("logout", "--grant", "admin", code=5),
        ]:
            assert "without --endpoint" in refused.stderr
        # This user may forward to the members, and the cluster has none.
        assert kv("get", "a", code=None).code != 0
        assert ingress.seen == []

        team("del", "a", code=None)
        assert ingress.seen


def test_relay_serves_all_commands_and_opens_no_member(api, namespace, storage, chart, team, publish, group):
    publish()
    stateful_set, role = (next(one for one in chart if one["kind"] == kind) for kind in ("StatefulSet", "Role"))
    api.apply(storage, stateful_set, role, core("ServiceAccount", "default"))
    api.kubectl("create", "rolebinding", "team", "-n", storage, "--role=demo-relay", f"--group=system:serviceaccounts:{namespace}")
    failure = wait_for("the binding", lambda: unless_denied(team("get", "a", code=None))).stderr
    assert "port-forward to pod demo-relay-0 failed" in failure
    assert "Status {" not in failure

    (port,) = free_ports(1)
    member = group.members[0]
    command, target = stateful_set["spec"]["template"]["spec"]["containers"][0]["args"]
    assert target == f"--to=demo.{storage}.svc:8080"
    pods = {"demo-relay-0": SimpleNamespace(host="127.0.0.1", data=port), "demo-s0-0": member}
    relay = [built("kvfleet-operator"), command, f"--to=127.0.0.1:{member.data}", f"--listen=127.0.0.1:{port}"]
    with background(relay), Kubelet(api, storage, group, pods=pods) as kubelet:
        wait_for("the relay", lambda: socket.create_connection(("127.0.0.1", port)), retry_on=ConnectionRefusedError).close()
        use_all_commands(team)
        with Server(Ingress) as ingress:
            publish(externalEndpoint=ingress.url + PATH)
            assert team.with_env(KVFLEET_TOKEN=group.token())("get", "a").text == "x"
        assert set(kubelet.seen) == {"demo-relay-0"}

        with Kubernetes(Path(team.environment["KUBECONFIG"])).http() as http:
            pods_path = f"/api/v1/namespaces/{storage}/pods"
            for path in ["", "/demo-relay-0", "/demo-s0-0/portforward?ports=9090", "/demo-s0-0:9090/proxy/activity"]:
                assert http.get(pods_path + path).status_code == 403, path


def unless_denied(result):
    return result.code != 5 and result
