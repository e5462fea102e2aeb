"""An import overwrites only with consent, and succeeds only if it has refused nothing."""

import pytest
from harness.cli.imports import counts, load, ndjson, run_import, values
from harness.group import Group
from harness.parts import in_parts

WRITER = {"name": "writer", "rules": [{"scopes": ["write"]}]}
#: Each takes another route: a batch, a single create, and an upload.
RECORDS = {
    "small": [{"key": "key", "value": "new"}],
    "above the batch size": [{"key": "key", "value": "x" * 70_000}],
    "in parts": in_parts("key", "list", ["a"], ["b"]),
}
#: The ways in which an import does not see existing keys before it writes.
SOURCES = {
    "pipe": lambda kv, group, text, *flags, code=0: kv("import", "-", *flags, stdin=text, code=code),
    "named pipe": lambda kv, group, text, *flags, code=0: kv("import", "/dev/stdin", *flags, stdin=text, code=code),
    "write-only token": lambda kv, group, text, *flags, code=0: run_import(kv.with_env(**group.env(grant="writer")), text, *flags, code=code),
}


@pytest.fixture(scope="module")
def group(tmp_path_factory):
    tenants = [{"name": "acme", "grants": [WRITER], "limits": {"maxBatchSize": "64Ki"}}, {"name": "other"}]
    with Group(tmp_path_factory.mktemp("group"), tenants) as started:
        yield started


@pytest.mark.parametrize("record", RECORDS)
@pytest.mark.parametrize("source", SOURCES)
def test_existing_key_is_overwritten_only_with_consent(kv, group, source, record):
    text = ndjson(RECORDS[record])
    for consent in ("--yes", "--on-conflict=overwrite"):
        load(group, {"key": "old"})
        assert "--on-conflict skip or overwrite" in SOURCES[source](kv, group, text, code=4).stderr
        assert values(group, prefix="key") == {"": "old"}

        SOURCES[source](kv, group, text, consent)
        assert values(group, prefix="key") != {"": "old"}
    assert values(group, "other") == {}


@pytest.mark.parametrize("source", ["pipe", "named pipe"])
@pytest.mark.parametrize(
    ("flags", "code", "expected"),
    [([], 4, (1, 0, 1)), (["--yes"], 0, (2, 0, 0)), (["--on-conflict=overwrite"], 0, (2, 0, 0)), (["--on-conflict=skip"], 0, (1, 1, 0))],
)
def test_dry_run_predicts_the_import_of_a_pipe(kv, group, source, flags, code, expected):
    load(group, {"predicted/old": "old"})
    group.request("DELETE", "keys/predicted/new")
    text = ndjson({"key": f"predicted/{name}", "value": "imported"} for name in ("old", "new"))
    assert counts(SOURCES[source](kv, group, text, *flags, "-ojson", "--dry-run", code=code)) == expected
    assert values(group, prefix="predicted/") == {"old": "old"}
    assert counts(SOURCES[source](kv, group, text, *flags, "-ojson", code=code)) == expected


def test_pipe_writes_new_keys_and_skips_stale_ones(kv, group):
    group.request("DELETE", "keys/fresh/stale", params={"timestamp": "2025-02-01T00:00:00Z"}).raise_for_status()
    records = [{"key": "fresh/stale", "value": "old", "timestamp": "2025-01-01T00:00:00Z"}, {"key": "fresh/new", "value": "1"}]
    assert kv("import", "-", stdin=ndjson(records)).text.startswith("1 record written, 1 skipped")
    assert values(group, prefix="fresh/") == {"new": "1"}


@pytest.mark.parametrize("flags", [[], ["--dry-run"]])
def test_refused_record_makes_the_result_incomplete(kv, flags):
    valid = ndjson([{"key": "partial", "value": "1"}])
    flags = [*flags, "--skip-invalid", "--yes", "-ojson"]
    for text, code in [(valid, 0), (valid + '{"key":"no value"}\n', 8)]:
        for result in (run_import(kv, text, *flags, code=code), kv("import", "-", *flags, stdin=text, code=code)):
            summary = result.json_lines()[-1]
            assert (summary["written"], summary["complete"]) == (1, code == 0)
