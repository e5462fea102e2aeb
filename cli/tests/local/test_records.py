"""get, put, del, ls and usage."""

import json
import subprocess

import pytest
from harness.cli.imports import load
from harness.cli.streams import finish
from harness.group import Group
from harness.programs import TIMEOUT

KEYS = ["..", ".", "a/../b", "a//b", "/a/", "-x", "--all", " a b ", "a+b%2F?c#d&e=f", "ключ/日本🙂", "a\x1b[2J\n\t\x7f\u202e"]


def keys(group):
    return [item["key"] for item in group.request("GET", "keys", params={"limit": 1000}).json()["items"]]


def test_unusual_keys_stay_intact(kv, group):
    for key in KEYS:
        kv("put", "--", key, key)
        assert kv("get", "--", key).text == group.item(key)["value"] == key
    assert [item["key"] for item in kv("ls", "-r", "-o", "json").json_lines()] == keys(group) == sorted(KEYS)
    listed = kv("ls", "-r").text.splitlines()
    assert len(listed) == len(KEYS)
    assert r"a\u{1b}[2J\n\t\u{7f}\u{202e}" in listed
    for index, key in enumerate(KEYS):
        kv("del", "--", key)
        assert keys(group) == sorted(KEYS[index + 1 :])


def test_value_is_exact_in_a_pipe_and_escaped_on_a_terminal(kv, group, tmp_path):
    value = bytes(range(256)) + b"\r\n"
    (tmp_path / "value").write_bytes(value)
    for arguments in [("-f", "value"), ("-",), ("-f", "-"), ()]:
        kv("put", "binary", *arguments, stdin=value)
        assert kv("get", "binary").stdout == value
        assert group.item("binary")["kind"] == "bytes"
        kv("del", "binary")
    kv("put", "mixed", b"a\x1b]0;title\x07\xff\xc2\x9b\nb")
    assert finish(kv.on_terminal("get", "mixed")) == (0, "a\\u{1b}]0;title\\u{7}\\xff\\u{9b}\r\nb\r\n")
    for text in ["", "-5", "-1.5", "line\n"]:
        kv("put", "text", text)
        assert (kv("get", "text").text, group.item("text")["kind"]) == (text, "string")


def test_types_and_numbers_are_kept(kv, group):
    document = '{"n": 12345678901234567890.123456789012345678901,\r\n "e": 1E2}'
    kv("put", "doc", document, "--type", "JSON")
    assert kv("get", "doc").text == document
    envelope = json.loads(kv("get", "doc", "-o", "json").stdout, parse_float=str)
    assert (envelope["kind"], envelope["value"]) == ("json", {"n": "12345678901234567890.123456789012345678901", "e": "1E2"})
    for encoding in ["utf-8-sig", "utf-16"]:
        kv("put", "doc", "--type", "json", stdin=document.encode(encoding))
        assert kv("get", "doc").text == document
    kv("put", "counter", "--type", "counter", stdin="-9223372036854775808\r\n")
    assert group.request("POST", "counters/counter", json={"add": 1}).status_code == 200
    assert kv("get", "counter").text == "-9223372036854775807"
    kv("put", "list", '["a"]', "--type", "list")
    assert group.request("POST", "lists/list", json={"op": "push", "values": ["b"]}).status_code == 200
    assert kv("get", "list").json() == kv("get", "list", "-o", "json").json()["value"] == ["a", "b"]
    kv("put", "image", "x", "--type", "image/png")
    assert group.item("image")["content_type"] == "image/png"


def test_ttl_metadata_and_conditions(kv, group):
    first = kv("put", "a", "1", "--if-absent", "--ttl", "1h", "--meta", "Owner=Zoë=1", "-o", "json").json()
    record = group.item("a")
    assert first == {"key": "a", "revision": record["revision"], "created": True}
    assert record["meta"] == {"owner": "Zoë=1"}
    assert 3000 < record["ttl_seconds"] <= 3600
    kv("put", "a", "2", "--if-absent", code=4)
    kv("put", "a", "2", "--if-revision", first["revision"] + 1, code=4)
    kv("del", "a", "--if-revision", first["revision"] + 1, code=4)
    assert group.item("a")["value"] == "1"
    assert "replaced" in kv("put", "a", "2", "--if-revision", first["revision"], "--ttl", "0", "--meta", "a_b=é").text
    assert (group.item("a")["meta"], group.item("a")["expires_at"]) == ({"a_b": "é"}, None)


def test_invalid_put_changes_nothing(kv, group):
    kv("put", "a", "old")
    for arguments, message in [
        ((), "the value is missing"),
        (("--if-absnt",), "--if-absnt"),
        (("x", "--ttl", "soon"), "--ttl"),
        (("x", "--ttl", "-5"), "--ttl"),
        (("x", "--type", "jsn"), "--type"),
        (("{", "--type", "json"), "JSON"),
        (("x", "--meta", "a"), "NAME=TEXT"),
        (("x", "--meta", "a=1", "--meta", "A=2"), "twice"),
        (("x", "--meta", "a=1\n2"), "line breaks"),
        (("-f", "absent"), "-f absent"),
        (("-f", "."), "directory"),
        (("-f", "/dev/zero"), "larger than 8.00 MiB"),
    ]:
        assert message in kv("put", "a", *arguments, code=2).stderr
    for size in [(1 << 20) + 1, 8 << 20]:
        assert "value-too-large" in kv("put", "a", stdin=b"x" * size, code=2).stderr
    code, output = finish(kv.on_terminal("put", "a"))
    assert (code, "the value is missing" in output) == (2, True)
    assert group.item("a")["value"] == "old"


def test_put_from_a_terminal_says_that_it_waits(kv):
    terminal = kv.on_terminal("put", "a", "-")
    terminal.expect("Ctrl-D")
    terminal.sendline("typed")
    terminal.sendeof()
    assert (finish(terminal)[0], kv("get", "a").text) == (0, "typed\n")


def test_delete_of_a_range_shows_it_and_asks(kv, group):
    load(group, dict.fromkeys(["a", "a/1", "a/2", "b"], "x"))
    for arguments in [("--prefix", "", "--yes"), ("", "--yes"), ("--yes",), ("a", "--all", "--yes"), ("--prefix", "a/")]:
        kv("del", *arguments, code=2, stdin="y\n")
    assert f"of tenant acme at 127.0.0.1:{group.members[0].data}" in kv("del", "--all", code=2, stdin="y\n").stderr
    assert kv("del", "--prefix", "a/", "--dry-run", "--yes", "-o", "json").json() == {"would_delete": 2}
    assert kv("del", "--all", "--dry-run", "-o", "json").json() == {"would_delete": 4}
    assert kv("del", "a", "--dry-run", "-o", "json").json() == {"would_delete": 1}
    for answer, code, left in [("", 1, ["a", "a/1", "a/2", "b"]), ("y", 0, ["a", "b"])]:
        terminal = kv.on_terminal("del", "--prefix", "a/")
        terminal.expect_exact('delete 2 keys with the prefix "a/" of tenant acme at ')
        terminal.expect_exact("(a/1, a/2)")
        terminal.sendline(answer)
        assert (finish(terminal)[0], keys(group)) == (code, left)
    assert "does not exist" in kv("del", "a/1", code=3).stderr
    assert kv("del", "a/1", "--ignore-not-found", "-o", "json").json()["deleted"] == 0
    assert kv("del", "--all", "--yes", "-o", "json").json()["deleted"] == 2
    assert keys(group) == []


@pytest.mark.parametrize(("rule", "arguments", "left"), [("w:a/", ("--prefix", "a/"), ["b"]), ("w", ("--all",), [])])
def test_delete_of_a_range_needs_no_read_scope(kv, group, rule, arguments, left):
    load(group, {"a/1": "x", "b": "x"})
    writer = kv.with_env(KVFLEET_TOKEN=kv("token", "create", "writer", "--allow", rule).text)
    writer("del", *arguments, "--yes")
    assert keys(group) == left


def test_ls_merges_folders_and_follows_cursors(kv, group):
    names = [f"n/{index:04}{'/x' if index % 3 == 0 else ''}" for index in range(2500)]
    load(group, dict.fromkeys(["a:b", *names], "x"))
    assert kv("ls").text == "a:b\nn/\n"
    assert kv("ls", "n/").text.splitlines() == [name.removesuffix("x") for name in names]
    assert kv("ls", "-r", "n/").text.splitlines() == names
    assert kv("ls", "a", "--delimiter", ":", "-o", "json").json_lines() == [{"prefix": "a:"}]
    assert (kv("ls", "n/", "--count").text, kv("ls", "absent").text) == ("2500\n", "")
    for limit in [1, 1000, 1001, 2500]:
        result = kv("ls", "-r", "n/", "--limit", limit)
        assert (result.text.splitlines(), "more entries" in result.stderr) == (names[:limit], limit < 2500)
    header, record, folder = (line.split() for line in kv("ls", "-l").text.splitlines())
    assert (header[0], record[:2], folder[::4]) == ("KIND", ["string", str(group.item("a:b")["revision"])], ["folder", "n/"])
    with kv.background("ls", "-r", "-o", "json") as process:
        process.stdout.close()
        assert (process.wait(TIMEOUT), process.stderr.read()) == (0, b"")
    with open("/dev/full", "wb") as full, kv.background("ls", stdout=full, stderr=subprocess.DEVNULL) as process:
        assert process.wait(TIMEOUT) == 1
    assert "deleted about 2,500 keys" in kv("del", "--prefix", "n/", "-y").text
    assert kv("ls", "--count", "-o", "json").json() == {"count": 1}


def test_usage_shows_quotas(kv):
    kv("put", "key", "value")
    assert kv("usage", "-o", "json").json()["storage"]["used"] == 8
    text = kv("usage").text
    assert "1 of 1,000,000 (0%)" in text
    assert ["Max", "list", "length:", "10,000"] in map(str.split, text.splitlines())


def test_usage_shows_the_settings_in_force(command, tmp_path):
    with Group(tmp_path / "group", [{"name": "acme", "consistency": "leader"}], redis=True) as group:
        kv = command.with_env(**group.env())
        assert kv("usage", "-o", "json").json() == group.request("GET", "usage").json()
        assert ["Consistency:", "leader"] in map(str.split, kv("usage").text.splitlines())
