"""The pages of clusters and tenants, against a real API server. The tests write the status that the operator would."""

import re

from harness.console import check_layout, cluster, condition
from harness.kubernetes import VIEW, resource
from playwright.sync_api import expect

MARKUP = "<img src=x onerror=alert(1)><script>alert(2)</script>"


def tenant(name, cluster_name):
    grants = [{"name": "reader", "secretName": "reader", "rules": [{"scopes": ["read"], "prefix": MARKUP}]}]
    status = {
        "conditions": [condition("Ready", "True", "Ready")],
        "tenantName": name,
        "shard": 0,
        "endpoint": f"http://{cluster_name}.invalid:8080/api/v1/tenants/{name}",
        "credentialsSecret": f"{name}-credentials",
        "quota": {"storage": "100Mi", "keys": 1000},
        "usage": {"storage": "90Mi", "keys": 10, "storagePercent": 90},
    }
    return resource("Tenant", name, {"clusterRef": {"name": cluster_name}, "grants": grants}, status)


def ready_pod(name, cluster_name):
    labels = {"app.kubernetes.io/name": "kvnode", "app.kubernetes.io/instance": cluster_name}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": labels}}
    pod["spec"] = {"containers": [{"name": "kvnode", "image": "kvnode"}]}
    return pod | {"status": {"conditions": [{"type": "Ready", "status": "True"}]}}


def test_fleet_lists_unhealthy_clusters_first_and_follows_changes(api, namespace, command, tmp_path, open_console):
    api.apply(namespace, cluster("alpha"), cluster("beta", ready=2), cluster("gamma", ready=1))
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


def test_view_only_account_sees_status_and_the_names_of_missing_permissions(api, namespace, command, tmp_path, open_console):
    event = {"apiVersion": "v1", "kind": "Event", "metadata": {"name": "one"}, "type": "Warning", "reason": "<b>", "message": MARKUP}
    event["involvedObject"] = {"kind": "KvCluster", "name": "prod", "namespace": namespace}
    account = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "default"}}
    api.apply(namespace, account, cluster("prod", ready=2, message=MARKUP), ready_pod("prod-s0-0", "prod"), tenant("acme", "prod"), event)
    page = open_console(command.with_env(KUBECONFIG=api.kubeconfig_for(namespace, tmp_path, VIEW)))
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


def test_rules_of_grants_stay_on_one_line(api, namespace, command, tmp_path, open_console, viewport):
    acme = tenant("acme", "prod")
    rules = [{"scopes": ["read"], "prefix": "config/"}, {"scopes": ["read", "write"], "prefix": "carts/"}]
    acme["spec"]["grants"] = [
        {"name": "checkout", "serviceAccount": "shop/checkout", "rules": rules},
        {"name": "report", "secretName": "report", "rules": [{"scopes": ["read"]}]},
        {"name": "ops", "secretName": "ops", "admin": True},
    ]
    api.apply(namespace, acme)
    kv = command.with_env(KUBECONFIG=api.kubeconfig_for(namespace, tmp_path))
    page = open_console(kv, path=f"/tenants/{namespace}/acme/access", viewport=viewport)
    tags = page.locator("#grants .tag")
    expect(tags).to_have_count(4)
    assert max(tag.bounding_box()["height"] for tag in tags.all()) < 30
    expect(tags).to_have_text(["read config/", "read, write carts/", "read all keys", "admin: all keys and accounts"])
    check_layout(page, "grants")


def test_endpoint_with_a_tenants_secret_serves_only_that_tenant(api, namespace, command, group, tmp_path, open_console):
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "acme-credentials"}, "stringData": {"token": group.token()}}
    api.apply(namespace, cluster("prod"), tenant("acme", "prod"), secret)
    group.request("PUT", "keys/greeting", content="hello")
    kv = command.with_env(KUBECONFIG=api.kubeconfig_for(namespace, tmp_path))
    page = open_console(kv, "-t", "acme", "--endpoint", group.members[0].url, path="/tenant/keys?key=greeting")
    expect(page.locator("#value")).to_have_text("hello")
    page.get_by_role("link", name="Access").click()
    expect(page.locator("#accounts")).to_contain_text("lacks admin rights")
    for path in (f"/clusters/{namespace}/prod", f"/tenants/{namespace}/acme/keys"):
        page.goto(path)
        expect(page.locator("main")).to_contain_text("No such page")
