"""Runs the console, and a browser that fails a test on any page error or external request."""

import contextlib
import json
import os
import shutil
import subprocess
from urllib.parse import quote, urlsplit

import httpx
from harness.programs import TIMEOUT
from playwright.sync_api import expect, sync_playwright

CHROMIUM_FLAGS = [
    *("--disable-gpu", "--disable-quic", "--no-first-run"),
    *("--disable-background-networking", "--disable-component-update", "--disable-sync"),
]


class Console:
    def __init__(self, process):
        self.process = process
        self.link = self.next_link()
        self.origin = f"http://{urlsplit(self.link).netloc}"

    def next_link(self):
        line = self.process.stdout.readline()
        assert line, f"the console exited: {self.process.stderr.read().decode()}"
        return json.loads(line)["url"]


@contextlib.contextmanager
def console(command, *arguments):
    with command.background("console", "--no-open", "-o", "json", *arguments, stdin=subprocess.DEVNULL) as process:
        yield Console(process)


def code_of(link):
    return link.split("#code=")[1]


@contextlib.contextmanager
def http_session(kv, *arguments):
    """Starts a console, and yields an HTTP client that is signed in."""
    with console(kv, *arguments) as running, httpx.Client(base_url=running.origin, trust_env=False, timeout=TIMEOUT) as http:
        http.headers["x-console-secret"] = http.post("/api/session", content=code_of(running.link)).json()["secret"]
        yield http


def frames(http, url):
    with http.stream("GET", "/api/page", params={"url": url}) as response:
        yield from map(json.loads, response.iter_lines())


@contextlib.contextmanager
def chromium():
    program = os.environ.get("CHROMIUM_BIN") or shutil.which("chromium")
    assert program, "chromium is not on PATH: install it (Debian: apt-get install chromium), or set CHROMIUM_BIN"
    expect.set_options(timeout=TIMEOUT * 1000)
    with sync_playwright() as playwright, playwright.chromium.launch(executable_path=program, args=CHROMIUM_FLAGS) as browser:
        yield browser


@contextlib.contextmanager
def signed_in(browser, running, **options):
    """Yields a page in a new profile that has opened the console's link."""
    problems = []

    def check_request(request):
        if not request.url.removeprefix("blob:").startswith(f"{running.origin}/"):
            problems.append(f"external request: {request.url}")

    def check_message(message):
        # Chromium also logs each error status, such as that of a rejected edit. Violations of the CSP are not of that form.
        if message.type == "error" and not message.text.startswith("Failed to load resource"):
            problems.append(f"console error: {message.text}")

    with browser.new_context(**{"viewport": {"width": 1440, "height": 900}, **options}) as context:
        context.set_default_timeout(TIMEOUT * 1000)
        context.on("request", check_request)
        context.on("console", check_message)
        context.on("weberror", lambda error: problems.append(f"page error: {error.error}"))
        page = context.new_page()
        page.goto(running.link)
        expect(page.locator("#session .mode")).to_be_attached()
        yield page
    assert problems == []


def check_layout(page, name):
    """Checks that the page fits its window. Saves a screenshot if CONSOLE_SCREENSHOTS names a directory."""
    width = page.viewport_size["width"]
    if directory := os.environ.get("CONSOLE_SCREENSHOTS"):
        page.screenshot(path=f"{directory}/{name}-{width}.png", full_page=True)
    expect(page.locator("#context strong")).to_be_in_viewport(ratio=1)
    boxes = page.locator("html, .panel, .tile, dialog[open], .dialog-body, .scroll:has([data-label])")
    assert boxes.evaluate_all("boxes => boxes.filter(box => box.scrollWidth > box.clientWidth).map(box => box.id || box.className)") == []


def put(group, key, value, media_type="text/plain", headers=None, **params):
    headers = {"Content-Type": media_type, **(headers or {})}
    group.request("PUT", "keys", params={"key": key, **params}, content=value, headers=headers).raise_for_status()


def get(group, key):
    return group.request("GET", "keys", params={"key": key})


def path_of(key):
    return f"/tenant/keys?key={quote(key, safe='')}"


def button(page, name):
    return page.get_by_role("button", name=name, exact=True)


def names(page):
    return page.locator(".list .name")
