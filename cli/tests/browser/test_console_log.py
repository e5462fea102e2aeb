"""A member's log through a real API server. A small server replaces the kubelet; the tests on kind use the real one."""

import json
from urllib.parse import parse_qs, urlsplit

import pytest
from harness.cli.console import check_layout
from harness.cli.statuses import cluster, loopback_node
from harness.kubernetes import VIEW, core
from harness.servers import Handler, Server, server_tls
from playwright.sync_api import expect

MEMBER_ID = 18446744073709551557
MARKUP = "<img src=x onerror=alert(1)>"


def line(level, message, **fields):
    return json.dumps({"timestamp": "2026-01-02T03:04:05.678901Z", "level": level, "message": message, **fields}).encode() + b"\n"


class LogHandler(Handler):
    def respond(self):
        query = parse_qs(urlsplit(self.path).query)
        lines = self.server.logs["previous" if "previous" in query else "current"]
        return 200, b"".join(lines[-int(query["tailLines"][0]) :]), "text/plain"


@pytest.fixture
def logs(api, namespace):
    """The lines of the current and the previous container of `prod-s0-0`."""
    with Server(LogHandler, server_tls(api.kubeconfig.parent / "certificates", "apiserver")) as server:
        server.logs = {"current": [], "previous": []}
        spec = {"nodeName": namespace, "containers": [{"name": name, "image": name} for name in ("sidecar", "kvnode")]}
        prod = cluster("prod")
        prod["status"]["shards"][0]["members"][0]["id"] = str(MEMBER_ID)
        api.apply(namespace, loopback_node(namespace, server.port), core("Pod", "prod-s0-0", spec=spec), prod)
        yield server.logs


def test_log_is_updated_filtered_and_bounded(kv_as, namespace, logs, open_console, viewport):
    raised = line("INFO", "the feature level is raised", member=MEMBER_ID).replace(b"}", b',"level":7}')
    logs["current"] += [raised, line("WARN", MARKUP), b"panicked \x1b[2J\xff\n"]
    logs["previous"] += [line("INFO", "repeated")] * 600 + [b"a" * 4095 + b"\n", b"b" * 9000 + b"\n", b"unfinished"]
    page = open_console(kv_as(VIEW), path=f"/clusters/{namespace}/prod/members/prod-s0-0", viewport=viewport)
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


def test_log_names_its_permission(kv_as, api, namespace, open_console):
    api.apply(namespace, cluster("prod"))
    page = open_console(kv_as(VIEW[:1]), path=f"/clusters/{namespace}/prod/members/prod-s0-0/log")
    expect(page.locator("#log")).to_contain_text("permission to get pods/log")
