"""Edits of TTLs and JSON, and dialogs whose response arrives late."""

import pytest
from harness.cli.console import button, check_layout, get, names, path_of, put
from harness.parts import MAX_JOINED, elements, in_parts, post
from playwright.sync_api import expect

DOCUMENT = '{"z":12345678901234567890.10,"é":[1E+2,-0.0,{}],"a":"\\u00e9\\/ , :"}\n'
FORMATTED = '{\n  "z": 12345678901234567890.10,\n  "é": [\n    1E+2,\n    -0.0,\n    {}\n  ],\n  "a": "\\u00e9\\/ , :"\n}\n'


def test_ttl_is_set_and_removed_only_on_the_shown_revision(group, kv, open_console, viewport):
    put(group, "cart", DOCUMENT, "application/json", {"KV-Meta-Owner": "ops"}, ttl="30d")
    page = open_console(kv, "--write", path=path_of("cart"), viewport=viewport)
    button(page, "Edit TTL").click()
    field = page.get_by_label("New TTL")
    for text, error in (("0s", "at least 1s"), ("5 parsecs", "invalid-ttl"), ("", "at least 1s")):
        field.fill(text)
        field.press("Enter")
        expect(page.get_by_role("alert")).to_contain_text(error)
    check_layout(page, "ttl")
    field.fill(" 12.5h ")
    field.press("Enter")
    expect(page.locator("#expiry")).to_have_text("in 12h")
    check_layout(page, "record")
    button(page, "Edit TTL").click()
    button(page, "Remove TTL").click()
    expect(page.locator("#expiry")).to_have_text("Never")
    stored = get(group, "cart")
    assert (stored.text, stored.headers["kv-meta-owner"]) == (DOCUMENT, "ops")

    button(page, "Edit TTL").click()
    field.fill("1h")
    put(group, "cart", "replaced")
    button(page, "Set TTL").click()
    expect(page.get_by_role("alert")).to_contain_text("nothing was written")
    assert "kv-expires" not in get(group, "cart").headers


def test_large_collection_shows_its_size_and_allows_ttl_and_deletion(group, kv, open_console):
    assert post(group, in_parts("jobs", "list", elements(MAX_JOINED + 1))).is_success
    page = open_console(kv, "--write", path=path_of("jobs"))
    expect(page.get_by_text("A list of 83 elements")).to_be_visible()
    expect(page.get_by_title(f"{MAX_JOINED + 1} bytes")).to_be_visible()
    expect(page.locator("#edit, #download")).to_have_count(0)
    check_layout(page, "large-collection")
    button(page, "Edit TTL").click()
    page.get_by_label("New TTL").fill("12.5h")
    button(page, "Set TTL").click()
    expect(page.locator("#expiry")).to_have_text("in 12h")
    page.locator("#delete").click()
    expect(page.get_by_role("dialog")).to_contain_text("value of 8")
    button(page, "Delete key").click()
    expect(page.get_by_text("Deleted jobs")).to_be_visible()
    assert group.request("HEAD", "keys/jobs").status_code == 404


def test_json_is_validated_and_is_formatted_only_on_request(group, kv, open_console, viewport):
    put(group, "json", DOCUMENT, "application/json")
    put(group, "text", DOCUMENT)
    page = open_console(kv, "--write", path=path_of("json"), viewport=viewport)
    expect(page.locator("#value > div")).to_have_count(9)
    assert page.locator("#value > div").all_text_contents() == FORMATTED.splitlines()
    button(page, "Edit").click()
    editor = page.locator("textarea")
    expect(editor).to_have_value(DOCUMENT)
    editor.fill(FORMATTED.replace('"é": [', '"é😀": ?['))
    button(page, "Review changes").click()
    expect(page.get_by_role("alert")).to_contain_text("line 3, column 9")
    assert editor.evaluate("editor => editor.value[editor.selectionStart]") == "?"
    check_layout(page, "json")
    editor.fill(DOCUMENT)
    for action, expected in (("Format", FORMATTED), ("Compact", DOCUMENT)):
        button(page, action).click()
        expect(editor).to_have_value(expected)
    editor.fill(DOCUMENT.replace("{}", "true"))
    button(page, "Review changes").click()
    button(page, "Save").click()
    expect(page.locator("#value .literal")).to_have_text("true")
    assert get(group, "json").text == DOCUMENT.replace("{}", "true")

    page.goto(path_of("text"))
    button(page, "Edit").click()
    editor.fill("{plain}")
    button(page, "Review changes").click()
    expect(page.get_by_role("dialog")).to_contain_text("not valid JSON")
    check_layout(page, "json-warning")
    button(page, "Save anyway").click()
    expect(page.locator("#value")).to_have_text("{plain}")


def hold_edit(page, name):
    """Clicks a button, and returns a function that lets its request through and waits for the response."""
    held = []
    page.route("**/api/edit", lambda route: held.append(route))
    with page.expect_request("**/api/edit"):
        button(page, name).click()

    def release():
        while not held:
            page.wait_for_timeout(10)
        held[0].continue_()
        expect(page.locator("dialog[aria-busy]")).to_have_count(0)
        page.unroute("**/api/edit")

    return release


@pytest.mark.parametrize("interruption", ["key", "page", "cancel"])
def test_stale_dialog_does_not_open(group, kv, open_console, interruption):
    put(group, "a", "first")
    put(group, "b", "second")
    page = open_console(kv, "--write", path=path_of("a"))
    release = hold_edit(page, "Edit")
    if interruption == "key":
        names(page).get_by_text("b").click()
        expect(page.locator("#value")).to_have_text("second")
        # This click must not attach the pending dialog of `a` to `b`.
        button(page, "Edit").click()
    elif interruption == "page":
        page.get_by_role("link", name="Access").click()
        expect(page.locator("h1")).to_have_text("Access")
    else:
        release()
        page.locator("textarea").fill("draft")
        release = hold_edit(page, "Review changes")
        button(page, "Cancel").click()
    release()
    assert page.locator("dialog").is_hidden()
    if interruption == "key":
        button(page, "Edit").click()
        expect(page.locator("textarea")).to_have_value("second")


def test_redis_hash_shows_its_binary_data_and_keeps_its_type_in_an_edit(group, kv, open_console):
    media_type, value = "application/vnd.kv.hash+json", '{"id":"\uf7ac\uf700","name":"Ann"}'
    put(group, "session", value, media_type)
    page = open_console(kv, "--write", path=path_of("session"))
    expect(page.get_by_text(media_type)).to_be_visible()
    expect(page.locator("#value")).to_contain_text(r'"\uf7ac\uf700"')
    button(page, "Edit").click()
    expect(page.locator("textarea")).to_have_value(value)
    page.locator("textarea").fill(value.replace("Ann", "Bob"))
    button(page, "Review changes").click()
    button(page, "Save").click()
    expect(page.locator("#value")).to_contain_text("Bob")
    stored = get(group, "session")
    assert (stored.text, stored.headers["content-type"]) == (value.replace("Ann", "Bob"), media_type)
