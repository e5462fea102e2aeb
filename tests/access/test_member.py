"""Tokens of usual identity providers, passwords and certificates, on a member without Kubernetes."""

import json
import os
import re
import subprocess
import time

import pytest
from access.cluster import mount
from access.issuers import Certificate, Provider
from access.load import both_clients
from harness.group import Group
from harness.programs import ROOT, wait_for

PASSWORD = "correct horse battery"
CLAIMS = {
    "ada": ("sub", "ada"),
    "admins": ("groups", "admins"),
    "email": ("email", "ada@example.org"),
    "keycloak": ("realm_access.roles", "kv"),
    "auth0": ("https://example.org/roles", "kv"),
    "scope": ("scope", "kv.read"),
    "scopes": ("scope", "a b"),
    "entra": ("scp", "kv.read"),
}
GRANTS = [
    *({"name": name, "oidc": {"issuer": "corp", "claim": claim, "value": value}} for name, (claim, value) in CLAIMS.items()),
    {"name": "other", "oidc": {"issuer": "other", "claim": "sub", "value": "ada"}},
    {"name": "web", "serviceAccount": "shop/web"},
]


class Member(Group):
    def __init__(self, directory, grants=GRANTS, **options):
        super().__init__(directory, [{"name": "acme", "grants": [{**grant, "admin": True} for grant in grants]}], **options)

    def reload(self):
        assert self.admin("GET", "access").json()["errors"] == []

    def configure(self, **settings):
        (self.certs / "access.json").write_text(json.dumps(settings))
        self.reload()

    def grants(self, token):
        """Returns the grants that match, or the status of the rejection."""
        response = self.http.get(f"{self.members[0].url}/api/v1/whoami?tenant=acme", headers={"authorization": f"Bearer {token}"})
        return response.json()["subject"].removeprefix("grant:") if response.is_success else response.status_code

    def auth(self, route, body):
        return self.http.post(f"{self.members[0].url}/api/v1/auth/{route}", json=body, headers={"authorization": f"Bearer {self.token(grant='admin')}"})


@pytest.fixture(scope="module")
def provider(tmp_path_factory):
    with Provider(tmp_path_factory.mktemp("provider")) as started:
        yield started


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    with Member(tmp_path_factory.mktemp("member")) as started:
        yield started


def entry(provider, keys=1, **fields):
    """Returns an issuer of access.json with the newest keys."""
    with provider.browser() as http:
        return {"name": "corp", "url": provider.url, "audience": "kvfleet", "jwks": {"keys": http.get("/jwks").json()["keys"][:keys]}, **fields}


@pytest.mark.parametrize(
    ("claims", "expected"),
    [
        ({"realm_access": {"roles": ["offline_access", "kv"]}}, "keycloak"),
        ({"realm_access": {"roles": ["kv"]}, "realm_access.roles": []}, 403),
        ({"https://example.org/roles": ["kv"]}, "auth0"),
        ({"scope": "profile kv.read", "scp": "kv.read profile"}, "scope,entra"),
        ({"scope": "a b"}, "scopes"),
        ({"scope": "kv.reader", "groups": "former admins", "act": {"sub": "ada"}}, 403),
        *(({"email": "ada@example.org", "email_verified": verified}, "email") for verified in (True, "true", None)),
        *(({"email": "ada@example.org", "email_verified": verified}, 403) for verified in (False, "false", 0)),
        ({"sub": "system:serviceaccount:shop:web"}, 403),
    ],
)
def test_claims_select_grants(member, provider, claims, expected):
    member.configure(issuers=[entry(provider)])
    assert member.grants(provider.sign(**claims)) == expected


def test_grant_requires_all_of_its_claims(tmp_path, provider):
    holder = {"issuer": "corp", "claim": "repository", "value": "shop/web", "requiredClaims": [{"claim": "ref", "value": "main"}]}
    with Member(tmp_path, [{"name": "ci", "oidc": holder}]) as member:
        member.configure(issuers=[entry(provider)])
        tokens = [provider.sign(repository=name, ref=ref) for name, ref in [("shop/web", "main"), ("shop/web", "fix"), ("fork", "main")]]
        wait_for("the grant", lambda: member.grants(tokens[0]) == "ci")
        assert [member.grants(token) for token in tokens[1:]] == [403, 403]


def test_grants_of_all_matching_entries_add_up(member, provider):
    token, corp, other = provider.sign(sub="ada", aud=["kvfleet", "billing"]), entry(provider), entry(provider, name="other", audience="billing")
    for issuers, expected in [([corp], "ada"), ([other], "other"), ([corp, other], "ada,other")]:
        member.configure(issuers=issuers)
        assert member.grants(token) == expected
    assert member.grants(provider.sign(sub="ada", aud="billing")) == "other"


def test_audience_may_be_in_another_claim(member, provider):
    member.configure(issuers=[entry(provider, audienceClaim="client_id")])
    claims = [{"aud": None, "client_id": "kvfleet"}, {"client_id": "another"}, {}]
    assert [member.grants(provider.sign(sub="ada", **one)) for one in claims] == ["ada", 401, 401]


def test_google_may_omit_the_scheme(member, provider):
    member.configure(issuers=[entry(provider, url="https://accounts.google.com"), entry(provider, name="other", url="https://example.org")])
    assert [member.grants(provider.sign(sub="ada", iss=iss)) for iss in ("accounts.google.com", "example.org")] == ["ada", 401]


def test_previous_issuer_of_kubernetes_is_accepted_until_its_time(member, provider):
    token = provider.sign(sub="system:serviceaccount:shop:web")
    for seconds, expected in [(600, "web"), (0, 401)]:
        previous = {"url": provider.url, "validUntil": int(time.time()) + seconds}
        member.configure(kubernetes=entry(provider, url="https://new.example.org"), previousKubernetes=[previous])
        assert member.grants(token) == expected


def test_audit_trail_names_the_bearer(member, provider):
    member.configure(issuers=[entry(provider)])
    for subject, quoted in [("first", '"first"'), ('se"cond\n', r'"se\"cond\n"')]:
        headers = {"Authorization": f"Bearer {provider.sign(sub=subject, groups=['admins'])}"}
        created = member.request("POST", "tokens", headers=headers, json={"name": "a", "admin": True}).json()
        assert created["created_by"] == member.request("GET", "audit").json()["items"][0]["actor"] == f"grant:admins issuer=corp sub={quoted}"


@pytest.mark.parametrize("algorithm", [*(f"{family}{bits}" for family in ("RS", "PS", "ES") for bits in (256, 384, 512)), "EdDSA", "Ed25519"])
def test_each_algorithm_is_accepted_and_verified(member, provider, algorithm):
    provider.call("rotate", algorithm)
    member.configure(issuers=[entry(provider, keys=2)], kubernetes=entry(provider, name="kubernetes", audience="pods"))
    token, pod = provider.login("ada"), provider.sign(sub="system:serviceaccount:shop:web", aud="pods")
    forged = f"{token.rpartition('.')[0]}.{pod.rpartition('.')[2]}"
    assert [member.grants(one) for one in (token, pod, provider.sign({"kid": None}, sub="ada"), forged)] == ["ada", "web", "ada", 401]


def test_pushed_keys_last_until_the_file_has_others(member, provider):
    member.configure(issuers=[stored := entry(provider)])
    provider.call("rotate", "ES256")
    token, pushed = provider.login("ada"), {"name": "corp", "url": provider.url, "jwks": entry(provider)["jwks"]}
    assert (member.admin("PUT", "access/keys", json={**pushed, "url": "https://example.org"}).status_code, member.grants(token)) == (400, 401)
    assert (member.admin("PUT", "access/keys", json=pushed).status_code, member.grants(token)) == (204, "ada")
    member.configure(issuers=[stored], tls="Optional")
    assert member.grants(token) == "ada"
    provider.call("rotate", "ES256")
    member.configure(issuers=[entry(provider)])
    assert member.grants(token) == 401


def test_script_refreshes_keys_and_keeps_those_of_a_failing_issuer(member, provider):
    member.configure(issuers=[failing := entry(provider, name="other", url=f"{provider.url}/"), entry(provider)])
    provider.call("rotate", "ES256")
    command, environment = [ROOT / "examples/standalone/refresh-issuers", member.certs / "access.json"], {"PATH": os.environ["PATH"]}
    done = subprocess.run(command, env={**environment, "CURL_CA_BUNDLE": provider.ca.file}, capture_output=True, text=True, check=False)
    assert (done.returncode, failing["url"] in done.stderr) == (1, True), done.stderr
    member.reload()
    assert (member.grants(provider.login("ada")), json.loads(command[1].read_text())["issuers"][0]) == ("ada", failing)


def test_stale_client_does_not_lock_its_user_out_and_a_reset_lifts_the_throttle(member):
    def login(password):
        return member.auth("login", {"tenant": "acme", "username": "ada", "password": password}).status_code

    assert member.auth("register", {"username": "ada", "password": PASSWORD, "admin": True}).status_code == 201
    assert ([login("the old password") for _ in range(10)], login(PASSWORD)) == ([401] * 10, 200)
    assert [login(f"guess {number}") for number in range(6)] == [401] * 5 + [429]
    assert member.request("PATCH", "users/ada", json={"password": "a new password"}).status_code == 200
    assert login("a new password") == 200


@pytest.mark.parametrize(
    "body",
    [
        {"password": 314159265358979},
        {"current_password": 314159265.358979},
        {"314159265358979": "password"},
        {"a, expected 314159265358979": 1},
        {"admin": "a, expected 314159265358979"},
        {"rules": [{"scopes": ["314159265358979"]}]},
        '{"password": "314159265358979"}',
    ],
)
def test_errors_of_password_routes_quote_nothing(member, body):
    for response in (member.auth("login", body), member.auth("register", body), member.request("PATCH", "users/ada", json=body)):
        assert (response.status_code, "314159265" in response.text) == (400, False), response.text


def test_member_that_requires_tls_is_ready_only_with_a_certificate(tmp_path):
    with Member(tmp_path) as member:
        (process,), key = member.members, (member.certs / "data.key").read_text()
        member.configure(tls="Required")
        process.kill()
        (member.certs / "data.key").write_text(Certificate(tmp_path).key)
        member.start(process)
        process.wait_for("the start", lambda: re.search("^ok|TLS", member.readiness(process).text))
        assert "data.key is not the key" in member.readiness(process).text
        (member.certs / "data.key").write_text(key)
        process.wait_for("readiness", lambda: member.readiness(process).text == "ok\n")


def test_clients_follow_a_ca_that_comes_and_goes(member, tmp_path, monkeypatch):
    public, private = Certificate(tmp_path), Certificate(tmp_path)
    first, second = Certificate(tmp_path, public), Certificate(tmp_path, public)
    monkeypatch.setenv("SSL_CERT_FILE", str(public.file))
    files = {"tlsEndpoint": member.endpoint().replace("http:", "https:"), "token": member.token()}
    member.configure(tls="Optional")
    mount(tmp_path / "secret", files)
    with both_clients(tmp_path / "secret") as exchange:
        for issuer, ca in [(first, None), (private, private), (first, first), (second, None)]:
            leaf = Certificate(tmp_path, issuer, "IP:127.0.0.1")
            (member.certs / "data.crt").write_text(leaf.pem + issuer.pem)
            (member.certs / "data.key").write_text(leaf.key)
            member.reload()
            mount(tmp_path / "secret", {**files, **({"ca.crt": ca.pem} if ca else {})})
            exchange()
