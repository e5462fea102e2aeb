"""The Python client with TLS and with tokens that rotate, against a real member. The responses match the OpenAPI document."""

import base64
import contextlib
import json
import queue
import socket
import ssl
import subprocess
import threading
import time

import httpx
import pytest
import schemathesis
from harness import member as members
from harness.programs import TIMEOUT, wait_for

from both_clients import Proxy, in_thread
from kvfleet import Client, Refused, Rule, Unreachable
from kvfleet.trust import trusting

pytestmark = pytest.mark.interop

PASSWORD = "correct horse battery"
ISSUER = {"name": "kubernetes", "url": "https://kubernetes.default.svc", "audience": "kvfleet/storage/prod"}


def base64url(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def openssl(*arguments, stdin=None):
    return subprocess.run(["openssl", *arguments], input=stdin, check=True, capture_output=True).stdout


def replace(file, text):
    """Replaces a file atomically, as the kubelet does."""
    file.with_suffix(".new").write_text(text)
    file.with_suffix(".new").replace(file)


def projected_token(issuer_key, account):
    now = int(time.time())
    claims = {"iss": ISSUER["url"], "aud": [ISSUER["audience"]], "sub": f"system:serviceaccount:shop:{account}", "exp": now + 600}
    signed = ".".join(base64url(json.dumps(part).encode()) for part in ({"alg": "RS256", "kid": "1"}, claims))
    return f"{signed}.{base64url(openssl('dgst', '-sha256', '-sign', issuer_key, stdin=signed.encode()))}"


def eventually(call):
    """Returns the result of `call`, true or not, once it raises no error of the client."""
    return wait_for(call.__name__, lambda: [call()], retry_on=(Refused, Unreachable))[0]


@pytest.fixture(scope="module")
def issuer_key(tmp_path_factory):
    key = tmp_path_factory.mktemp("issuer") / "key.pem"
    openssl("genrsa", "-out", key, "2048")
    return key


@pytest.fixture(scope="module")
def member(issuer_key):
    """A member that also serves TLS, and accepts ServiceAccount tokens that `issuer_key` has signed."""
    with members.with_tenants() as started:
        if started.certs is None:
            pytest.skip("it needs a member of its own")
        modulus = bytes.fromhex(openssl("rsa", "-in", issuer_key, "-noout", "-modulus").decode().partition("=")[2])
        jwks = {"keys": [{"kty": "RSA", "alg": "RS256", "kid": "1", "n": base64url(modulus), "e": "AQAB"}]}
        replace(started.certs / "access.json", json.dumps({"tls": "Optional", "kubernetes": {**ISSUER, "jwks": jwks}}))
        with Client(tls_endpoint(started), projected_token(issuer_key, "web"), ca=started.certs / "data-ca.crt") as client:
            eventually(client.whoami)
        yield started


@pytest.fixture
def admin(member):
    with member.admin("team") as client:
        yield client


def tls_endpoint(member):
    return member.endpoint("team").replace("http:", "https:")


def test_secret_and_environment_prefer_tls(member, tmp_path, monkeypatch):
    ca = (member.certs / "data-ca.crt").read_text()
    files = {"endpoint": member.endpoint("acme"), "tlsEndpoint": tls_endpoint(member), "token": member.tokens["team"], "ca.crt": ca}
    for name, text in files.items():
        (tmp_path / name).write_text(text.replace("\n", "\r\n"), encoding="utf-16")
    variables = {"ENDPOINT": files["endpoint"], "TLS_ENDPOINT": files["tlsEndpoint"], "TOKEN_FILE": str(tmp_path / "token"), "CA": ca}
    for name, text in variables.items():
        monkeypatch.setenv(f"KV_{name}", text)
    # The token does not work at the plain endpoint, which is another tenant's.
    with Client.from_secret(tmp_path) as from_secret, Client.from_env("KV_") as from_env:
        assert from_secret.get("absent") is from_env.get("absent") is None


def test_watch_over_tls_delivers_changes_and_ends_with_close(member, admin, connect):
    with connect(tls_endpoint(member), member.tokens["team"], ca=member.certs / "data-ca.crt").watch("over-tls") as watch:
        next(watch)
        revision = admin.put("over-tls", "1").revision
        assert next(watch).revision == revision
        reading = in_thread(lambda: list(watch))
        time.sleep(0.1)
    assert reading.result(TIMEOUT) == []


@pytest.mark.parametrize("ca", [None, "ca.crt"], ids=["system roots", "another CA"])
def test_certificate_from_an_untrusted_ca_is_rejected(member, connect, ca):
    client = connect(tls_endpoint(member), member.tokens["team"], ca=ca and member.certs / ca).repeating(3600)
    for call in (lambda: client.put("a", "1"), lambda: next(client.export_records())):
        with pytest.raises(Unreachable, match=r"https://127.0.0.1:\d+: .*CERTIFICATE_VERIFY_FAILED.*ca.crt.*KVFLEET_CA") as raised:
            in_thread(call).result(TIMEOUT)
        assert raised.value.outcome == "not-applied"


def test_call_ends_only_when_every_endpoint_is_untrusted(member, connect, issuer_key, tmp_path):
    openssl("req", "-x509", "-key", issuer_key, "-subj", "/CN=other", "-out", tmp_path / "other.crt")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "other.crt", issuer_key)
    untrusted = Proxy(member)
    untrusted.socket = tls.wrap_socket(untrusted.socket, server_side=True)

    with untrusted:
        endpoints = [untrusted.endpoint("team").replace("http:", "https:"), tls_endpoint(member)]
        assert connect(endpoints, member.tokens["team"], ca=member.certs / "data-ca.crt").get("absent") is None

        client = connect(endpoints, member.tokens["team"], ca=member.certs / "ca.crt").repeating(3600)
        with pytest.raises(Unreachable, match="KVFLEET_CA"):
            in_thread(lambda: client.get("absent")).result(TIMEOUT)


def test_watch_retries_until_the_ca_file_is_right(member, connect, tmp_path):
    replace(tmp_path / "ca.crt", (member.certs / "ca.crt").read_text())
    with connect(tls_endpoint(member), member.tokens["team"], ca=tmp_path / "ca.crt").watch("absent") as watch:
        state = in_thread(lambda: next(watch))
        time.sleep(0.2)
        replace(tmp_path / "ca.crt", (member.certs / "data-ca.crt").read_text())
        assert state.result(TIMEOUT).record is None


def test_each_connection_trusts_the_last_valid_content_of_the_ca_file(member, tmp_path):
    right, wrong = ((member.certs / name).read_text() for name in ("data-ca.crt", "ca.crt"))
    file = tmp_path / "ca.crt"
    file.write_text("")
    with pytest.raises(ssl.SSLError, match="not a bundle of PEM certificates"):
        trusting(file)
    file.write_text(wrong)
    context = trusting(file)

    def connects(text, host="127.0.0.1"):
        file.write_text(text)
        with (
            socket.create_connection(("127.0.0.1", httpx.URL(member.url).port)) as plain,
            contextlib.suppress(ssl.SSLCertVerificationError),
        ):
            context.wrap_socket(plain, server_hostname=host).close()
            return True
        return False

    assert [connects(text) for text in (wrong, wrong + right, "", "damaged", wrong, right)] == [False, True, True, True, False, True]
    assert not connects(right, host="kv.example")


def test_projected_token_names_its_tenant_and_is_followed(member, issuer_key, tmp_path):
    def project(account):
        replace(tmp_path / "token", projected_token(issuer_key, account))

    project("other")
    with Client(tls_endpoint(member), token_file=tmp_path / "token", ca=member.certs / "data-ca.crt") as client:
        with pytest.raises(Refused, match="tenant-forbidden"):
            client.get("carts/1")
        # No 401 announces this rotation.
        project("web")
        assert eventually(client.caller).subject == "grant:web"
        assert (client.whoami().tenant, client.get("carts/1")) == ("team", None)


def follow(client, since):
    """Returns a function that waits for the next revision of a feed, which runs in a thread until its first error."""
    seen = queue.Queue()

    def run():
        try:
            for change in client.changes(since=since, prefix="feed/"):
                seen.put(change.revision)
        except Refused as error:
            seen.put(error.code)

    threading.Thread(target=run, daemon=True).start()
    return lambda: seen.get(timeout=TIMEOUT)


def test_feeds_lose_and_repeat_nothing_across_20_renewals(member, admin, tmp_path):
    def rotate():
        created = admin.create_token("feed", rules=[Rule.read("feed/")])
        replace(tmp_path / "token", created.token)
        assert created.token not in repr(created)
        return created.id

    def write(round):
        return admin.put("feed/key", str(round)).revision

    token = rotate()
    admin.register_user("follower", PASSWORD, rules=[Rule.read("feed/")])
    with Client(tls_endpoint(member), token_file=tmp_path / "token", ca=member.certs / "data-ca.crt") as from_file:
        session = from_file.repeating(TIMEOUT).login("follower", PASSWORD)
        since = write("start")
        feeds = [follow(from_file, since), follow(session, since)]
        for round in range(20):
            written = [write(round)]
            previous, token = token, rotate()
            admin.revoke_token(previous)
            assert eventually(session.renew_token)
            written.append(write(round))
            assert [[feed(), feed()] for feed in feeds] == [written, written]
        admin.revoke_token(token)
        session.logout()
        write("after the revocation")
        assert [feed() for feed in feeds] == ["token-invalid", "token-invalid"]


def test_idle_feed_outlives_its_token(member, admin, tmp_path):
    brief = admin.create_token("brief", admin=True, ttl=2)
    replace(tmp_path / "token", brief.token)
    with Client(member.endpoint("team"), token_file=tmp_path / "token") as client, Client(member.endpoint("team"), brief.token) as fixed:
        lasting, since = admin.create_token("lasting", admin=True), admin.put("feed/key", "").revision
        replace(tmp_path / "token", lasting.token)
        renewing, expiring = follow(client, since), follow(fixed, since)
        assert expiring() == "token-expired"
        assert admin.put("feed/key", "").revision == renewing()
        admin.revoke_token(lasting.id)
        assert renewing() == "token-invalid"


def test_export_resumes_with_a_renewed_token(member, admin, tmp_path):
    # More than the member and the sockets buffer.
    keys = [f"export/{number:02}" for number in range(48)]
    for key in keys:
        admin.put(key, b"\xff" * 750_000)
    first, second = (admin.create_token("export", rules=[Rule.read()]) for _ in range(2))
    replace(tmp_path / "token", first.token)
    uncompressed = httpx.Client(headers={"accept-encoding": "identity"})
    with Client(member.endpoint("team"), token_file=tmp_path / "token", http=uncompressed) as client:
        export = client.export_records(prefix="export/")
        seen = [next(export).key]
        replace(tmp_path / "token", second.token)
        admin.revoke_token(first.id)
        assert seen + [record.key for record in export] == keys
        assert not client.renew_token(), "the export has read the new token"


def test_every_account_response_matches_the_openapi_document(member):
    document = schemathesis.openapi.from_url(f"{member.url}/api/v1/openapi.json")
    succeeded, codes = set(), set()

    def check(response):
        response.read()
        operation = document.find_operation_by_path(response.request.method, response.request.url.path)
        definition = operation.definition.raw
        documented = definition["responses"][str(response.status_code)]
        operation.validate_response(response)
        if response.is_success:
            succeeded.add(definition["operationId"])
            assert bool(response.content) == ("content" in documented)
            assert definition["operationId"] == "whoami" or response.headers["cache-control"] == "no-store"
        else:
            codes.add(response.json()["code"])
            assert f"`{response.json()['code']}`" in documented["description"]

    http = httpx.Client(event_hooks={"response": [check]}, timeout=TIMEOUT)
    with Client(member.endpoint("team"), member.tokens["team.admin"], http=http).repeating(TIMEOUT) as admin:
        token = admin.create_token("a", rules=[Rule.read_write("a/")])
        admin.create_token("b", admin=True)
        admin.list_tokens(cursor=admin.list_tokens(limit=1).cursor)
        admin.revoke_token(token.id)
        admin.revoke_all_tokens()
        admin.register_user("ada", PASSWORD, admin=True)
        admin.update_user("ada", rules=[Rule.write()])
        admin.list_users()
        session = admin.login("ada", PASSWORD)
        eventually(session.renew_token)
        session.caller()
        for call in (
            session.audit,
            lambda: session.update_user("ada", password=PASSWORD, current_password="not the password"),
            lambda: admin.login("ada", "not the password"),
            lambda: admin.register_user("ada", PASSWORD, admin=True),
            lambda: admin.update_user("nobody", admin=True),
            lambda: admin.create_token("no permissions"),
            lambda: admin.audit(limit=0),
        ):
            with pytest.raises(Refused):
                call()
        session.logout()
        admin.delete_user("ada")
        admin.audit()

    operations = [(method, one) for methods in document.raw_schema["paths"].values() for method, one in methods.items()]
    assert succeeded == {one["operationId"] for method, one in operations if one["tags"] == ["access"] and method != "head"} | {"whoami"}
    assert codes >= {"scope-missing", "login-failed", "user-exists", "user-not-found", "invalid-body", "invalid-parameter"}
