"""Prefixes that a credential may read, and names that look alike."""

from harness.console import button, check_layout, get, names, put
from playwright.sync_api import expect


def test_readable_prefixes_are_listed_as_folders(group, kv, open_console, viewport):
    put(group, "carts/7", "x")
    rules = [{"scopes": ["read"], "prefix": prefix} for prefix in ("carts/eu/", "config/shop/v")]
    rules += [{"scopes": ["read", "write"], "prefix": "carts/"}, {"scopes": ["write"]}]
    token = group.request("POST", "tokens", json={"name": "shop", "rules": rules}).json()["token"]
    page = open_console(kv.with_env(KVFLEET_TOKEN=token), path="/tenant/keys", viewport=viewport)
    expect(names(page)).to_have_text(["carts/", "config/shop/v"])
    expect(page.locator("main")).not_to_contain_text("Permission needed")
    expect(page.locator("#context")).to_have_text(f"Endpoint 127.0.0.1:{group.members[0].data}")
    check_layout(page, "prefixes")
    page.get_by_role("searchbox").fill("config/")
    expect(names(page)).to_have_text(["config/shop/v"])
    page.get_by_role("searchbox").fill("orders/")
    expect(page.locator("#keys")).to_contain_text("You may not read orders/")
    names(page).first.click()
    expect(names(page)).to_have_text(["7"])
    expect(page.locator("#changes")).to_contain_text("Watching")
    page.goto("/tenant/access")
    expect(page.locator("#heading")).to_contain_text("write all keys")
    check_layout(page, "caller")


def test_keys_that_look_alike_are_drawn_differently(group, kv, open_console, viewport):
    endings = ["", " ", "  ", "\u200b", "\\u{200b}", "\xa0", "\xad", "\ufe0f", "\u3164", "\n", "\\n", "\xe9", "e\u0301"]
    keys = [" port", "日本 語", *(f"port{ending}" for ending in endings)]
    for key in keys:
        put(group, key, "x")
    page = open_console(kv, "--write", path="/tenant/keys", viewport=viewport)
    expect(names(page)).to_have_count(len(keys))
    assert len({name.screenshot() for name in names(page).all()}) == len(keys)
    unmarked = names(page).filter(has_not=page.locator(".invisible"))
    expect(unmarked).to_have_text(["port", "port\\n", "port\\u{200b}", "port\xe9", "日本 語"])
    check_layout(page, "names")

    page.get_by_role("searchbox").fill("port\u200b")
    expect(names(page)).to_have_count(1)
    button(page, "Delete prefix").click()
    expect(page.locator("dialog header .invisible")).to_have_text("\\u{200b}")
    page.locator("dialog input").fill("port\\u{200b}")
    button(page, "Delete keys").click()
    expect(names(page)).to_have_count(len(keys) - 1)
    assert get(group, "port\u200b").status_code == 404
