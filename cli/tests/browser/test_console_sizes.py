"""Sizes in the key browser."""

from harness.cli.console import check_layout, names
from harness.cli.imports import load
from playwright.sync_api import expect

MARKUP = "<img src=x onerror=alert(1)>"


def test_largest_folders_and_keys_are_found_on_request(group, kv, open_console, viewport):
    uploads = {f"app/uploads/{index}.png": "x" * 30_000 for index in range(20)}
    sessions = {f"shop:session:{index:04}": "x" for index in range(1200)}
    load(group, uploads | sessions | {"app/config": "x", MARKUP: "x" * 50_000})
    page = open_console(kv, path="/tenant/keys", viewport=viewport)
    expect(page.locator(".list .size").first).to_have_text("48.9 KiB")
    expect(page.locator("#largest")).to_have_count(0)

    page.get_by_role("link", name="Find largest").click()
    expect(page.locator("#scan")).to_have_text("1,222 keys · 656 KiB")
    expect(page.locator("#folders-by-bytes .name")).to_have_text(["app/", "app/uploads/", "shop:session:"])
    expect(page.locator("#folders-by-keys a").first).to_have_text("shop:session:1,200 keys<1% of quota")
    expect(page.locator("#keys-by-bytes .name").first).to_have_text(MARKUP)
    expect(page.locator("body img[src=x]")).to_have_count(0)
    check_layout(page, "largest")

    page.locator("#folders-by-bytes").get_by_text("app/uploads/").click()
    expect(page.locator("#scan")).to_contain_text("20 keys · ")
    load(group, {"app/uploads/video": "x" * 90_000})
    expect(names(page)).to_have_count(21)
    page.get_by_role("link", name="Scan again").click()
    page.locator("#keys-by-bytes").get_by_text("app/uploads/video").click()
    expect(page.locator("#record h2")).to_have_text("app/uploads/video")

    page.get_by_role("searchbox").fill("shop")
    expect(page.locator("#largest")).to_have_count(0)


def test_a_new_search_for_the_largest_keys_omits_a_deleted_key(group, kv, open_console):
    load(group, {"large": "x" * 9000, "small": "x"})
    page = open_console(kv, path="/tenant/keys")
    page.get_by_role("link", name="Find largest").click()
    expect(page.locator("#keys-by-bytes .name")).to_have_text(["large", "small"])
    group.request("DELETE", "keys/large").raise_for_status()
    page.go_back()
    page.get_by_role("link", name="Find largest").click()
    expect(page.locator("#keys-by-bytes .name")).to_have_text(["small"])
