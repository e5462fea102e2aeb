"""The pages of clusters, members and tenants, against a real API server. The tests write the status that the operator would."""

import json
import re
from urllib.parse import parse_qs, urlsplit

import pytest
from harness.cli.console import check_layout
from harness.cli.statuses import DEGRADED, UNAVAILABLE, cluster, conditions, event, loopback_node, shard, with_pods
from harness.kubernetes import VIEW, core, resource
from harness.servers import Handler, Server, server_tls
from playwright.sync_api import expect

MARKUP = "<img src=x onerror=alert(1)><script>alert(2)</script>"
MEMBER_ID = 18446744073709551557
LOG_MARKUP = "<img src=x onerror=alert(1)>"


def tenant(name, cluster_name):
    grants = [{"name": "reader", "secretName": "reader", "rules": [{"scopes": ["read"], "prefix": MARKUP}]}]
    status = {
        "conditions": conditions("Ready True Ready"),
        "tenantName": name,
        "shard": 0,
        "endpoint": f"http://{cluster_name}.invalid:8080/api/v1/tenants/{name}",
        "credentialsSecret": f"{name}-credentials",
        "quota": {"storage": "100Mi", "keys": 1000},
        "usage": {"storage": "90Mi", "keys": 10, "storagePercent": 90},
    }
    return resource("Tenant", name, {"clusterRef": {"name": cluster_name}, "grants": grants}, status)


def test_cluster_page_lists_retained_data(api, namespace, status_reader, open_console):
    entry = {"name": "cache", "owner": "shop/cache", "shard": 0, "storage": "500Ki", "since": "2026-01-01T00:00:00Z", "id": "0123abcd"}
    api.apply(namespace, cluster("alpha", retainedTenants=[entry]))
    page = open_console(status_reader, path=f"/?q={namespace}")
    page.locator("#clusters a.row").click()
    expect(page.locator("#retained td")).to_have_text(["cache", "shop/cache", "0", re.compile("500"), re.compile("ago")])


def test_fleet_lists_unhealthy_clusters_first_and_follows_changes(api, namespace, status_reader, open_console):
    api.apply(namespace, cluster("alpha"), cluster("beta", DEGRADED, shards=[shard("beta", ready=2)]), cluster("gamma", UNAVAILABLE))
    page = open_console(status_reader, path=f"/?q={namespace}")
    names, states = page.locator("#clusters a.row"), page.locator("#clusters td:nth-child(2)")
    expect(names).to_have_text(["gamma", "beta", "alpha"])
    expect(states).to_have_text(["Unavailable", "Degraded", "Healthy"])
    reports = [status_reader("status", name, "-n", namespace, "-o", "json", code=None).json() for name in ("gamma", "beta", "alpha")]
    expect(states).to_have_text([report["health"] for report in reports])
    page.keyboard.press("j")
    api.apply(namespace, cluster("gamma"))
    expect(names).to_have_text(["beta", "alpha", "gamma"])
    expect(names.last).to_be_focused()
    page.get_by_role("searchbox").fill(f"{namespace} DEGRADED")
    expect(names).to_have_text(["beta"])
    page.reload()
    names.click()
    page.locator("#topology").get_by_text("beta-s0-2").click()
    expect(page.locator("#heading")).to_contain_text("Not ready")
    expect(page.locator("#breadcrumbs a")).to_have_text(["Fleet", "beta", "beta-s0-2"])
    api.kubectl("delete", "kvcluster", "beta", "-n", namespace)
    expect(page.locator("main")).to_contain_text("has no KvCluster beta")


def test_cluster_without_a_ready_pod_shows_no_size_and_nothing_green(kv_as, api, namespace, open_console):
    api.apply(namespace, cluster("prod"))
    page = open_console(kv_as(VIEW), path=f"/clusters/{namespace}/prod")
    expect(page.locator("#tiles")).to_contain_text("0/3")
    expect(page.locator("#conditions")).to_contain_text("Available: True")
    expect(page.locator("#heading .good, #topology .good, #conditions .good")).to_have_count(0)
    expect(page.locator("#tiles .quota, #topology .quota")).to_have_count(0)


def test_view_only_account_sees_status_and_the_names_of_missing_permissions(kv_as, api, namespace, open_console):
    warning = event("one", "KvCluster", "prod", MARKUP, namespace=namespace) | {"reason": "<b>"}
    prod = cluster("prod", conditions=conditions(*DEGRADED, message=MARKUP), shards=[shard("prod", ready=2)], tenants=1)
    api.apply(namespace, core("ServiceAccount", "default"), *with_pods(prod), tenant("acme", "prod"), warning)
    page = open_console(kv_as(VIEW))
    expect(page.locator("#clusters")).to_contain_text(f"Only namespace {namespace} is shown")
    expect(page.locator("#clusters")).to_contain_text(MARKUP)
    page.get_by_role("link", name="prod").click()
    expect(page.locator("#load")).to_contain_text(f'pods/portforward in namespace "{namespace}"')
    for panel in ("#events", "#conditions"):
        expect(page.locator(panel)).to_contain_text(MARKUP)
    expect(page.locator("body img[src=x], body script")).to_have_count(0)
    page.get_by_role("link", name="acme").click()
    expect(page.locator("#tiles")).to_contain_text("90 MiB of 100 MiB")
    page.get_by_role("link", name="Access").click()
    expect(page.locator("#grants")).to_contain_text(MARKUP)
    page.get_by_role("link", name="Keys").click()
    expect(page.locator("#keys")).to_contain_text(re.compile(f'Permission needed.*get secrets in namespace "{namespace}"'))


def test_rules_of_grants_stay_on_one_line(kv_as, api, namespace, open_console, viewport):
    acme = tenant("acme", "prod")
    rules = [{"scopes": ["read"], "prefix": "config/"}, {"scopes": ["read", "write"], "prefix": "carts/"}]
    acme["spec"]["grants"] = [
        {"name": "checkout", "serviceAccount": "shop/checkout", "rules": rules},
        {"name": "report", "secretName": "report", "rules": [{"scopes": ["read"]}]},
        {"name": "ops", "secretName": "ops", "admin": True},
    ]
    api.apply(namespace, acme)
    page = open_console(kv_as(), path=f"/tenants/{namespace}/acme/access", viewport=viewport)
    tags = page.locator("#grants .tag")
    expect(tags).to_have_count(4)
    assert max(tag.bounding_box()["height"] for tag in tags.all()) < 30
    expect(tags).to_have_text(["read config/", "read, write carts/", "read all keys", "admin: all keys and accounts"])
    check_layout(page, "grants")


def test_endpoint_with_a_tenants_secret_serves_only_that_tenant(kv_as, api, namespace, group, open_console):
    secret = core("Secret", "acme-credentials", stringData={"token": group.token()})
    api.apply(namespace, cluster("prod"), tenant("acme", "prod"), secret)
    group.request("PUT", "keys/greeting", content="hello")
    page = open_console(kv_as(), "-t", "acme", "--endpoint", group.members[0].url, path="/tenant/keys?key=greeting")
    expect(page.locator("#value")).to_have_text("hello")
    page.get_by_role("link", name="Access").click()
    expect(page.locator("#accounts")).to_contain_text("lacks admin rights")
    for path in (f"/clusters/{namespace}/prod", f"/tenants/{namespace}/acme/keys"):
        page.goto(path)
        expect(page.locator("main")).to_contain_text("No such page")


def line(level, message, **fields):
    return json.dumps({"timestamp": "2026-01-02T03:04:05.678901Z", "level": level, "message": message, **fields}).encode() + b"\n"


class LogHandler(Handler):
    """Replaces the kubelet. The tests on kind use the real one."""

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
    logs["current"] += [raised, line("WARN", LOG_MARKUP), b"panicked \x1b[2J\xff\n"]
    logs["previous"] += [line("INFO", "repeated")] * 600 + [b"a" * 4095 + b"\n", b"b" * 9000 + b"\n", b"unfinished"]
    page = open_console(kv_as(VIEW), path=f"/clusters/{namespace}/prod/members/prod-s0-0", viewport=viewport)
    expect(page.locator("#configuration")).to_contain_text(str(MEMBER_ID))
    page.get_by_role("link", name="Log", exact=True).click()
    lines = page.locator(".log p")
    expect(lines).to_have_text(["panicked \\u{1b}[2J\ufffd", LOG_MARKUP, f"the feature level is raised member={MEMBER_ID} level=7"])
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


def test_moves_are_shown_with_their_cause_until_they_end(api, namespace, kv_as, open_console, viewport):
    move = {"id": "a", "tenant": "acme", "from": 1, "to": 0, "phase": "Copying", "bytes": 8 << 20, "copiedBytes": 2 << 20}
    blocked, acme = move | {"reason": "WritesTooFast", "message": MARKUP}, tenant("acme", "prod")
    acme["status"]["shard"] = 1
    api.apply(namespace, *with_pods(cluster("prod", shards=[shard("prod"), shard("prod", 1)], moves=[blocked])), acme)
    page = open_console(kv_as(VIEW), viewport=viewport)
    page.get_by_role("link", name="prod").click()
    expect(page.locator("#moves td")).to_contain_text(["acme", "1", "0", "Copying", "25% copied", f"WritesTooFast: {MARKUP}"])
    expect(page.locator("#topology .shard").last).to_contain_text("Surplus")
    expect(page.locator("#tenants td").nth(2)).to_have_text("1")
    check_layout(page, "moves")
    page.get_by_role("link", name="acme").click()
    callout = page.locator(".callout", has_text="Move from")
    expect(callout).to_contain_text("Move from shard 1 to shard 0")
    api.apply(namespace, cluster("prod"))
    expect(callout).to_have_count(0)
