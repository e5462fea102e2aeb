"""The pages of clusters and tenants, against a real API server. The tests write the status that the operator would."""

import re

from harness.cli.console import check_layout
from harness.cli.statuses import DEGRADED, UNAVAILABLE, cluster, conditions, event, ready_pod, shard
from harness.kubernetes import VIEW, core, resource
from playwright.sync_api import expect

MARKUP = "<img src=x onerror=alert(1)><script>alert(2)</script>"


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


def test_fleet_lists_unhealthy_clusters_first_and_follows_changes(api, namespace, command, tmp_path, open_console):
    api.apply(namespace, cluster("alpha"), cluster("beta", DEGRADED, shards=[shard("beta", ready=2)]), cluster("gamma", UNAVAILABLE))
    kv = command.with_env(KUBECONFIG=api.kubeconfig_for("default", tmp_path))
    page = open_console(kv, path=f"/?q={namespace}")
    names, states = page.locator("#clusters a.row"), page.locator("#clusters td:nth-child(2)")
    expect(names).to_have_text(["gamma", "beta", "alpha"])
    expect(states).to_have_text(["Unavailable", "Degraded", "Healthy"])
    reports = [kv("status", name, "-n", namespace, "-o", "json", code=None).json() for name in ("gamma", "beta", "alpha")]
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


def test_view_only_account_sees_status_and_the_names_of_missing_permissions(kv_as, api, namespace, open_console):
    warning = event("one", "KvCluster", "prod", MARKUP, namespace=namespace) | {"reason": "<b>"}
    prod = cluster("prod", conditions=conditions(*DEGRADED, message=MARKUP), shards=[shard("prod", ready=2)], tenants=1)
    api.apply(namespace, core("ServiceAccount", "default"), prod, ready_pod("prod-s0-0", "prod"), tenant("acme", "prod"), warning)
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
