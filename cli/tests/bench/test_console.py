"""Prints the time until the console shows a large folder, a large fleet and a change. Sizes: BENCH_KEYS and BENCH_CLUSTERS."""

import os
import statistics
import time

from harness.cli.console import console, signed_in
from harness.cli.imports import load
from harness.cli.statuses import DEGRADED, HEALTHY, cluster
from harness.group import Group

KEYS = int(os.environ.get("BENCH_KEYS", "1000000"))
CLUSTERS = int(os.environ.get("BENCH_CLUSTERS", "500"))
BATCH = 20_000


def wait_until(page, expression):
    """Checks at every animation frame. `expect` would add its polling interval to the time."""
    page.evaluate(f"() => new Promise(done => {{ const check = () => ({expression}) ? done() : requestAnimationFrame(check); check() }})")


def seconds_to_open(page, url, selector, count):
    start = time.monotonic()
    page.goto(url, wait_until="commit")
    wait_until(page, f"document.querySelectorAll('{selector}').length == {count}")
    return time.monotonic() - start


def test_large_folder(browser, command, tmp_path, capsys):
    with Group(tmp_path / "group", [{"name": "acme", "quota": {"keys": 2 * KEYS}}]) as group:
        for first in range(0, KEYS, BATCH):
            load(group, {f"big/{index:08}": "x" for index in range(first, min(first + BATCH, KEYS))})
        assert group.request("GET", "usage").json()["keys"]["used"] == KEYS
        with console(command.with_env(**group.env())) as running, signed_in(browser, running) as page:
            seconds = seconds_to_open(page, f"{running.origin}/tenant/keys?prefix=big/", ".list a.row", min(KEYS, 100))
    with capsys.disabled():
        print(f"\na folder of {KEYS:,} keys opens in {seconds:.2f} s")


def test_large_fleet(kv_as, browser, api, namespace, capsys):
    api.apply(namespace, *(cluster(f"c{index:03}", DEGRADED if index == CLUSTERS - 1 else HEALTHY) for index in range(CLUSTERS)))
    with console(kv_as()) as running:
        # The console has no data of the fleet until this page asks for it.
        running.link = running.link.replace("/#", "/tenants#")
        with signed_in(browser, running) as page:
            seconds = seconds_to_open(page, f"{running.origin}/?q={namespace}", "#clusters a.row", min(CLUSTERS, 500))
            assert page.locator("#clusters a.row").first.inner_text() == f"c{CLUSTERS - 1:03}"
    with capsys.disabled():
        print(f"\na fleet of {CLUSTERS} clusters opens in {seconds:.2f} s")


def test_change(browser, group, kv, capsys):
    times = []
    with console(kv) as running, signed_in(browser, running) as page:
        seconds_to_open(page, f"{running.origin}/tenant/keys?key=lamp", "#changes .footnote", 1)
        for index in range(20):
            start = time.monotonic()
            group.request("PUT", "keys/lamp", content=f"state {index}").raise_for_status()
            wait_until(page, f"document.querySelector('#value')?.textContent == 'state {index}'")
            times.append(time.monotonic() - start)
    with capsys.disabled():
        print(f"\na change shows in {statistics.median(times):.2f} s (median of {len(times)}; at most {max(times):.2f} s)")
