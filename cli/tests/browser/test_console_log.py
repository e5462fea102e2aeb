"""A member's log through a real API server. A small server replaces the kubelet; the tests on kind use the real one."""

import json
import ssl
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

import pytest
from harness.console import check_layout, cluster
from harness.kubernetes import VIEW
from playwright.sync_api import expect

MEMBER_ID = 18446744073709551557
MARKUP = "<img src=x onerror=alert(1)>"


def line(level, message, **fields):
    return json.dumps({"timestamp": "2026-01-02T03:04:05.678901Z", "level": level, "message": message, **fields}).encode() + b"\n"


class LogHandler(BaseHTTPRequestHandler):
    def do_GET(self):
        query = parse_qs(urlsplit(self.path).query)
        lines = self.server.logs["previous" if "previous" in query else "current"]
        body = b"".join(lines[-int(query["tailLines"][0]) :])
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


@pytest.fixture
def logs(api, namespace):
    """The lines of the current and the previous container of `prod-s0-0`."""
    tls, certificates = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), api.kubeconfig.parent / "certificates"
    tls.load_cert_chain(certificates / "apiserver.crt", certificates / "apiserver.key")
    with ThreadingHTTPServer(("127.0.0.1", 0), LogHandler) as server:
        server.socket, server.logs = tls.wrap_socket(server.socket, server_side=True), {"current": [], "previous": []}
        status = {"addresses": [{"type": "InternalIP", "address": "127.0.0.1"}]}
        status["daemonEndpoints"] = {"kubeletEndpoint": {"Port": server.server_port}}
        node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": namespace}, "status": status}
        spec = {"nodeName": namespace, "containers": [{"name": name, "image": name} for name in ("sidecar", "kvnode")]}
        prod = cluster("prod")
        prod["status"]["shards"][0]["members"][0]["id"] = str(MEMBER_ID)
        api.apply(namespace, node, {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "prod-s0-0"}, "spec": spec}, prod)
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        yield server.logs
        server.shutdown()


def test_log_is_updated_filtered_and_bounded(api, namespace, command, tmp_path, logs, open_console, viewport):
    raised = line("INFO", "the feature level is raised", member=MEMBER_ID).replace(b"}", b',"level":7}')
    logs["current"] += [raised, line("WARN", MARKUP), b"panicked \x1b[2J\xff\n"]
    logs["previous"] += [line("INFO", "repeated")] * 600 + [b"a" * 4095 + b"\n", b"b" * 9000 + b"\n", b"unfinished"]
    kv = command.with_env(KUBECONFIG=api.kubeconfig_for(namespace, tmp_path, VIEW))
    page = open_console(kv, path=f"/clusters/{namespace}/prod/members/prod-s0-0", viewport=viewport)
    expect(page.locator("#configuration")).to_contain_text(str(MEMBER_ID))
    page.get_by_role("link", name="Log", exact=True).click()
    lines = page.locator(".log p")
    expect(lines).to_have_text(["panicked \\u{1b}[2J\ufffd", MARKUP, f"the feature level is raised member={MEMBER_ID} level=7"])
    logs["current"].append(line("ERROR", "the disk is full", free=0))
    expect(lines).to_have_count(4)
    check_layout(page, "log")
    page.get_by_role("link", name="Warnings").click()
    expect(lines).to_have_count(3)
    page.get_by_role("searchbox").fill("DISK free=0")
    expect(lines).to_have_text(["the disk is full free=0"])
    page.go_back()
    expect(lines).to_have_count(4)
    page.get_by_role("link", name="Before restart").click()
    expect(lines).to_have_count(500)
    assert lines.all_text_contents()[:4] == ["unfinished", "b" * 4096 + " [truncated]", "a" * 4095, "repeated"]


def test_log_names_its_permission(api, namespace, command, tmp_path, open_console):
    api.apply(namespace, cluster("prod"))
    kv = command.with_env(KUBECONFIG=api.kubeconfig_for(namespace, tmp_path, VIEW[:1]))
    page = open_console(kv, path=f"/clusters/{namespace}/prod/members/prod-s0-0/log")
    expect(page.locator("#log")).to_contain_text("permission to get pods/log")
