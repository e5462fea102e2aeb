"""The pages of backups, against a real API server. The tests write the status that the operator would."""

import shlex

import yaml
from harness.cli.console import button, check_layout
from harness.cli.operated import CLUSTER_ID
from harness.cli.statuses import ago, cluster, conditions, kv_backup, standby, standby_cluster, tenant, with_pods
from harness.kubernetes import VIEW
from playwright.sync_api import expect

CONTEXT = "arn:aws:eks:eu-west-1:000000000000:cluster/shop's <b> $prod"
LOST_ID = "00000000-0000-4000-8000-00000000000a"


def backup(name, failure=None, **status):
    message = 'persistentvolumeclaim "backups" not found' if failure else "the backup is current"
    current, ready = (f"False {failure}" if failure else f"True {reason}" for reason in ("UpToDate", "Ready"))
    states = conditions(f"Current {current}", "Verified True DrillPassed", f"Ready {ready}", message=message)
    points = {"earliestPoint": ago(days=6), "lastFull": ago(hours=19), "lastDrill": {"time": ago(hours=30), "records": 1200}}
    status = {"observedGeneration": 1, "conditions": states, **points, **status}
    return kv_backup(name, "prod", {field: value for field, value in status.items() if value})


def test_failing_backup_needs_attention(kv_as, api, namespace, open_console, viewport):
    api.apply(namespace, *with_pods(cluster("prod")), backup("local"))
    page = open_console(kv_as(VIEW), viewport=viewport)
    attention = page.locator(".tile", has_text="Need attention").locator(".value")
    expect(attention).to_have_text("0")
    silent = backup("offsite", "AgentSilent", behindSince=ago(hours=1), earliestPoint=None, lastFull=None, lastDrill=None)
    silent["status"]["conditions"][1] = conditions("Verified Unknown NotYet")[0]
    api.apply(namespace, silent)
    expect(attention).to_have_text("1")
    expect(page.locator("#context")).to_have_text("Context test")
    check_layout(page, "fleet")
    page.get_by_role("link", name="prod").click()
    expect(page.locator("#heading .badge")).to_have_text("Degraded")
    expect(page.locator("#backups tr:last-child td[data-label]")).to_have_text(["Ready", "prod", "<2m", "Passed 30h ago", "6d ago"])
    check_layout(page, "cluster")
    page.goto("/backups")
    expect(page.locator("#backups a.row")).to_have_text(["offsite", "local"])
    check_layout(page, "backups")
    page.get_by_role("link", name="offsite").click()
    expect(page.locator(".callout")).to_contain_text('"backups" not found')
    expect(page.locator("#points")).to_contain_text("No recovery point")
    expect(page.locator("#command")).to_have_count(0)


def test_standby_shows_its_lag_and_needs_attention_once_its_status_is_old(kv_as, api, namespace, open_console, viewport):
    api.apply(namespace, *with_pods(standby_cluster("prod")), standby("dr", "prod", {"shop": 5, "blog": 1}))
    page = open_console(kv_as(VIEW), viewport=viewport)
    expect(page.locator("#clusters")).to_contain_text("standby dr is current")
    api.apply(namespace, standby("dr", "prod", {"shop": 5 * 3600, "blog": 3 * 3600}, report_age=3 * 3600, total=9))
    expect(page.locator(".tile", has_text="Need attention").locator(".value")).to_have_text("1")
    page.goto("/backups")
    expect(page.locator("#standbys td[data-label]")).to_have_text(["StaleStatus", "prod", "Follow", "5h", "2 of 9"])
    check_layout(page, "standbys")
    page.get_by_role("link", name="dr", exact=True).click()
    expect(page.locator("#heading .badge")).to_have_text("Unknown")
    expect(page.locator("#standby td[data-label=Lag]")).to_have_text(["5h", "3h"])
    expect(page.locator("#standby")).to_contain_text("7 more tenants, at most 3h behind")
    check_layout(page, "standby")


def test_fleet_says_that_backups_cannot_be_listed(kv_as, api, namespace, open_console):
    api.apply(namespace, cluster("prod"))
    page = open_console(kv_as([{**VIEW[0], "resources": ["kvclusters"]}]))
    expect(page.locator("#clusters")).to_contain_text("may omit failing backups: you need the permission to list kvbackups")


def test_copied_command_restores_the_chosen_point(api, namespace, command, tmp_path, open_console, viewport):
    lost = {"clusterId": LOST_ID, "from": ago(days=9), "to": ago(days=7)}
    behind = backup("offsite", "AgentSilent", behindSince=ago(hours=14), earlierClusters=[lost])
    api.apply(namespace, cluster("prod", clusterId=CLUSTER_ID), behind, tenant("shop", {"name": "prod"}, tenantName="shop-eu"))
    file = api.kubeconfig_for("default", tmp_path)
    config = yaml.safe_load(file.read_text())
    config["contexts"][0]["name"] = CONTEXT
    file.write_text(yaml.safe_dump(config))
    options = {"path": f"/backups/{namespace}/offsite", "viewport": viewport, "permissions": ["clipboard-read", "clipboard-write"]}
    page = open_console(command, "--kubeconfig", file.name, "--context", CONTEXT, **options)

    def copied_spec(flag):
        expect(page.locator("#command")).to_contain_text(flag)
        button(page, "Copy").click()
        expect(page.locator("#toast")).to_have_text("Copied the command")
        _, _, *arguments = shlex.split(page.evaluate("navigator.clipboard.readText()"))
        return command(*arguments, "--dry-run", "-o", "json").json()["spec"]

    expect(page).to_have_title(f"offsite · Backups · {CONTEXT} · kvfleet")
    expect(page.locator("#tiles .value")).to_have_text(["14h", "6d ago", "19h ago", "Passed 30h ago"])
    expect(page.locator("#restore")).to_contain_text(f"complete only up to {behind['status']['behindSince']}")
    page.locator(".timeline > svg").click()
    expect(page.locator(".timeline .chosen")).to_be_attached()
    time = page.get_by_label("Time", exact=True)
    assert ago(hours=74) < time.input_value() < ago(hours=70)
    page.locator("[name=tenant]").select_option("shop-eu")
    spec = copied_spec("--only")
    assert (spec["time"], spec["tenants"], spec["from"]) == (time.input_value(), [{"name": "shop-eu"}], {"backupRef": "offsite"})
    check_layout(page, "backup")

    for text, error in (("2026-01-03 09:30", "no time zone"), ("2999-01-01T00:00Z", "in the future"), ("8d ago", "before the earliest")):
        time.fill(text)
        expect(page.locator("#restore .callout")).to_contain_text(error)
        expect(page.locator("#command")).to_have_count(0)
    page.locator("[name=source]").select_option(LOST_ID)
    page.locator("[name=tenant]").select_option("")
    spec = copied_spec("--all")
    assert (spec["from"]["clusterId"], spec.get("tenants")) == (LOST_ID, None)
