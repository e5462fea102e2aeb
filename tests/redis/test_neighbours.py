"""What one tenant's load costs another on the same member."""

import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from harness.programs import wait_for
from harness.redis_group import RedisGroup
from harness.redis_wire import Wire


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with RedisGroup(tmp_path_factory.mktemp("neighbours"), size=1, flags=["--memory-limit=512Mi"]) as started:
        started.use_longest_timeout()
        yield started


def log_entries(node):
    return int(node.admin("GET", "metrics").text.partition("\nkvfleet_log_entries_total ")[2].split()[0])


def test_rare_reader_does_not_divide_a_pipeline(node):
    busy, quiet = Wire(node.new_tenant()), Wire(node.new_tenant())
    quiet("GET k")
    before = log_entries(node)
    assert set(busy.pipeline(*(f"SET k{number} v" for number in range(2_000)))) == {"+OK"}
    assert log_entries(node) - before < 2_000 / 64


@pytest.mark.slow
def test_expiry_overtakes_the_backlog_of_another_tenant(node):
    tenants = [node.new_tenant() for _ in range(3)]
    counts = [4_000, 4_000, 1]

    def expire_all(delay_s):
        at_ms = int((time.time() + delay_s) * 1_000)
        for offset, (tenant, count) in enumerate(zip(tenants, counts, strict=True)):
            Wire(tenant).pipeline(*(f"SET k{number} v PXAT {at_ms + offset}" for number in range(count)))

    started = time.time()
    expire_all(600)
    expire_all(3 * (time.time() - started) + 1)
    since = node.request("PUT", "keys/now", content="v").headers["KV-Revision"]
    wait_for("the sweep", lambda: all(node.used(tenant)["storage"] == 0 for tenant in tenants))
    [event] = node.request("GET", f"changes?since={since}", tenants[2].name).json()["changes"]
    assert event["revision"] - int(since) < counts[0]


def test_large_scripts_take_turns(node):
    def large_children():
        sizes = []
        for file in Path(f"/proc/{node.members[0].process.pid}/task").glob("*/children"):
            try:
                statuses = [Path(f"/proc/{pid}/status").read_text() for pid in file.read_text().split()]
            except OSError:
                continue
            sizes += [int(text.partition("RssAnon:")[2].split()[0]) for text in statuses if "RssAnon:" in text]
        return sum(size > 13 << 10 for size in sizes)

    script = "local t = {} for i = 1, 2000 do t[i] = i < 230 and string.rep('x', 6e4) .. i redis.call('TIME') end return #t"
    with ThreadPoolExecutor(4) as threads:
        runs = [threads.submit(client.eval, script, 0) for client in [node.new_tenant().client() for _ in range(4)]]
        most = 0
        while not all(run.done() for run in runs):
            most = max(most, large_children())
            time.sleep(0.01)
    assert [run.result() for run in runs] == [2000] * 4
    # A child that has finished may not have exited yet.
    assert most in (1, 2)
