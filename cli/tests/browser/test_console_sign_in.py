"""The file that the console hands to the browser signs that browser in."""

from pathlib import Path

from harness.programs import wait_for
from playwright.sync_api import expect


def test_opened_file_signs_the_browser_in(kv, browser, tmp_path):
    launcher = tmp_path / "bin/xdg-open"
    launcher.parent.mkdir()
    launcher.write_text('#!/bin/sh\nprintf "%s\\n" "$1" > "$HOME/opened"\n')
    launcher.chmod(0o755)
    with kv.with_env(PATH=launcher.parent, TMPDIR=tmp_path).background("console"), browser.new_context() as context:
        file = tmp_path / "opened"
        opened = wait_for("the browser", lambda: file.exists() and file.read_text().strip())
        page = context.new_page()
        page.goto(Path(opened).as_uri(), wait_until="commit")
        expect(page.locator("#heading")).to_contain_text("acme")
