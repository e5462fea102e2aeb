"""kubectl-kv reaches the API server as kubectl does."""

import base64
import json
import os
import re
import ssl
import subprocess
import time
from urllib.parse import parse_qs, urlsplit

import pytest
import yaml
from harness.cli.kubeconfigs import CASES, PLUGIN, SECRET, Case, config, credential, plugin
from harness.cli.operated import OperatedCluster
from harness.cli.statuses import reachable_tenant
from harness.cli.streams import finish
from harness.ports import free_ports
from harness.programs import CACHE, TIMEOUT
from harness.servers import Handler, Proxy, Server, issue, server_tls


class Gateway(Server):
    """Forwards requests as the administrator, unless their token is `revoked`. `intercept` may replace `forward`."""

    def __init__(self, api, tls=None):
        super().__init__(_GatewayHandler, tls)
        self.http, self.intercept = api.http(), self.forward

    def forward(self, request):
        headers = {name: request.headers[name] for name in ["Accept", "Content-Type"] if name in request.headers}
        if request.headers["Authorization"] == "Bearer revoked":
            headers["Authorization"] = "Bearer revoked"
        url = urlsplit(request.path)
        target = f"{url.path.removeprefix('/prefix')}?{url.query}"
        response = self.http.request(request.command, target, headers=headers, content=request.body)
        return response.status_code, response.json(), response.headers["Content-Type"]


class _GatewayHandler(Handler):
    def respond(self):
        peer = self.server.tls and self.connection.getpeercert()
        headers = [(name.lower(), value) for name, value in self.headers.items()]
        identity = sorted(header for header in headers if header[0].startswith(("authorization", "proxy-auth", "impersonate")))
        self.server.seen.append({"url": self.path.split("?")[0], "headers": identity, "certificate": peer and peer["subject"]})
        return self.server.intercept(self)


class Network:
    """The servers and certificates that the cases refer to."""

    def __init__(self, pki, **servers):
        self.pki, self.servers, self.gateway = pki, servers, servers["port"]
        self.values = {"closed": free_ports(1)[0], **{name: server.port for name, server in servers.items()}}
        for file in pki.glob("*.*"):
            name, content = file.name.replace(".", "_"), file.read_bytes()
            self.values[name] = base64.b64encode(content).decode()
            self.values[f"{name}_wrapped"] = base64.encodebytes(content).decode()
            self.values[f"{name}_json"] = json.dumps(content.decode())[1:-1]

    def fill(self, value):
        if isinstance(value, str):
            return re.sub(r"@([a-z]\w+)", lambda name: str(self.values[name[1]]), value)
        if isinstance(value, dict):
            return {key: self.fill(item) for key, item in value.items()}
        return [self.fill(item) for item in value] if isinstance(value, list) else value

    def prepare(self, command, case):
        """Writes the files of a case, and returns the command with its variables."""
        directory = command.home / ".kube"
        directory.mkdir()
        (directory / "pki").symlink_to(self.pki)
        for name, content in self.fill({"config": case.config, **case.files}).items():
            (directory / name).write_bytes((content if isinstance(content, str) else yaml.safe_dump(content)).encode(case.encoding))
        (directory / "plugin").write_text(PLUGIN)
        (directory / "plugin").chmod(0o755)
        self.gateway.tls, self.gateway.intercept = server_tls(self.pki, case.serves, ssl.CERT_OPTIONAL), self.gateway.forward
        self.observed(command)
        path = f"{CACHE / 'kubernetes'}:{os.environ['PATH']}"
        return command.with_env(PATH=path, KUBECACHEDIR=self.pki / "cache", **self.fill(case.env))

    def observed(self, command):
        """Returns what the servers and the credential plugin have seen since the last call."""
        log, seen = command.home / "runs", {}
        for name, server in self.servers.items():
            entries, server.seen = server.seen, []
            seen[name] = [entry for entry in entries if "proxy" in name or entry["url"].endswith("/kvclusters")][-1:]
        seen["runs"] = [json.loads(line) for line in log.read_text().splitlines()] if log.exists() else []
        log.unlink(missing_ok=True)
        return seen


@pytest.fixture(scope="module")
def network(api, tmp_path_factory):
    pki, names = tmp_path_factory.mktemp("pki"), "subjectAltName=DNS:localhost,IP:127.0.0.1"
    issue(pki, "ca")
    issue(pki, "self", extensions=names)
    issue(pki, "server", ca="ca", extensions=names)
    issue(pki, "expired", ca="ca", extensions=names, days=0)
    expires = time.time() + 1
    issue(pki, "named", ca="ca", extensions="subjectAltName=DNS:api.test")
    issue(pki, "client", ca="ca", extensions="extendedKeyUsage=clientAuth")
    issue(pki, "v1", ca="ca")
    with Gateway(api) as secure, Gateway(api) as plain, Server(Proxy) as proxy, Server(Proxy, server_tls(pki, "server")) as tls_proxy:
        time.sleep(max(0, expires - time.time()))
        yield Network(pki, port=secure, plain=plain, proxy=proxy, tls_proxy=tls_proxy)


@pytest.fixture
def tenant_flags(api, namespace, group):
    """The flags with which a command reads a Secret from the API server, and then connects to a local member."""
    api.apply(namespace, *reachable_tenant(group.endpoint(), group.token()))
    return ("-n", namespace, "-t", "acme", "--endpoint", group.endpoint())


@pytest.mark.parametrize("name", CASES)
def test_both_programs_send_the_same_request_or_fail(network, command, name):
    case = CASES[name]
    kv, flags = network.prepare(command, case), network.fill(case.flags).split()
    options = {"env": kv.environment, "cwd": kv.home, "input": "", "text": True, "capture_output": True, "timeout": TIMEOUT}
    kubectl = subprocess.run(["kubectl", "get", "kvclusters", *flags], check=False, **options)
    assert (kubectl.returncode != 0) == bool(case.fails), kubectl.stderr
    expected, (code, message) = network.observed(kv), case.fails or (3, "has no KvCluster")
    result = kv("status", *flags, code=code)
    assert message in result.stderr and SECRET not in result.stderr
    if not case.fails:
        assert expected["port"] or expected["plain"]
        assert network.observed(kv) == expected


def test_plugin_runs_once_and_gets_stdin_only_from_a_terminal(network, command, group, tenant_flags):
    kv = network.prepare(command, Case(config(user=plugin())))
    for arguments, stdin in [(("put", "put", "-"), "a\nb\n"), (("import", "-"), '{"key":"import","value":"a\\nb\\n"}\n')]:
        kv(*arguments, *tenant_flags, stdin=stdin)
        assert group.request("GET", f"keys/{arguments[0]}").text == "a\nb\n"
        assert [run["info"]["spec"] for run in network.observed(kv)["runs"]] == [{"interactive": False}]
    terminal = kv.on_terminal("get", "put", *tenant_flags)
    terminal.expect("message of the plugin")
    terminal.sendline("123456")
    terminal.expect("the plugin read 123456")
    assert finish(terminal)[0] == 0
    assert [run["info"]["spec"] for run in network.observed(kv)["runs"]] == [{"interactive": True}]


def test_missing_plugin_is_named_also_with_an_endpoint(network, command):
    kv = network.prepare(command, CASES["plugin is not installed"])
    message = kv("get", "a", "-t", "acme", "--endpoint", network.fill("http://127.0.0.1:@closed"), code=2).stderr
    assert "absent-login" in message and "Ask ops." in message


def test_rejected_credential_is_replaced(network, command):
    kv = network.prepare(command, Case(config(user=plugin(env={"FIRST": credential(token="revoked")}))))
    kv("status", "-A")
    assert len(network.observed(kv)["runs"]) == 2


def test_expired_certificate_of_a_plugin_is_replaced(network, command, tenant_flags):
    def certificate(name, **status):
        return credential(clientCertificateData=f"@{name}_crt_json", clientKeyData=f"@{name}_key_json", **status)

    def outlast_first_credential(request):
        network.gateway.intercept = network.gateway.forward
        time.sleep(1.1)
        return network.gateway.forward(request)

    first = certificate("v1", expirationTimestamp="2020-01-01T00:00:00Z")
    kv = network.prepare(command, Case(config(user=plugin(certificate("client"), {"FIRST": first}))))
    network.gateway.intercept = outlast_first_credential
    kv("usage", *tenant_flags)
    assert network.gateway.seen[-1]["certificate"] == ((("commonName", "client"),),)


def test_refreshed_oidc_tokens_are_stored(network, command):
    def id_token(expires):
        return f"e30.{base64.urlsafe_b64encode(json.dumps({'exp': expires}).encode()).decode().rstrip('=')}.c2ln"

    class Issuer(Handler):
        def respond(self):
            if self.command == "GET":
                return 200, {"token_endpoint": f"{url}/token"}
            self.server.seen += parse_qs(self.body.decode())["refresh_token"]
            return 200, {"access_token": "unused", "id_token": id_token(1 << 33), "refresh_token": "second"}

    with Server(Issuer, server_tls(network.pki, "server")) as issuer:
        url = issuer.url
        settings = {"idp-issuer-url": url, "idp-certificate-authority-data": "@ca_crt", "client-id": "kubectl"}
        provider = {"name": "oidc", "config": {**settings, "id-token": id_token(1), "refresh-token": "first"}}
        kv = network.prepare(command, Case(config(user={"auth-provider": provider})))
        for one in [kv, kv, kv.with_env(PATH=kv.home)]:
            one("status", "-A")
            assert network.observed(kv)["port"][0]["headers"] == [("authorization", f"Bearer {id_token(1 << 33)}")]
        assert issuer.seen == ["first"]
    assert "refresh-token: second" in (kv.home / ".kube/config").read_text()


def test_impersonation_changes_the_permissions(kv_as, api, namespace, command):
    admin, flags = command.with_env(KUBECONFIG=api.kubeconfig), ("-n", namespace, "--as", "ada")
    assert "permission to list kvclusters" in admin("status", *flags, code=5).stderr
    admin("status", "-A", *flags, "--as-group", "system:masters", "--as-uid", "7")
    limited = kv_as([])
    assert "cannot impersonate" in limited("status", *flags, code=5).stderr


@pytest.mark.parametrize(
    ("fault", "code"), [("dry run is lost", 6), ("write is lost", 7), ("write is not sent", 1), ("retry is not sent", 7)]
)
def test_outcome_is_unknown_only_if_a_write_was_sent(network, api, namespace, command, fault, code):
    def intercept(request):
        step = request.command == "PATCH" and ("dry run" if "dryRun" in request.path else "write")
        if fault == f"{step} is lost":
            return None
        steps.append(step)
        # Three reads separate the dry run from the write.
        if {"write is not sent": steps[-4:-3] == ["dry run"], "retry is not sent": step == "write"}.get(fault):
            network.gateway.tls = server_tls(network.pki, "self")
        return (504, {}) if step == "write" else network.gateway.forward(request)

    steps = []
    OperatedCluster(api, namespace)
    kv = network.prepare(command, Case())
    network.gateway.intercept = intercept
    result = kv("restart", "prod", "-n", namespace, "--yes", "--no-wait", code=code)
    assert ("may have taken effect" in result.stderr) == (code == 7)
