"""Changes of grants, token keys and certificates, through the operator. The tests share one cluster."""

import concurrent.futures
import itertools
import json
import re
import secrets
import subprocess
import time

import httpx
import pytest
from access.cluster import Cluster
from access.issuers import Certificate, Provider
from access.load import both_clients
from harness.cli.kubelet import PortForwards
from harness.cli.statuses import loopback_node
from harness.kubernetes import resource
from harness.programs import ROOT, TIMEOUT, built, wait_for
from harness.servers import Proxy, Server
from kvfleet import Client, Refused


@pytest.fixture(scope="module")
def provider(tmp_path_factory):
    with Provider(tmp_path_factory.mktemp("provider"), "id.localhost") as started:
        yield started


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, provider):
    with Server(Proxy) as server, Cluster() as cluster:
        proxy, cluster.proxied = f"http://user:secret@127.0.0.1:{server.port}", server.seen
        environment = {"HTTPS_PROXY": proxy, "NO_PROXY": "127.0.0.1", "KVFLEET_OIDC_ALLOWED_HOSTS": f"id.localhost:{provider.port}"}
        cluster.start(tmp_path_factory.mktemp("cluster"), environment)
        yield cluster


def tenant(name, **grant):
    return json.dumps(resource("Tenant", name, {"clusterRef": {"name": "prod"}, "grants": [{"name": "web", **grant}]}))


READ = {"scopes": ["read"]}


@pytest.mark.parametrize(
    "grant",
    [
        {"serviceAccount": "web", "rules": [{**READ, "prefix": None}]},
        {"serviceAccount": "web", "rules": [{**READ, "prefixes": ["carts/"]}]},
        {"serviceAccount": "web", "rules": [READ], "prefix": "carts/"},
        {"serviceAccount": "web", "rules": [READ], "expires": "2027-01-01T00:00:00Z"},
        {"oidc": {"issuer": "corp", "claim": "a", "value": "b", "claims": [{"claim": "c", "value": "d"}]}, "rules": [READ]},
    ],
)
def test_mistake_that_would_widen_a_grant_is_refused_without_strict_validation(cluster, grant):
    response = cluster.http.post(cluster.url("tenants?dryRun=All"), json=json.loads(tenant("slip", **grant)))
    assert (response.status_code, "has an unknown field" in response.text) == (422, True), response.text


def test_prefix_that_kubectl_drops_does_not_open_all_keys(cluster):
    carts = 'read keys that start with "carts/"'
    for rule, state, allows in [
        ({"prefix": None}, "Invalid", None),
        ({"prefix": "carts/"}, "Active", carts),
        ({"prefix": None}, "Invalid", None),
        ({}, "Active", "read all keys"),
    ]:
        cluster.api.kubectl("apply", "--validate=false", "-f", "-", stdin=tenant("shop", serviceAccount="web", rules=[{**READ, **rule}]))

        def is_reported(expected=(state, allows)):
            grants = [(one["state"], one.get("allows")) for one in cluster.get("tenants/shop")["status"].get("grants", [])]
            assert grants == [expected] or ("Active", "read all keys") not in grants
            return grants == [expected]

        wait_for(f"{state} for {rule}", is_reported)
        cluster.wait_for_condition("tenants/shop", "Ready", str(state == "Active"))


def test_invalid_edit_keeps_a_grant_only_if_it_removes_no_access(cluster):
    carts, orders = ({**READ, "prefix": prefix} for prefix in ("carts/", "orders/"))
    # JSON needs six bytes for this character, so two grants with these rules exceed the limit of 32 KiB.
    large = [{**READ, "prefix": "\x01" * 250 + str(number)} for number in range(12)]

    def edit(ready, *rules):
        grants = [{"name": "bulk", "serviceAccount": "bulk", "rules": large}, {"name": "web", "secretName": "edited-web", "rules": rules}]
        cluster.api.apply("default", resource("Tenant", "edited", {"clusterRef": {"name": "prod"}, "grants": grants}))
        cluster.wait_for_condition("tenants/edited", "Ready", ready)

    edit("True", carts, orders)
    headers = {"authorization": f"Bearer {cluster.secret('edited-web')['token']}"}

    def read():
        return httpx.get(f"{cluster.members[0].url}/api/v1/tenants/edited/keys/orders/1", headers=headers, trust_env=False).status_code

    edit("False", carts, orders, *large)
    assert read() == 404
    edit("False", carts, *large)
    assert read() == 401


def test_status_says_that_records_may_outlive_the_maximum_ttl(cluster):
    for spec in ({}, {"ttl": {"max": "1h"}}):
        cluster.api.apply("default", resource("Tenant", "limited", {"clusterRef": {"name": "prod"}, **spec}))
        assert ("apply-max-ttl" in cluster.wait_for_condition("tenants/limited", "Ready")["message"]) == bool(spec)


def test_login_works_across_key_rotations_and_bad_tokens_cause_few_fetches(cluster, provider):
    def accepts(token):
        with Client(f"http://{cluster.address}:8080/api/v1/tenants/acme", token) as client:
            try:
                return client.caller().subject == "grant:ada"
            except Refused as error:
                assert error.code == "token-invalid"
                return False

    issuer = {"name": "corp", "url": provider.url, "audience": "kvfleet", "caBundle": provider.ca.pem}
    holder = {"issuer": "corp", "claim": "sub", "value": "ada", "requiredClaims": [{"claim": "aud", "value": "kvfleet"}]}
    cluster.patch("kvclusters/prod", spec={"auth": {"issuers": [issuer]}})
    cluster.patch("tenants/acme", spec={"grants": [{"name": "ada", "oidc": holder, "admin": True}]})
    cluster.wait_until_ready()
    tokens = [provider.login("ada")]
    assert accepts(tokens[0])
    assert set(cluster.proxied) == {(b"user:secret", b"id.localhost", provider.port)}

    def rotate(algorithm):
        provider.call("rotate", algorithm)
        tokens.append(provider.login("ada"))
        start, attempts = time.monotonic(), itertools.count(1)
        wait_for("the new key", lambda: next(attempts) and accepts(tokens[-1]))
        print(f"{algorithm}: accepted after {time.monotonic() - start:.2f} s, at attempt {next(attempts) - 1}")

    earlier = len(provider.call("fetches"))
    # The kubelet delivers nothing.
    with cluster.paused, concurrent.futures.ThreadPoolExecutor(40) as pool:
        rotate("RS256")
        flood = pool.map(accepts, [provider.sign({"kid": secrets.token_hex(4)}, sub="ada") for _ in range(200)])
        rotate("ES384")
        assert not any(flood)
    gaps = [later - first for first, later in itertools.pairwise(provider.call("fetches")[earlier:])]
    print(f"seconds between fetches: {gaps}")
    assert min(gaps) >= 10
    wait_for("the key in the Secret", lambda: "P-384" in (cluster.directory / "prod-peer-tls/access.json").read_text())
    assert all(map(accepts, tokens))


def read_with_the_plugin(cluster, directory, key):
    """The plugin gets only a kubeconfig, so it reads the Tenant's Secret and opens a port-forward."""
    (member,) = cluster.members
    with PortForwards(directory, {member.name: member}) as kubelet:
        cluster.api.apply("default", loopback_node("loopback", kubelet.port))
        binding = {"metadata": {"name": member.name}, "target": {"kind": "Node", "name": "loopback"}}
        cluster.http.post(cluster.url(f"pods/{member.name}/binding"), json=binding).raise_for_status()
        environment = {"HOME": directory, "KUBECONFIG": cluster.api.kubeconfig_for("default", directory)}
        return subprocess.check_output([built("kubectl-kv"), "get", key, "-t", "acme"], env=environment, text=True, timeout=TIMEOUT)


def test_clients_encrypt_with_the_secret_of_a_new_cluster_and_plain_http_works(cluster, tmp_path):
    def plain_requests():
        metrics = httpx.get(f"http://{cluster.address}:9090/metrics").text
        return float(re.search(r"^kvfleet_http_plain_requests_total (.+)", metrics, re.MULTILINE)[1])

    assert "mode" not in cluster.get("kvclusters/prod")["spec"]["tls"]
    before = plain_requests()
    with both_clients(cluster.client_secret) as exchange:
        exchange()
    # Go builds a file that is named on the command line with the module of the working directory.
    go_client = ["go", "run", ROOT / "tests/access/secret_client.go", cluster.client_secret]
    assert subprocess.check_output(go_client, cwd=ROOT / "clients/go", text=True) == "from Go"
    assert read_with_the_plugin(cluster, tmp_path, "go") == "from Go"
    assert plain_requests() == before

    endpoint, token = ((cluster.client_secret / name).read_text() for name in ("endpoint", "token"))
    assert httpx.get(f"{endpoint}/keys/python", headers={"authorization": f"Bearer {token}"}).text == "1"
    assert plain_requests() == before + 1


def test_no_request_fails_while_the_mode_and_the_issuer_change(cluster, tmp_path):
    root, other_root = Certificate(tmp_path), Certificate(tmp_path)
    first, second, third = (Certificate(tmp_path, issuer) for issuer in (other_root, other_root, root))
    client_ca, served = cluster.client_secret / "ca.crt", cluster.directory / "prod-peer-tls/data.crt"

    def set_tls(**fields):
        cluster.patch("kvclusters/prod", spec={"tls": fields})

    def status():
        return cluster.get("kvclusters/prod")["status"].get("tls", {})

    def issue(issuer, chain, ca):
        leaf, name = Certificate(tmp_path, issuer, f"IP:{cluster.address}"), f"tls-{secrets.token_hex(4)}"
        files = {"tls.crt": "".join(one.pem for one in [leaf, *chain]), "tls.key": leaf.key, **({"ca.crt": ca.pem} if ca else {})}
        secret = {"metadata": {"name": name}, "type": "kubernetes.io/tls", "stringData": files}
        cluster.http.post(cluster.url("secrets"), json=secret).raise_for_status()
        set_tls(secretName=name)
        return leaf

    with both_clients(cluster.client_secret) as exchange:

        def until(description, condition):
            wait_for(description, lambda: exchange() and condition())

        def follow(has_secret):
            """Ends the overlap once the clients have the Secret, and have had their second to read it."""
            until("the clients' Secret", has_secret)
            since = time.monotonic()
            until("the clients' poll", lambda: time.monotonic() > since + 1)
            set_tls(caOverlap="0s")
            until("the end of the change", lambda: "step" not in status())
            set_tls(caOverlap="24h")

        def change(issuer, chain, ca, published):
            leaf = issue(issuer, chain, ca)
            until("the overlap", lambda: "overlapEndsAt" in status())
            cluster.wait_until_ready()
            follow(lambda: published.pem in client_ca.read_text())
            until("the new CA alone", lambda: client_ca.read_text() == published.pem and leaf.pem in served.read_text())

        exchange()
        set_tls(mode="Off")
        follow(lambda: not client_ca.exists())
        set_tls(mode="Required")
        follow(client_ca.exists)
        change(root, [], root, published=root)
        change(first, [], first, published=first)
        # As from ACME: no ca.crt, and another intermediate at the renewal.
        change(second, [second], None, published=second)
        change(third, [third, root], None, published=root)

        before = (served.read_text(), client_ca.read_text())
        issue(other_root, [], None)
        degraded = cluster.wait_for_condition("kvclusters/prod", "Degraded")
        assert (degraded["reason"], "add ca.crt" in degraded["message"]) == ("CertificateUnusable", True)
        assert (served.read_text(), client_ca.read_text()) == before

        set_tls(mode="Off", secretName=None, dnsNames=None)
        follow(lambda: not client_ca.exists())
        print(f"{4 * exchange()} requests")
