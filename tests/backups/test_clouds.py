"""Azure Blob Storage on Azurite, Google Cloud Storage, and the token services of workload identities. Needs npm and OpenSSL."""

import base64
import hmac
import json
import subprocess
import time
from urllib.parse import parse_qs, quote

import httpx
import pytest
from backups.bucket import CREDENTIALS, Bucket, error
from harness.ports import free_ports
from harness.programs import background, tool, wait_for
from harness.servers import server_tls

pytestmark = pytest.mark.interop

ACCOUNT, KEY = "kvfleet", base64.b64encode(b"not-a-secret").decode()


def life_cycle(site, shifted):
    site.put(kept="1", changed="2")
    site.back_up()
    site.put(changed="3")
    site.back_up("--full")
    assert "Retired 1 full" in site.run("prune", "--retention=1s", "--now", **shifted(300)).stdout
    assert "Retired 0 full copies and deleted 0" in site.run("prune", "--retention=1s", "--now", **shifted(300)).stdout
    site.run("drill")
    assert site.listing()["acme"]["lastVerified"]
    site.put(changed="4")
    site.run("restore")
    assert site.records() == {"kept": "1", "changed": "3"}


def entra_token():
    """Azurite checks the issuer, the audience and the times, but no signature."""
    now = int(time.time())
    claims = {"iss": "https://sts.windows.net/t/", "aud": "https://storage.azure.com", "iat": now - 60, "nbf": now - 60, "exp": now + 3600}
    return ".".join(base64.urlsafe_b64encode(json.dumps(part).encode()).decode().rstrip("=") for part in ({"alg": "RS256"}, claims, "x"))


@pytest.fixture
def azurite(site, monkeypatch):
    (port,), certs = free_ports(1), site.certs
    line = [
        tool("azurite"),
        "--blobHost=127.0.0.1",
        f"--blobPort={port}",
        "--inMemoryPersistence",
        "--disableTelemetry",
        "--silent",
        "--skipApiVersionCheck",
    ]
    monkeypatch.setenv("AZURITE_ACCOUNTS", f"{ACCOUNT}:{KEY}")
    endpoint, headers = f"https://127.0.0.1:{port}/{ACCOUNT}", {"Authorization": f"Bearer {entra_token()}", "x-ms-version": "2023-11-03"}

    def create_container():
        return httpx.put(f"{endpoint}/backups?restype=container", headers=headers, verify=False, trust_env=False).raise_for_status()

    with background([*line, "--oauth=basic", f"--cert={certs}/data.crt", f"--key={certs}/data.key"], cwd=site.directory):
        wait_for("Azurite", create_container, retry_on=httpx.TransportError)
        site.repository = "az://backups/prod"
        site.store_flags = [f"--endpoint={endpoint}", f"--azure-account={ACCOUNT}", f"--ca-file={certs}/data-ca.crt"]
        yield


@pytest.mark.usefixtures("azurite")
def test_azure_with_a_key_a_signature_and_a_workload_identity(site, shifted):
    assert "AZURE_STORAGE_KEY" in site.run("list", code=1).stderr
    assert "AccessDenied" in site.run("list", code=1, AZURE_STORAGE_KEY="d3Jvbmc=").stderr
    site.variables = {"AZURE_STORAGE_KEY": f"{KEY}\r\n"}
    life_cycle(site, shifted)
    site.variables = {}
    signed = f"{ACCOUNT}\nrl\nb\nsco\n\n2099-01-01T00:00:00Z\n\n\n2019-12-12\n"
    signature = quote(base64.b64encode(hmac.digest(base64.b64decode(KEY), signed.encode(), "sha256")), safe="")
    token = "?sv=2019-12-12&ss=b&srt=sco&sp=rl&se=2099-01-01T00:00:00Z&sig="
    assert site.exported(AZURE_STORAGE_SAS_TOKEN=token + signature) == site.records()
    assert "forged" not in site.run("list", code=1, AZURE_STORAGE_SAS_TOKEN=token + "forged").stderr
    (site.directory / "token").write_text("pod-token")
    with Bucket(server_tls(site.certs, "data")) as entra:
        entra.rule = lambda _: (200, json.dumps({"access_token": entra_token(), "expires_in": 3600}).encode())
        site.variables = {"AZURE_CLIENT_ID": "c", "AZURE_TENANT_ID": "t", "AZURE_FEDERATED_TOKEN_FILE": str(site.directory / "token")}
        # The client's fallback stays on loopback too.
        assert site.exported("--workload-identity", AZURE_AUTHORITY_HOST=f"{entra.url}/", IDENTITY_ENDPOINT=entra.url) == site.records()
        assert parse_qs(entra.requests[0].body.decode())["client_assertion"] == ["pod-token"]


@pytest.mark.usefixtures("azurite")
def test_azure_deletion_is_classified_by_its_status_in_the_batch(site, shifted):
    site.variables = {"AZURE_STORAGE_KEY": KEY}
    site.back_up()
    site.back_up("--full")
    origin, statuses = site.store_flags[0].removeprefix("--endpoint=").removesuffix(f"/{ACCOUNT}"), []

    def forward(request):
        """Azurite has no roles and no immutability policies."""
        if request.verb == "POST" and statuses:
            part = f"--b\r\nContent-Type: application/http\r\nContent-ID: 0\r\n\r\nHTTP/1.1 {statuses.pop()}\r\nServer: a\r\n\r\n\r\n--b--\r\n"
            return 202, part.encode(), ("Content-Type", "multipart/mixed; boundary=b")
        response = client.request(request.verb, origin + request.target, headers=dict(request.headers), content=request.body)
        return response.status_code, response.content, ("Content-Type", response.headers.get("Content-Type", "text/plain"))

    with Bucket() as proxy, httpx.Client(verify=False, trust_env=False) as client:
        proxy.rule, site.store_flags[0] = forward, f"--endpoint={proxy.url}/{ACCOUNT}"
        # A second attempt succeeds, so the exit code shows whether there is one.
        for status, code, message in [
            ("403 Not authorized.", 1, "AccessDenied"),
            ("409 The blob is immutable due to a policy.", 1, "make --retention longer"),
            ("412 The blob has a lease.", 1, "the bucket's settings"),
            ("503 Busy.", 0, "the state of the service"),
        ]:
            statuses.append(status)
            assert message in site.run("prune", "--retention=1s", "--now", code=code, **shifted(300)).stderr


def test_google_workload_identity_names_the_gcloud_login_that_it_uses(site, bucket):
    site.repository, login = "gs://backups", site.directory / ".config/gcloud/application_default_credentials.json"
    key = subprocess.check_output(["openssl", "genpkey", "-quiet", "-algorithm", "RSA"], text=True)
    with Bucket() as metadata:
        metadata.rule = lambda _: (200, b'{"access_token": "pod-token", "expires_in": 3600}')
        site.variables = dict.fromkeys(["GCE_METADATA_HOST", "GCE_METADATA_IP"], metadata.url.removeprefix("http://"))
        login.parent.mkdir(parents=True)
        # A service account signs its own tokens. The login of a user would contact Google.
        login.write_text(json.dumps({"type": "service_account", "private_key": key, "private_key_id": "1", "client_email": "a@b"}))
        assert str(login) in site.run("list", "--workload-identity", HOME=str(site.directory)).stderr
        login.write_text('{"type": "external_account"}')
        assert str(login) in site.run("list", "--workload-identity", code=2, HOME=str(site.directory)).stderr
        assert not metadata.requests
        assert "gcloud" not in site.run("list", "--workload-identity").stderr
        assert bucket.requests[-1].headers["Authorization"] == "Bearer pod-token"


def test_google_cloud_storage_with_a_key_and_a_workload_identity(site, bucket, shifted):
    site.repository, site.variables = "gs://backups/prod", {}
    assert "GOOGLE_APPLICATION_CREDENTIALS" in site.run("list", code=1).stderr
    assert "hunter2" not in site.run("list", code=1, GOOGLE_SERVICE_ACCOUNT_KEY='"hunter2"').stderr
    key = subprocess.check_output(["openssl", "genpkey", "-quiet", "-algorithm", "RSA"], text=True)
    account = {"type": "service_account", "private_key": key, "private_key_id": "1", "client_email": "backup@example.org"}
    (site.directory / "key.json").write_text(json.dumps(account), encoding="utf-16")
    site.variables = {"GOOGLE_APPLICATION_CREDENTIALS": str(site.directory / "key.json")}
    life_cycle(site, shifted)
    claims = bucket.requests[-1].headers["Authorization"].split(".")[1]
    assert json.loads(base64.urlsafe_b64decode(claims + "=="))["iss"] == account["client_email"]
    with Bucket() as metadata:
        metadata.rule = lambda _: (200, b'{"access_token": "pod-token", "expires_in": 3600}')
        bucket.rule = lambda request: None if request.headers["Authorization"] == "Bearer pod-token" else error(403, "AccessDenied")
        site.variables = dict.fromkeys(["GCE_METADATA_HOST", "GCE_METADATA_IP"], metadata.url.removeprefix("http://"))
        assert site.exported("--workload-identity") == site.records()


def test_error_for_a_self_signed_certificate_names_an_option_that_works(site):
    certificate, key = site.directory / "self.crt", site.directory / "self.key"

    def list_with(*options, code):
        request = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=s3", "-addext", "subjectAltName=IP:127.0.0.1"]
        subprocess.run([*request, *options, "-out", certificate, "-keyout", key], check=True, capture_output=True)
        with Bucket(server_tls(site.directory, "self")) as server:
            return site.run("list", f"--s3-endpoint={server.url}", f"--s3-ca-file={certificate}", code=code, **CREDENTIALS).stderr

    site.repository = "s3://backups"
    list_with(*list_with(code=1).split("`")[1].split(), code=0)
