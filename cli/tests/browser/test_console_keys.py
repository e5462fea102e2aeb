"""The key browser and the shell of the console, against a real member."""

import json
import re
import signal

import pytest
from harness.cli.console import button, check_layout, get, names, path_of, put
from playwright.sync_api import expect

MARKUP = "<img src=x onerror=alert(1)></textarea><script>alert(2)</script>\"'&amp;"


def test_pages_have_urls_that_survive_back_reload_and_a_second_tab(group, kv, open_console):
    put(group, "orders/2026/7", "paid")
    page = open_console(kv)
    expect(page.get_by_role("heading", level=1)).to_have_text("acme")
    expect(page.locator("#navigation a")).to_have_text(["Overview", "Keys", "Access"])
    assert "code" not in page.url
    page.get_by_role("link", name="Browse keys").click()
    for name in ("orders/", "2026/", "7"):
        names(page).get_by_text(name, exact=True).click()
    expect(page.locator("#value")).to_have_text("paid")
    page.reload()
    expect(page.locator("#value")).to_have_text("paid")
    second = page.context.new_page()
    second.goto(page.url)
    expect(second.locator("#value")).to_have_text("paid")
    second.close()
    page.go_back()
    page.go_back()
    expect(names(page)).to_have_text(["2026/"])
    expect(button(page, "New key")).to_have_count(0)
    assert page.context.cookies() == []

    page.evaluate("localStorage.clear()")
    page.goto(page.console.link)
    expect(page.locator("main")).to_contain_text("not signed in")
    page.goto(page.console.next_link())
    expect(page.get_by_role("heading", level=1)).to_have_text("acme")


def test_markup_in_keys_values_and_metadata_stays_text(group, kv, open_console):
    page = open_console(kv, "--write", path="/tenant/keys?delimiter=")
    expect(page.locator("#changes")).to_contain_text("Watching")
    put(group, MARKUP, MARKUP, "text/html", {"KV-Metadata": json.dumps({"note": MARKUP})})
    expect(page.locator("#changes a")).to_have_text(MARKUP)
    expect(names(page)).to_have_text([MARKUP])
    names(page).click()
    for selector in ("#record h2", "#value", "#record .facts dd"):
        expect(page.locator(selector)).to_have_text(MARKUP)
    button(page, "Edit").click()
    expect(page.get_by_role("textbox", name="Value")).to_have_value(MARKUP)
    page.locator("textarea").fill(f"{MARKUP}!")
    button(page, "Review changes").click()
    expect(page.locator(".diff .text")).to_have_text([MARKUP, f"{MARKUP}!"])
    expect(page.locator("body img[src=x], body script")).to_have_count(0)


def test_values_are_shown_as_json_text_or_hex_and_download_exactly(group, kv, open_console):
    document = b'{"id":12345678901234567890.10,"tag":"<b>"}\n'
    large = bytes(range(256)) * 4000
    put(group, "json", document, "application/json")
    put(group, "large", large, "image/png")
    page = open_console(kv, "--write", path=path_of("json"))
    expect(page.locator("#value .digits")).to_have_text("12345678901234567890.10")
    expect(page.locator("#value .string")).to_have_text('"<b>"')
    page.get_by_role("link", name="Hex").click()
    expect(page.locator("#value")).to_contain_text("7d 0a")
    names(page).get_by_text("large").click()
    expect(page.locator("#record")).to_contain_text("Showing the first 16 KiB of 1000 KiB")
    with page.expect_download() as download:
        button(page, "Download").click()
    assert download.value.path().read_bytes() == large
    button(page, "Edit").click()
    expect(page.locator("#toast")).to_contain_text("kubectl kv put -f")


def test_keyboard_searches_moves_and_stays_in_a_dialog(group, kv, open_console):
    for key in ("apple", "pea", "pear", "plum"):
        put(group, key, f"a {key}")
    page = open_console(kv, "--write", path="/tenant/keys")
    expect(names(page)).to_have_count(4)
    page.keyboard.press("/")
    page.keyboard.type("p")
    expect(names(page)).to_have_text(["pea", "pear", "plum"])
    expect(page.get_by_role("searchbox")).to_be_focused()
    for key in ("ArrowDown", "j", "ArrowDown", "k"):
        page.keyboard.press(key)
    focused = page.locator(":focus")
    expect(focused).to_have_css("outline-style", "solid")
    put(group, "pa", "sorts before the focused row")
    expect(names(page)).to_have_count(4)
    page.keyboard.press("Enter")
    expect(page.locator("#value")).to_have_text("a pear")

    button(page, "Edit").press("Enter")
    expect(page.locator("textarea")).to_be_focused()
    for key in ["Tab"] * 4 + ["Shift+Tab"] * 4:
        page.keyboard.press(key)
        expect(page.locator("dialog :focus")).to_have_count(1)
    page.keyboard.press("Escape")
    expect(button(page, "Edit")).to_be_focused()


def test_theme_follows_the_system_until_it_is_switched(kv, open_console):
    page = open_console(kv, color_scheme="dark", viewport={"width": 390, "height": 800})
    dark, light = "rgb(14, 15, 18)", "rgb(251, 251, 252)"
    expect(page.locator("body")).to_have_css("background-color", dark)
    page.emulate_media(color_scheme="light")
    expect(page.locator("body")).to_have_css("background-color", light)
    button(page, "Switch theme").click()
    page.reload()
    expect(page.locator("body")).to_have_css("background-color", dark)
    button(page, "Menu").click()
    page.get_by_role("link", name="Access").click()
    expect(page.locator("#audit table")).to_be_visible()
    assert page.evaluate("document.documentElement.scrollWidth") == 390


def test_folder_is_paged_by_cursor(group, kv, open_console):
    operations = [{"op": "put", "key": f"n/{index:03}", "value": "x"} for index in range(150)]
    group.request("POST", "batch", json={"ops": operations}).raise_for_status()
    page = open_console(kv, path="/tenant/keys?prefix=n/")
    expect(names(page)).to_have_text([f"{index:03}" for index in range(100)])
    page.get_by_role("link", name="Next page").click()
    expect(names(page)).to_have_text([f"{index:03}" for index in range(100, 150)])
    expect(page.get_by_role("link", name="Next page")).to_have_count(0)


def test_edit_keeps_expiry_metadata_media_type_and_line_endings(group, kv, open_console):
    key = "a/../line\r\nbreak"
    put(group, key, b"\nfirst\r\nsecond\nthird\r\nlast\r\n", "text/x-ini", {"KV-Meta-Owner": "ops"}, ttl="1h")
    before = group.item(key)
    page = open_console(kv, "--write", path=path_of(key))
    button(page, "Edit").click()
    editor = page.locator("textarea")
    editor.fill(editor.input_value().replace("third", "3rd"))
    page.keyboard.press("Escape")
    expect(page.get_by_role("alert")).to_contain_text("unsaved draft")
    button(page, "Review changes").click()
    expect(page.locator(".diff .removed .text, .diff .added .text")).to_have_text(["third", "3rd"])
    assert group.item(key)["revision"] == before["revision"]
    button(page, "Save").click()
    expect(page.locator("#value")).to_contain_text("3rd")
    after, raw = group.item(key), get(group, key)
    assert (raw.content, raw.headers["content-type"]) == (b"\nfirst\r\nsecond\n3rd\r\nlast\r\n", "text/x-ini")
    assert (after["expires_at"], after["meta"]) == (before["expires_at"], {"owner": "ops"})


def test_conflict_and_deletion_keep_the_draft(group, kv, open_console):
    put(group, "flag", "original")
    page = open_console(kv, "--write", path=path_of("flag"))
    button(page, "Edit").click()
    page.locator("textarea").fill("mine")
    button(page, "Review changes").click()
    expect(button(page, "Save")).to_be_visible()
    put(group, "flag", "theirs")
    expect(page.locator("#value")).to_have_text("theirs")
    button(page, "Save").click()
    expect(page.get_by_role("dialog")).to_contain_text("The key changed while you were editing")
    expect(page.locator(".diff .text")).to_have_text(["theirs", "mine"])
    assert get(group, "flag").text == "theirs"

    group.request("DELETE", "keys/flag")
    page.get_by_role("button", name="Overwrite").click()
    expect(page.get_by_role("alert")).to_contain_text("deleted")
    button(page, "Back to draft").click()
    expect(page.locator("textarea:visible")).to_have_value("mine")
    put(group, "flag", "again")
    button(page, "Review changes").click()
    page.get_by_role("button", name="Overwrite").click()
    expect(page.locator("#value")).to_have_text("mine")


def test_conflict_is_shown_again_after_a_return_to_the_draft(group, kv, open_console):
    put(group, "flag", "original")
    page = open_console(kv, "--write", path=path_of("flag"))
    button(page, "Edit").click()
    page.locator("textarea").fill("mine")
    put(group, "flag", "theirs")
    button(page, "Review changes").click()
    button(page, "Back to draft").click()
    button(page, "Review changes").click()
    expect(page.locator(".diff .text")).to_have_text(["theirs", "mine"])
    assert "The key changed while you were editing" in page.get_by_role("dialog").text_content()

    # The consent covers only the revision that the review has shown.
    put(group, "flag", "third")
    page.get_by_role("button", name="Overwrite").click()
    expect(page.locator(".diff .text")).to_have_text(["third", "mine"])
    assert get(group, "flag").text == "third"


def test_keys_are_created_and_deleted(group, kv, open_console):
    for key in ("tmp/a", "tmp/b", "tmpfile"):
        put(group, key, "x")
    page = open_console(kv, "--write", path="/tenant/keys?prefix=tmp/")
    button(page, "New key").click()
    dialog = page.get_by_role("dialog")
    dialog.locator("[name=key]").press_sequentially("a")
    dialog.locator("select").select_option("json")
    dialog.locator("textarea").fill('{"n": 1.50}')
    button(page, "Create key").click()
    expect(page.get_by_role("alert")).to_contain_text("already exists")
    dialog.locator("[name=key]").fill("tmp/c")
    button(page, "Create key").click()
    expect(page.locator("#value .digits")).to_have_text("1.50")
    button(page, "Delete").click()
    button(page, "Delete key").click()
    expect(names(page)).to_have_text(["a", "b"])

    button(page, "Delete prefix").click()
    expect(dialog).to_contain_text("This deletes 2 keys")
    dialog.get_by_role("textbox").fill("tmp")
    expect(button(page, "Delete keys")).to_be_disabled()
    dialog.get_by_role("textbox").fill("tmp/")
    button(page, "Delete keys").click()
    expect(names(page)).to_have_text(["tmpfile"])


@pytest.mark.parametrize("stopped", ["member", "console"])
def test_lost_data_stays_visible_with_its_age(group, kv, open_console, stopped):
    put(group, "greeting", "hello")
    page = open_console(kv, path="/tenant/keys")
    expect(names(page)).to_have_text(["greeting"])
    process = group.members[0].process if stopped == "member" else page.console.process
    marker = page.locator("#keys .stale" if stopped == "member" else "#offline")
    process.send_signal(signal.SIGSTOP)
    expect(marker).to_contain_text(re.compile(r"Stale: last updated \d+s ago"))
    expect(names(page)).to_have_text(["greeting"])
    process.send_signal(signal.SIGCONT)
    put(group, "more", "data")
    expect(names(page)).to_have_text(["greeting", "more"])
    expect(marker).to_be_hidden()


def test_hidden_tab_releases_its_stream(group, kv, open_console):
    page = open_console(kv, path="/tenant/keys")
    expect(page.locator("#keys")).to_contain_text("No keys yet")
    # A headless browser never hides a tab.
    set_hidden = """hidden => {
        Object.defineProperty(document, 'hidden', {value: hidden, configurable: true});
        document.dispatchEvent(new Event('visibilitychange'));
    }"""
    with page.expect_event("requestfailed", lambda request: "/api/page" in request.url):
        page.evaluate(set_hidden, True)
    put(group, "written", "meanwhile")
    page.evaluate(set_hidden, False)
    expect(names(page)).to_have_text(["written"])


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
