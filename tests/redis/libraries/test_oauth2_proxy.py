"""Two replicas of oauth2-proxy share their sessions."""

import base64
import contextlib
import hashlib

import httpx
from harness.group import as_flags
from harness.ports import reserve_port
from harness.programs import TIMEOUT, background, tool, wait_for

WEEK = 7 * 24 * 3600


@contextlib.contextmanager
def replica(server, users):
    url = f"http://127.0.0.1:{reserve_port()}"
    # A provider is required, but a login with a password does not use it.
    provider = {"provider": "oidc", "client-id": "test", "client-secret": "test", "skip-oidc-discovery": "true", "email-domain": "*"}
    provider |= {f"{name}-url": f"{url}/unused" for name in ("oidc-issuer", "oidc-jwks", "login", "redeem")}
    sessions = {"session-store-type": "redis", "redis-connection-url": f"{server.url}?read_timeout={TIMEOUT}s"}
    cookies = {"cookie-secret": "s" * 32, "cookie-secure": "false"}
    settings = provider | sessions | cookies | {"http-address": url, "htpasswd-file": users, "upstream": "static://202"}
    with background([tool("oauth2-proxy"), *as_flags(settings, [])]), httpx.Client(base_url=url, timeout=TIMEOUT) as browser:
        wait_for("oauth2-proxy", lambda: browser.get("/ready").is_success, retry_on=httpx.TransportError)
        yield browser


def test_login_and_logout_apply_to_both_replicas(server, tmp_path):
    client, users = server.client(), tmp_path / "htpasswd"
    users.write_bytes(b"ann:{SHA}" + base64.b64encode(hashlib.sha1(b"secret").digest()))
    with replica(server, users) as first, replica(server, users) as second:
        assert second.get("/").status_code == 403
        assert first.post("/oauth2/sign_in", data={"username": "ann", "password": "secret"}).status_code == 302
        second.cookies = first.cookies
        assert (second.get("/").status_code, second.get("/oauth2/userinfo").json()["user"]) == (202, "ann")
        (key,) = client.keys()
        assert 0 < client.ttl(key) <= WEEK

        assert second.get("/oauth2/sign_out").status_code == 302
        assert first.cookies
        assert (first.get("/").status_code, client.keys()) == (403, [])
