"""The console through real port-forwards."""

import re

from harness.cli.console import chromium, console, signed_in
from harness.programs import wait_for
from playwright.sync_api import expect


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
