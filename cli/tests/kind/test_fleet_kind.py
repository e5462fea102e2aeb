"""The console, status, members, top and support-bundle with the real operator, pods and port-forwards."""

import base64
import json
import re

from harness.cli.console import chromium, console, signed_in
from harness.cli.streams import files_with, read_bundle
from harness.kubernetes import VIEW, core, resource
from harness.programs import wait_for
from playwright.sync_api import expect

PODS = ["demo-s0-0", "demo-s0-1", "demo-s0-2"]


def submit_new_key(page):
    """Returns whether the key exists. An overloaded cluster may have no primary for a moment, and the dialog then keeps the draft."""
    page.get_by_role("button", name="Create key").click()
    expect(page.locator("dialog[aria-busy]")).to_have_count(0)
    return page.locator("dialog").is_hidden() or "already exists" in page.locator("dialog .form-error").inner_text()


def test_charts_keys_and_grants_work_through_port_forwards(kv, kind_demo):
    with chromium() as browser, console(kv, "--write") as running, signed_in(browser, running) as page:
        page.get_by_role("searchbox").fill(kind_demo.namespace)
        expect(page.locator("#clusters a.row")).to_have_count(1)
        page.locator("#clusters a.row").click()
        expect(page.locator("#topology .member")).to_have_count(3)
        page.locator("#topology .member", has_text="Primary").click()
        memory = page.locator("figure", has_text="Memory")
        expect(memory.locator(".legend")).to_contain_text(re.compile(r"\d MiB"))
        expect(memory.locator("path.line")).to_have_attribute("d", re.compile(r"M[\d. ]+L"))
        page.get_by_role("link", name="Log", exact=True).click()
        expect(page.locator(".log time").first).to_be_visible()
        page.go_back()

        page.locator("#tenants").get_by_role("link", name="acme", exact=True).click()
        page.get_by_role("link", name="Browse keys").click()
        page.get_by_role("button", name="New key").click()
        page.locator("dialog [name=key]").fill("console/greeting")
        page.locator("dialog textarea").fill("hello")
        wait_for("the key to be created", lambda: submit_new_key(page))
        page.goto(f"{running.origin}/tenants/{kind_demo.namespace}/acme/keys?key=console/greeting")
        expect(page.locator("#value")).to_have_text("hello")
        wait_for("the key to be deleted", lambda: kv("del", "console/greeting", "-t", "acme", code=None).code in (0, 3))
        expect(page.locator("#record")).to_contain_text("This key does not exist")

        page.get_by_role("link", name="Access").click()
        expect(page.locator("#accounts")).to_contain_text("lacks admin rights")
        page.locator("#grants tr", has_text="acme-admin").get_by_role("link", name="Use this grant").click()
        expect(page.locator("#audit")).to_contain_text("grant:reader")

        page.locator("#breadcrumbs").get_by_role("link", name="demo").click()
        requests = page.locator("figure", has_text="Requests per second").locator("svg.plot")
        expect(requests).to_have_attribute("aria-label", re.compile(r"at most [\d.]*[1-9]"))


def test_status_and_members_agree_with_the_resource(kv, kind_demo):
    def healthy():
        status = kv("status", "-o", "json").json()
        return status["health"] == "Healthy" and status

    status = wait_for("a healthy cluster", healthy)
    assert status["clusterId"] == kind_demo.kind.get(kind_demo.namespace, "kvcluster", "demo")["status"]["clusterId"]
    assert ("acme", True) in [(tenant["name"], tenant["ready"]) for tenant in status["tenants"]]
    assert status["events"]
    assert [member["name"] for member in kv("members", "-o", "json").json()["items"]] == PODS
    assert kind_demo.namespace in kv("status", "-A").text


def test_top_scrapes_every_pod(kv):
    def complete():
        top = kv("top", "--interval=500ms", "-o", "json", code=None).json()
        return top["complete"] and top

    top = wait_for("rates of all members", complete)
    assert [member["name"] for member in top["members"]] == PODS
    assert sum(member["gauges"]["primary"] for member in top["members"]) == 1
    assert all(member["gauges"]["storageBytes"] > 0 and member["lag"] is not None for member in top["members"])
    assert "acme" in [tenant["name"] for tenant in top["tenants"]]


def test_bundle_has_logs_and_metrics_and_no_secret(kv, kind_demo, tmp_path):
    kv("put", "-t", "acme", "planted-key", "planted-value")
    kv("del", "-t", "acme", "planted-key")
    done = kv("support-bundle", "-f", "bundle.tar.gz", "--timeout=80s", "--request-timeout=60s", "-o", "json", code=None)
    result = done.json()
    assert done.code == (8 if result["missing"] else 0)
    files = read_bundle(tmp_path / "bundle.tar.gz")
    # The kubelet may have removed the log of a previous container.
    assert [gap for gap in result["missing"] if "previous" not in gap["path"]] == []
    for pod in PODS:
        assert "the member is open" in files[f"pods/{pod}/kvnode.log"]
        assert "kvfleet_raft_term" in files[f"pods/{pod}/kvnode.metrics"]
    assert any(path.endswith("/operator.log") and text for path, text in files.items())
    assert files_with(files, "planted") == []
    secrets = json.loads(kind_demo.kind.kubectl("get", "secrets", "-n", kind_demo.namespace, "-o", "json"))["items"]
    private = [value for secret in secrets for key, value in secret["data"].items() if key == "token" or key.endswith((".key", ".pem"))]
    assert len(private) > 3
    for value in private:
        assert files_with(files, value) == files_with(files, max(base64.b64decode(value).decode().split(), key=len)) == []


def test_viewer_gets_everything_but_metrics(command, kind_demo, tmp_path):
    viewer = command.with_env(KUBECONFIG=kind_demo.kind.kubeconfig_for(kind_demo.namespace, tmp_path, VIEW))
    assert viewer("status", "-o", "json").json()["missing"] == {}
    result = viewer("support-bundle", "--timeout=80s", "--request-timeout=60s", "-o", "json", code=8).json()
    assert "pods/demo-s0-0/kvnode.log" in result["files"]
    assert "pods/portforward" in {gap["path"]: gap["reason"] for gap in result["missing"]}["pods/demo-s0-0/kvnode.metrics"]


def test_bundle_has_the_log_of_a_crashed_container(command, kind_demo, tmp_path):
    kind = kind_demo.kind
    image = kind.get(kind_demo.namespace, "pod", PODS[0])["spec"]["containers"][0]["image"]
    labels = {"app.kubernetes.io/instance": "idle", "app.kubernetes.io/managed-by": "kvfleet-operator"}
    spec = {"containers": [{"name": "kvnode", "image": image, "imagePullPolicy": "Never", "args": ["--no-such-flag"]}]}
    with kind.namespace() as namespace:
        kv = command.with_env(KUBECONFIG=kind.kubeconfig_for(namespace, tmp_path))
        kind.apply(
            namespace,
            resource("KvCluster", "idle", {"storage": {"size": "1Gi"}, "maintenance": {"paused": True}}),
            core("ServiceAccount", "default"),
            {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "crashing", "labels": labels}, "spec": spec},
        )
        kind.kubectl("wait", "-n", namespace, "pod/crashing", "--timeout=3m", "--for=jsonpath={.status.containerStatuses[0].lastState.terminated}")

        def has_previous_log():
            # Between two restarts, a log can be missing.
            done = kv("support-bundle", "-o", "json", code=None)
            assert done.code == (8 if done.json()["missing"] else 0)
            path = tmp_path / done.json()["file"]
            files = read_bundle(path)
            path.unlink()
            return "no-such-flag" in files.get("pods/crashing/kvnode.previous.log", "")

        wait_for("the previous log", has_previous_log)
