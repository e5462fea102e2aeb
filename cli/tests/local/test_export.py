"""export."""

import contextlib
import json
import os
import signal
import stat

import pytest
from harness.cli.imports import compact_history, load
from harness.cli.streams import Relay, finish
from harness.group import Group
from harness.programs import TIMEOUT, wait_for

RECORDS = {f"k/{index:04}": "x" * 100 for index in range(3000)}


@pytest.fixture
def out(tmp_path):
    """An earlier export, alone in its directory."""
    (tmp_path / "out").mkdir()
    path = tmp_path / "out/records.ndjson"
    path.write_text("earlier")
    return path


@contextlib.contextmanager
def stalled_export(kv, group, out, *arguments):
    """Starts an export whose response stops after some records."""
    load(group, RECORDS)
    with (
        Relay(group.members[0], 100_000) as relay,
        kv.background("export", "-f", out, "-o", "json", "--endpoint", relay.endpoint, *arguments) as process,
    ):
        relay.wait_until_stalled()
        wait_for("the first records", lambda: any(path.stat().st_size for path in out.parent.iterdir() if path != out))
        yield process, relay


def exported(path):
    *records, end = map(json.loads, path.read_text().splitlines())
    assert (end["end"], end["count"]) == (True, len(records))
    return [record["key"] for record in records]


def test_export_has_the_lines_of_the_api(kv, group, out, tmp_path):
    kv("put", "a/binary", stdin=bytes(range(256)))
    kv("put", "a/json", "[1.10,\n 2]", "--type", "json", "--meta", "owner=ann")
    kv("put", "b\x9b", '{"end":true}', "--type", "json")
    expected = group.request("GET", "export").content.splitlines()
    result = kv("export")
    *records, end = result.stdout.splitlines()
    assert (records, json.loads(end)) == (expected[:-1], json.loads(expected[-1]))
    assert f"3 records at revision {json.loads(end)['revision']}" in result.stderr
    assert kv("export", "-f", "/dev/stdout").stdout == kv("export", "-f", "-").stdout == result.stdout
    assert kv("export", "none").json()["count"] == 0
    out.chmod(0o644)
    (tmp_path / "link").symlink_to(out)
    assert kv("export", "a/", "-f", "link", "-o", "json").json()["count"] == 2
    assert (exported(out), stat.S_IMODE(out.stat().st_mode)) == (["a/binary", "a/json"], 0o600)
    code, output = finish(kv.on_terminal("export", "b"))
    assert (code, "b\\u009b" in output) == (0, True)
    code, output = finish(kv.on_terminal("export", "-f", "new"))
    assert (code, "/3 records" in output, stat.S_IMODE((tmp_path / "new").stat().st_mode)) == (0, True, 0o600)
    for path in ["out", "absent/", "absent/file"]:
        assert "directory" in kv("export", "-f", path, code=2).stderr


def test_export_resumes_after_a_restart_as_one_snapshot(kv, group, out):
    with stalled_export(kv, group, out, "k/") as (process, relay):
        kv("put", "outside", "x")
        group.members[0].kill()
        relay.cut()
        assert out.read_text() == "earlier"
        group.start(group.members[0])
        assert process.wait(TIMEOUT) == 0, process.stderr.read()
        summary = json.load(process.stdout)
    assert (summary["count"], summary["resumed"]) == (3000, 1)
    assert (exported(out), os.listdir(out.parent)) == (list(RECORDS), [out.name])
    response = group.request("POST", "import", content=out.read_bytes(), headers={"Content-Type": "application/x-ndjson"})
    assert response.json()["end_seen"]


@pytest.mark.parametrize("write", [("put", "k/2999", "new"), ("del", "--all", "--yes")])
def test_resumed_export_fails_if_a_remaining_record_has_changed(kv, group, out, write):
    with stalled_export(kv, group, out) as (process, relay):
        kv(*write)
        relay.cut()
        assert process.wait(TIMEOUT) == 4
        assert b"export again" in process.stderr.read()
    assert out.read_text() == "earlier"


def test_resumed_export_fails_if_the_history_cannot_rule_out_a_restore(command, tmp_path, out):
    with (
        Group(tmp_path / "group", flags=["--history-bytes=0"]) as group,
        stalled_export(command.with_env(**group.env()), group, out, "k/") as (process, relay),
    ):
        compact_history(group, group.request("GET", "keys").json()["revision"])
        relay.cut()
        assert process.wait(TIMEOUT) == 4
        assert b"export again" in process.stderr.read()
    assert (out.read_text(), os.listdir(out.parent)) == ("earlier", [out.name])


@pytest.mark.parametrize("cause", [signal.SIGINT, signal.SIGTERM, "outage"])
def test_failed_export_keeps_the_earlier_file_and_leaves_no_other(kv, group, out, cause):
    with stalled_export(kv, group, out, "--resume-timeout", "300ms") as (process, relay):
        if cause == "outage":
            group.members[0].kill()
            relay.cut()
        else:
            process.send_signal(cause)
        assert process.wait(TIMEOUT) == (6 if cause == "outage" else 1)
        assert "incomplete" in json.loads(process.stderr.read().splitlines()[-1])["detail"]
    assert (out.read_text(), os.listdir(out.parent)) == ("earlier", [out.name])
