"""Every program that exports or copies a tenant keeps its paged collections byte for byte."""

import json
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.cli.streams import Relay
from harness.command import Command
from harness.group import Group
from harness.parts import MAX_JOINED, compact, elements, exported, in_parts, joined, load_every_type, post
from harness.programs import ROOT, TIMEOUT
from kvfleet import Client


@pytest.fixture
def target(tmp_path):
    with Group(tmp_path / "target") as started:
        yield started


def check_backup_export(site, size):
    values = load_every_type(site, 110_000) | load_every_type(site, size)
    site.back_up()
    later = {"edge": elements(size), "many": [f"{number:0200}" for number in range(1500)]}
    lines = [line for key, value in later.items() for line in in_parts(key, "list", value)]
    later["plain"] = {"a": 1, "paged": {"id": 1}}
    unfinished, _ = in_parts("draft", "list", ["x"])
    assert post(site, [*lines, {"key": "plain", "value": later["plain"]}, unfinished], upload="u").is_success
    site.back_up()
    expected = exported(site)
    assert expected[0] == values | {key: compact(value) for key, value in later.items()}
    assert joined(site.run("export", "--tenant=acme").stdout.encode()) == expected
    return expected


def test_backup_is_exported_with_joined_pages(site):
    check_backup_export(site, 110_000)


@pytest.mark.slow
def test_backup_is_exported_in_parts(site):
    expected = check_backup_export(site, MAX_JOINED)
    (directory,) = site.repository.glob("*/*/*/tenants/acme.*")
    assert joined(subprocess.check_output([sys.executable, ROOT / "examples/read-backup.py", directory])) == expected


@pytest.mark.parametrize("program", ["kubectl", "python"])
@pytest.mark.slow
def test_copy_is_identical(site, target, tmp_path, program):
    # Above this size, a client sends parts.
    values = load_every_type(site, 2 << 20) | load_every_type(site, 12 << 20)
    if program == "python":
        with Client(site.endpoint(), site.token()) as source, Client(target.endpoint(), target.token()) as client:
            assert client.import_records(source.export_records()).imported == len(values)
    else:
        export = Command(tmp_path, **site.env())("export").stdout
        assert Command(tmp_path, **target.env())("import", "-", "-ojson", stdin=export, timeout=600).json()["written"] == len(values)
    assert exported(target) == (values, exported(site)[1])


@pytest.fixture
def kv(site, tmp_path):
    """The plugin, on a tenant with a list that is exported in parts."""
    assert post(site, [{"key": "a", "value": ""}, *in_parts("jobs", "list", elements(MAX_JOINED + 1)), {"key": "z", "value": ""}]).is_success
    return Command(tmp_path, **site.env())


def export_across(kv, site, write):
    """Breaks an export within the list, after `write`. Returns the exit code, the output and the errors."""
    with Relay(site.members[0], 1 << 20) as relay, kv.background("export", "-f", "out", "-ojson", "--endpoint", relay.endpoint) as process:
        relay.wait_until_stalled()
        kv(*write)
        relay.cut()
        return process.wait(TIMEOUT), process.stdout.read(), process.stderr.read()


@pytest.mark.slow
def test_command_resumes_at_the_first_part(kv, site, tmp_path):
    assert "does not expire" in kv("ttl", "jobs").text
    assert "Redis port" in kv("get", "jobs", code=4).stderr
    assert "(83 elements)" in kv("mget", "a", "jobs", code=4).text
    expected = exported(site)
    code, summary, errors = export_across(kv, site, ("put", "a", "later"))
    assert code == 0, errors
    assert json.loads(summary)["resumed"] == 1
    assert joined((tmp_path / "out").read_bytes()) == expected


@pytest.mark.parametrize("write", [("pop", "jobs"), ("del", "jobs"), ("expire", "jobs", "1h")], ids=lambda words: words[0])
@pytest.mark.slow
def test_command_fails_if_the_list_changes_between_its_parts(kv, site, tmp_path, write):
    code, _, errors = export_across(kv, site, write)
    assert (code, b"revision-compacted" in errors, (tmp_path / "out").exists()) == (4, True, False), errors


@pytest.mark.slow
def test_python_client_resumes_at_the_first_part(site):
    words = elements(MAX_JOINED + 1)
    assert post(site, in_parts("jobs", "list", words)).is_success
    with Relay(site.members[0], 5_000) as relay, Client(relay.endpoint, site.token()) as client, ThreadPoolExecutor() as pool:
        records = pool.submit(list, client.export_records())
        relay.wait_until_stalled()
        relay.cut()
        assert [record.value for record in records.result()] == [compact(words)]
