"""`export` and `import --strip-prefix` copy a folder."""

from harness.cli.imports import counts, load, ndjson, run_import, stored, values
from harness.parts import in_parts


def test_copy_differs_only_in_the_prefix(kv, group):
    load(group, {"a/": "marker", "a/a/x": "nested", "ab": "outside"})
    kv("put", "a/é", "-", "--ttl=1h", "--meta=owner=ann", stdin=b"\xff\x00")
    kv("push", "a/jobs", "1", "2")
    before = stored(group)

    kv("import", "-", "--strip-prefix=a/", "--prefix=b/", stdin=kv("export", "a/").stdout)
    copies = {f"b{key[1:]}": record | {"key": f"b{key[1:]}"} for key, record in before.items() if key != "ab"}
    assert stored(group) == before | copies


def test_collection_in_parts_is_renamed(kv, group):
    run_import(kv, ndjson(in_parts("a/jobs", "list", ["1"], ["2"])), "--strip-prefix=a/")

    assert values(group) == {"jobs": ["1", "2"]}


def test_key_that_cannot_be_renamed_is_refused_before_any_write(kv, group):
    source = ndjson({"key": key, "value": "1"} for key in ("a/", "a/x", "b/x"))

    error = run_import(kv, source, "--strip-prefix=a/", code=2).stderr
    assert "removes the whole key" in error
    assert 'does not start with "a/"' in error
    assert values(group) == {}

    assert counts(run_import(kv, source, "--strip-prefix=a/", "--skip-invalid", "-ojson", code=8)) == (1, 0, 2)
    assert values(group) == {"x": "1"}
