"""Exports, conflicts, limits and reports of `import`, which counts and writes each record once, whatever happens to its requests."""

import contextlib
import json
import signal
import subprocess
import time

import pexpect
import pytest
from harness.cli.imports import counts, ndjson, numbered, run_import, stored, ttl, values
from harness.group import Group
from harness.parts import in_parts
from harness.programs import TIMEOUT, wait_for
from harness.servers import Handler, Server

SMALL = {
    "name": "small",
    "limits": {"maxKeyLength": 16, "maxValueSize": "1Ki", "maxBatchOperations": 7, "maxListLength": 3},
    "quota": {"keys": 30},
    "ttl": {"default": "1h", "max": "24h"},
}
GRANTS = [
    {"name": "orders", "rules": [{"scopes": ["write"], "prefix": "orders/"}]},
    {"name": "reader", "rules": [{"scopes": ["read"]}]},
]


@pytest.fixture
def group(tmp_path):
    tenants = [{"name": "acme", "grants": GRANTS}, {"name": "copy"}, SMALL, {"name": "large", "limits": {"maxBatchSize": "64Ki"}}]
    with Group(tmp_path / "group", tenants) as started:
        yield started


def export(group, text):
    """Returns a member's export of these lines."""
    group.request("POST", "import", content=text).raise_for_status()
    return group.request("GET", "export").content


def test_export_is_imported_identically(kv, group):
    records = [
        {"key": "../a b/\u2028é", "value": "line\r\n\u0085", "meta": {"owner": "ann"}, "content_type": "text/markdown; title=é"},
        {"key": "bytes", "value_base64": "/wAB", "ttl": "2h"},
        {"key": "counter", "kind": "counter", "value": "-17"},
        {"key": "empty", "value": ""},
        {"key": "empty list", "kind": "list", "value": []},
        {"key": "json array", "kind": "json", "value": ["a"]},
        {"key": "json null", "value": None},
        {"key": "json spaced", "kind": "json", "value_base64": "IHsiYSI6CjF9IA=="},
        {"key": "json string", "kind": "json", "value": "a"},
        {"key": "list", "value": ["a", ""]},
        {"key": "timed", "value": "1", "timestamp": "2025-01-31T12:00:05.25Z"},
    ]
    text = export(group, ndjson(records) + '{"key":"digits","value":{"n": 12345678901234567890.10}}\n')
    result = run_import(kv.with_env(**group.env("copy")), text)
    assert (result.text, result.stderr) == ("12 records written, 0 skipped, 0 refused\n", "")
    assert stored(group, "copy") == stored(group)
    assert counts(run_import(kv, b"[%s]" % b",".join(text.splitlines()), "--dry-run", "-ojson")) == (12, 0, 0)
    assert group.request("GET", "keys/digits", "copy").text == '{"n": 12345678901234567890.10}'


def test_incomplete_export_writes_nothing_unless_allowed(kv, group):
    lines = export(group, numbered(1500)).splitlines(keepends=True)
    copy = kv.with_env(**group.env("copy"))
    for content, cause in [
        (lines[:-1], "no end line after line 1500"),
        (lines[1:], "counts 1500 records, but 1499 precede it"),
        ([*lines[:-1], b'{"end":false}\n'], "line 1501: the export was interrupted"),
        ([*lines[:-2], lines[-2][:30]], "line 1500: the line is cut off"),
        ([], "the source is empty"),
    ]:
        assert cause in run_import(copy, b"".join(content), code=2).stderr
    assert values(group, "copy") == {}
    assert "warning: the export has no end line" in run_import(copy, b"".join(lines[:-1]), "--allow-partial").stderr
    assert len(values(group, "copy")) == 1500


def test_conflicts_are_overwritten_skipped_or_refused(kv, group):
    run_import(kv, ndjson([{"key": "k/0001400", "value": "old"}]))
    failed = run_import(kv, numbered(1500), "--on-conflict=fail", code=4)
    assert 'line 1401, key "k/0001400": the key exists' in failed.stderr
    assert counts(run_import(kv, numbered(1500), "--on-conflict=skip", "--dry-run", "-ojson")) == (1499, 1, 0)
    assert values(group) == {"k/0001400": "old"}

    streamed = kv("import", "-", "--on-conflict=fail", "-ojson", stdin=numbered(1500), code=4)
    assert counts(streamed) == (1000, 0, 1)
    assert "up to line 1000. To continue, import the same source again with --on-conflict skip" in json.loads(streamed.stderr)["detail"]
    assert len(values(group)) == 1001

    assert counts(run_import(kv, numbered(1500), "--on-conflict=skip", "-ojson")) == (499, 1001, 0)
    assert values(group)["k/0001400"] == "old"
    assert counts(run_import(kv, numbered(1500), "-ojson", "--yes")) == (1500, 0, 0)
    assert values(group)["k/0001400"] == "value 1400"


INVALID = [
    ({"key": "k" * 17, "value": ""}, "limits.maxKeyLength"),
    ({"key": "", "value": ""}, "must not be empty"),
    ({"key": "a\0", "value": ""}, "NUL"),
    ({"key": "big", "value": "x" * 1025}, "limits.maxValueSize"),
    ({"key": "huge", "value": "x" * 400_000}, "limits.maxValueSize"),
    ({"key": "long", "value": ["a", "x" * 1025]}, "limits.maxValueSize"),
    ({"key": "ttl", "value": "", "ttl": "25h"}, "above 24h"),
    ({"key": "never", "value": "", "expires_at": None}, "pass --ttl"),
    ({"key": "seconds", "value": "", "expires_at": 4_000_000_000}, "not seconds"),
    ({"key": "future", "value": "", "timestamp": "2999-01-01T00:00:00Z"}, "in the future"),
    ({"key": "counter", "kind": "counter", "value": "+1"}, "64-bit integer"),
    ({"key": "meta", "value": "", "meta": {"Owner": "ann"}}, "lower case"),
    ({"key": "envelope", "value": "1", "content_type": "application/vnd.kv.item+json"}, "media type of a value"),
    ({"key": "deep", "value": json.loads("[" * 129 + "]" * 129)}, "128 levels"),
    ({"key": "typo", "value": "", "tll": 5}, "unknown field `tll`"),
    ({"key": "no value"}, "exactly one of"),
    ({"key": "k/0000000", "value": "again"}, "occurs earlier"),
]


def test_invalid_records_stop_a_file_before_its_first_write(kv, group):
    small, content = kv.with_env(**group.env("small")), numbered(20) + ndjson(record for record, _ in INVALID)
    result = run_import(small, content, code=2)
    assert result.text == f"0 records written, 0 skipped, {len(INVALID)} refused\n"
    for number, ((_, cause), line) in enumerate(zip(INVALID, result.stderr.splitlines()), 21):
        assert line.startswith(f"refused line {number}"), line
        assert cause in line
    assert values(group, "small") == {}

    *listed, summary = run_import(small, content, "--skip-invalid", "-ojson", code=8).json_lines()
    assert [line["position"] for line in listed] == [f"line {21 + index}" for index in range(len(INVALID))]
    assert (summary["written"], summary["refused"], summary["complete"]) == (20, len(INVALID), False)
    assert "20 records: no expiry in the source, so the tenant's default TTL of 1h applies" in summary["warnings"][0]
    assert values(group, "small") == {f"k/{number:07}": f"value {number}" for number in range(20)}


def test_record_that_only_the_member_rejects_is_reported(kv, group):
    def spoil(handler, forward):
        handler.body = handler.body.replace(b"item+yaml", b"item+json")
        return forward()

    content = ndjson([{"key": "a", "value": "1", "content_type": "application/vnd.kv.item+yaml"}, {"key": "b", "value": "2"}])
    with intercepting_batches(kv, group, spoil) as proxied:
        assert 'stopped at line 1, key "a"' in run_import(proxied, content, code=2).stderr
        assert counts(run_import(proxied, content, "--skip-invalid", "-ojson", code=8)) == (1, 0, 1)
    assert values(group) == {"b": "2"}


def test_collection_in_parts_is_imported_whole_or_not_at_all(kv, group):
    first, second, last = in_parts("jobs", "list", ["a"], ["b"])
    other = {"key": "other", "value": "1"}
    for lines in ([other, first, second], [first, last, other], [second, last, other], [first, second, other]):
        assert "none of it is imported" in run_import(kv, ndjson(lines), "--allow-partial", code=2).stderr
        assert counts(kv("import", "-", "--skip-invalid", "--yes", "-ojson", stdin=ndjson(lines), code=8)) == (1, 0, 1)
        assert (values(group), group.request("GET", "usage").json()["keys"]["used"]) == ({"other": "1"}, 1)
    whole = ndjson([first, first, second, last, {"end": True, "count": 1}])
    for expected in [(1, 0, 0), (0, 1, 0)]:
        assert counts(run_import(kv, whole, "--prefix=p/", "--on-conflict=skip", "-ojson")) == expected
    assert values(group, prefix="p/") == {"jobs": ["a", "b"]}


def test_stream_reports_how_far_it_got(kv, group):
    result = kv("import", "-", stdin=numbered(1200) + "oops\n", code=2)
    assert result.text == "1,000 records written, 0 skipped, 1 refused\n"
    for text in ["a stream cannot be checked", "refused line 1201", "imported up to line 1000"]:
        assert text in result.stderr
    assert len(values(group)) == 1000


def test_redirected_file_is_checked_first(kv, group):
    (kv.home / "source").write_text(numbered(1200) + "oops\n")
    with (kv.home / "source").open() as file, kv.background("import", "-", stdin=file) as process:
        assert process.wait(TIMEOUT) == 2
    assert values(group) == {}


def test_quota_is_checked_before_the_first_write(kv, group):
    small = kv.with_env(**group.env("small"))
    assert "would hold 31 keys, above its quota of 30" in run_import(small, numbered(31), code=5).stderr
    run_import(small, numbered(20))
    run_import(small, numbered(25), "--yes")
    assert "would hold 35 keys" in run_import(small, numbered(10), "--prefix=new/", code=5).stderr
    assert len(values(group, "small")) == 25
    streamed = small("import", "-", "--prefix=new/", "-ojson", stdin=numbered(10), code=5)
    assert (counts(streamed), len(values(group, "small"))) == ((5, 0, 0), 30)
    assert "stopped at line 6" in streamed.stderr


def test_rights_are_checked_before_the_first_write(kv, group):
    orders = kv.with_env(**group.env(grant="orders"))
    content = ndjson([{"key": "orders/1", "value": "1"}, {"key": "users/1", "value": "2"}])
    assert "may write only below orders/" in run_import(orders, content, code=2).stderr
    assert "may only read" in run_import(kv.with_env(**group.env(grant="reader")), content, "--dry-run", code=5).stderr
    assert values(group) == {}
    for code in (0, 4):
        run_import(orders, content, "--prefix=orders/", code=code)
    assert values(group) == {"orders/orders/1": "1", "orders/users/1": "2"}


def test_expired_and_stale_records_are_listed(kv, group):
    run_import(kv, ndjson([{"key": "stale", "value": "new", "timestamp": "2025-02-01T00:00:00Z"}]))
    records = [
        {"key": "gone\x1b[2J", "value": "", "expires_at": "2020-01-01T00:00:00Z"},
        {"key": "stale", "value": "old", "timestamp": "2025-01-01T00:00:00Z"},
        {"key": "own", "value": "", "ttl": 900},
        {"key": "none", "value": "", "expires_at": None},
    ]
    result = run_import(kv, ndjson(records), "--ttl=2h", "--yes")
    assert result.text.startswith("2 records written, 2 skipped (1 expired, 1 older than")
    assert 'skipped line 1, key "gone\\u{1b}[2J": expired' in result.stderr
    assert values(group) == {"stale": "new", "own": "", "none": ""}
    assert 600 < ttl(group, "own") <= 900
    assert 6900 < ttl(group, "none") <= 7200


def test_value_above_the_batch_size_is_imported(kv, group):
    large, value = kv.with_env(**group.env("large")), "x" * 70_000
    content = ndjson([{"key": "a", "value": "1"}, {"key": "b", "value": value}, {"key": "c", "value": "3"}])
    for policy, expected in [("fail", (3, 0, 0)), ("skip", (0, 3, 0)), ("overwrite", (3, 0, 0))]:
        assert counts(run_import(large, content, "--on-conflict", policy, "-ojson")) == expected
    assert values(group, "large") == {"a": "1", "b": value, "c": "3"}


def test_interrupt_prints_exact_numbers(kv, group):
    with kv.background("import", "-", "-ojson", stdin=subprocess.PIPE) as process:
        process.stdin.write(numbered(2500).encode())
        process.stdin.flush()
        wait_for("the first batch", lambda: values(group))
        process.send_signal(signal.SIGINT)
        assert process.wait(TIMEOUT) == 1
        summary = json.loads(process.stdout.read())
    assert (summary["written"], summary["complete"]) == (len(values(group)), False)


def test_terminal_shows_progress(kv):
    (kv.home / "source").write_text(numbered(10))
    terminal = kv.on_terminal("import", "source")
    for expected in ["writing", "10 records written", pexpect.EOF]:
        terminal.expect(expected)


@contextlib.contextmanager
def intercepting_batches(kv, group, intercept):
    """Returns `kv` behind a proxy that forwards every request, but responds to a batch with `intercept(handler, forward)`."""

    class Forwarding(Handler):
        def forward(self):
            response = group.http.request(self.command, group.members[0].url + self.path, headers=dict(self.headers), content=self.body)
            return response.status_code, response.content

        def respond(self):
            return intercept(self, self.forward) if self.path.endswith("/batch") or "upload=" in self.path else self.forward()

    with Server(Forwarding) as server:
        yield kv.with_env(KVFLEET_ENDPOINT=f"{server.url}/api/v1/tenants/acme")


@contextlib.contextmanager
def losing_responses(kv, group, is_lost):
    """Returns `kv` behind a proxy that drops the response to the nth batch or part if `is_lost(n)`."""
    batches = []

    def lose(_, forward):
        batches.append(forward())
        return None if is_lost(len(batches)) else batches[-1]

    with intercepting_batches(kv, group, lose) as proxied:
        yield proxied
    assert any(map(is_lost, [len(batches) - 1, len(batches)]))


@pytest.mark.parametrize("policy", ["fail", "skip"])
def test_retry_after_a_lost_response_is_no_conflict(kv, group, policy):
    with losing_responses(kv, group, lambda number: number % 2 == 1) as proxied:
        assert counts(run_import(proxied, numbered(2500), "--on-conflict", policy, "-ojson")) == (2500, 0, 0)
    assert len(values(group)) == 2500


def test_existing_collection_is_skipped_after_a_lost_response_to_a_part(kv, group):
    collection = ndjson(in_parts("jobs", "list", ["a"], ["b"]))
    run_import(kv, collection)
    with losing_responses(kv, group, lambda number: number == 1) as proxied:
        assert counts(run_import(proxied, collection, "--on-conflict=skip", "-ojson")) == (0, 1, 0)


def test_record_that_expires_during_the_retries_does_not_fail_its_batch(kv, group):
    expiry = time.time() + 3
    records = [{"key": "brief", "value": "", "expires_at": int(expiry * 1000)}, {"key": "lasting", "value": "1"}]

    def is_lost(number):
        time.sleep(max(0, expiry + 0.2 - time.time()))
        return number == 1

    with losing_responses(kv, group, is_lost) as proxied:
        written, skipped, refused = counts(run_import(proxied, ndjson(records), "--on-conflict=fail", "-ojson"))
    assert (written + skipped, refused, values(group)["lasting"]) == (2, 0, "1")


def test_batch_without_a_response_has_an_unknown_outcome(kv, group):
    with losing_responses(kv, group, lambda number: number > 1) as proxied:
        result = run_import(proxied, numbered(2500), "--retry-timeout=300ms", code=7)
    assert result.text == "1,000 records written, 0 skipped, 0 refused, 1,000 unknown\n"
    assert "imported up to line 1000. The outcome for the next 1,000 records is unknown" in result.stderr


def test_import_survives_the_leader_and_its_own_member_being_killed(command, tmp_path):
    lines = numbered(9000).encode().splitlines(keepends=True)
    with Group(tmp_path / "group", size=3) as group:
        leader = group.leader()
        own = next(member for member in group.members if member is not leader)
        kv = command.with_env(**group.env(member=own))
        with kv.background("import", "-", "--on-conflict=fail", "-ojson", stdin=subprocess.PIPE) as process:
            for part, victim in enumerate([leader, own]):
                process.stdin.writelines(lines[part * 3000 : (part + 1) * 3000])
                process.stdin.flush()
                wait_for("a batch", lambda part=part: group.request("GET", f"keys/k/{part * 3000:07}", member=own).status_code == 200)
                victim.kill()
                group.start(victim)
            stdout, stderr = process.communicate(b"".join(lines[6000:]), TIMEOUT)
        assert process.returncode == 0, stderr
        summary = json.loads(stdout)
        assert (summary["written"], summary["skipped"], summary["unknown"]) == (9000, 0, 0)
        group.wait_until_serving()
        assert values(group) == {f"k/{number:07}": f"value {number}" for number in range(9000)}
