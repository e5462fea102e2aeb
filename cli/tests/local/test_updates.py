"""TTLs, counters, lists, patches, batches, and the options of reads and writes."""

import base64
import json
import re
import time

import pytest
from harness.cli.imports import load
from harness.cli.streams import Lines, Relay
from harness.programs import TIMEOUT

pytestmark = pytest.mark.usefixtures("shared_group")


def test_ttl_is_set_shown_and_removed(kv, group):
    kv("put", "session", "ann", "--meta", "a=b")
    assert "expires in" in kv("expire", "session", "12h").text
    assert 0 < kv("ttl", "session", "-o", "json").json()["ttl_seconds"] <= 12 * 3600
    tomorrow = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 86400))
    kv("expire", "session", "--expires-at", tomorrow)
    for arguments in [(), ("",), (0,), (-1,), ("soon",), ("--expires-at", 0), ("--expires-at", ""), ("--expires-at", int(time.time()) + 99)]:
        kv("expire", "session", *arguments, code=2)
    assert group.item("session")["expires_at"] == tomorrow
    assert kv("persist", "session").text == "session does not expire\n"
    assert [group.item("session")[field] for field in ("value", "meta", "expires_at")] == ["ann", {"a": "b"}, None]
    for name in ("ttl", "persist", "pop"):
        assert '"absent" does not exist' in kv(name, "absent", code=3).stderr


def test_counter_keeps_its_bounds_digits_and_expiry(kv, group):
    key = "/a/../b+c"
    assert (kv("incr", key, "--ttl", "1h").text, kv("incr", key, -3, "--min", -2).text) == ("1\n", "-2\n")
    for arguments, code in [((-1, "--min", -2), 4), (("--max", -2), 4), (("--if-revision", 0), 4), (("",), 2), ((1.5,), 2), ((2**63,), 2)]:
        kv("incr", key, *arguments, code=code)
    assert kv("incr", key, 2**63 - 1, "-o", "json").json()["value"] == str(2**63 - 3)
    assert group.item(key)["expires_at"]
    kv("incr", "absent", "--if-exists", code=4)
    assert "needs the kind list" in kv("push", key, "x", code=4).stderr


def test_list_is_a_stack_or_a_queue(kv, group):
    kv("push", "jobs", "b", -1)
    kv("push", "jobs", "a\x1b", "--end", "head")
    assert "has 6 elements" in kv("push", "jobs", "-", stdin="c\r\n\r\né\r\n".encode("utf-16")).text
    assert "UTF-16 with a byte order mark" in kv("push", "jobs", "-", stdin="d\r\n".encode("utf-16-le"), code=2).stderr
    kv("push", "jobs", code=2)
    kv("push", "jobs", "-", code=2)
    assert (kv("pop", "jobs").text, kv("pop", "jobs", "--end", "head", "--count", 2).text) == ("é\n", "a\x1b\nb\n")
    assert kv("pop", "jobs", "--count", 9, "-o", "json").json()["values"] == ["", "c", "-1"]
    assert "is empty" in kv("pop", "jobs", code=3).stderr
    kv("push", "jobs", "lost")
    with Relay(group.members[0], 0) as relay, kv.background("pop", "jobs", "--endpoint", relay.endpoint) as process:
        relay.wait_until_stalled()
        process.stdout.close()
        relay.cut()
        assert (process.wait(TIMEOUT), b"after removing 1 element" in process.stderr.read()) == (1, True)


def test_patch_keeps_what_it_does_not_name(kv, group):
    kv("put", "order", '{"state":"new","total":9.90,"old":1}', "--type", "json", "--ttl", "1h", "--meta", "a=1", "--meta", "b_c=2")
    kv("patch", "order", "-", stdin='{"state":"paid"}'.encode("utf-8-sig"))
    kv("patch", "order", "--type", "json", '[{"op":"remove","path":"/old"}]', "--meta", "a=")
    kv("patch", "order", "--type", "json", '[{"op":"test","path":"/state","value":"new"}]', code=4)
    for arguments in [(), ("",), ("null",), ("[]",), ("{",), ("{}", "--type", "json"), ("--type", "value", "--ttl", "1h")]:
        kv("patch", "order", *arguments, code=2)
    assert kv("get", "order").text == '{"state":"paid","total":9.90}'
    revision = kv("patch", "order", "--meta", "b_c=", "--meta", "d=3", "-o", "json").json()["revision"]
    kv("patch", "order", "--type", "value", "[1]", "--if-revision", revision)
    record = group.item("order")
    assert (record["kind"], record["value"], record["meta"], bool(record["expires_at"])) == ("json", [1], {"d": "3"}, True)
    kv("patch", "absent", "{}", code=3)


def test_batch_and_transaction_succeed_only_in_full(kv):
    ops = [{"op": "add", "key": "hits", "add": 1}, {"op": "update", "key": "absent", "value": "x"}]
    assert "/ops/1" in kv("batch", stdin=json.dumps({"ops": ops}), code=3).stderr
    partial = kv("batch", json.dumps({"ops": ops, "atomic": False}), code=1)
    assert re.search("^absent +404", partial.text, re.MULTILINE)
    assert "1 applied, 1 rejected" in partial.stderr
    (kv.home / "txn.json").write_text(json.dumps({"if": [{"key": "lock", "exists": False}], "then": [{**ops[0], "key": "lock"}], "else": ops[:1]}))
    assert kv("txn", "-f", "txn.json", "-o", "json").json()["succeeded"]
    assert "`else` was applied" in kv("txn", "-f", "txn.json", code=4).stderr
    kv("batch", code=2)
    kv("batch", "-f", "txn.json", code=2)
    assert kv("mget", "lock", "absent", "hits", code=3).text.split() == ["KEY", "VALUE", "lock", "1", "hits", "2"]
    assert len(kv("mget", "lock", "absent", "--ignore-not-found", "-o", "json").json()["items"]) == 1


def test_mget_prints_whole_values_or_none(kv, group):
    value, keys = bytes(range(256)) * 4096, [f"big{index}" for index in range(7)]
    for key in keys:
        group.request("PUT", f"keys/{key}", content=value).raise_for_status()
    assert [base64.b64decode(one["value_base64"]) for one in kv("mget", *keys[:2], "-o", "json").json()["items"]] == [value] * 2
    assert kv("mget", *keys, code=2).text == ""


@pytest.mark.parametrize(
    ("kind", "before", "arguments", "after"),
    [
        ("counter", 0, ("incr", "once"), 1),
        ("list", [], ("push", "once", "a"), ["a"]),
        ("list", ["a", "b"], ("pop", "once"), ["a"]),
        ("json", [], ("patch", "once", "--type=json", '[{"op":"add","path":"/-","value":1}]'), [1]),
        ("counter", 0, ("batch", '{"ops":[{"op":"add","key":"once","add":1}]}'), 1),
    ],
)
def test_lost_response_is_retried_and_applied_once(kv, group, kind, before, arguments, after):
    kv("put", "once", json.dumps(before), "--type", kind)
    with Relay(group.members[0], 0) as relay, kv.background(*arguments, "--endpoint", relay.endpoint, "--request-timeout=1m") as process:
        relay.wait_until_stalled()
        relay.cut()
        assert process.wait(TIMEOUT) == 0
    assert kv("get", "once").json() == after


def test_unknown_outcome_survives_failed_retries_and_names_its_key(kv, group):
    relay = Relay(group.members[0], 0)
    with kv.background("incr", "sold", "--endpoint", relay.endpoint, "--request-timeout=2s") as process:
        with relay:
            relay.wait_until_stalled()
        assert process.wait(TIMEOUT) == 7
        [flag] = re.findall(r"--idempotency-key \w+", process.stderr.read().decode())
    assert kv("incr", "sold", *flag.split()).text == "1\n"
    kv("incr", "sold", 2, *flag.split(), code=2)
    kv("incr", "sold", "--endpoint", relay.endpoint, "--request-timeout=200ms", code=6)


def test_options_reach_the_member(kv, group):
    kv("put", "sensor", "x", "--timestamp", 20, "--ack", "all")
    kv("put", "sensor", "y", "--timestamp", 10, code=4)
    kv("del", "sensor", "--timestamp", 10, code=4)
    kv("del", "--all", "--yes", "--timestamp", 10, code=2)
    for read in [("get", "sensor"), ("mget", "sensor"), ("ls",), ("ls", "--count"), ("usage",)]:
        kv(*read, "--consistency", "bounded", "--max-staleness", "1m", "--min-revision", 1)
        kv(*read, "--consistency", "any", "--max-staleness", "1m", code=2)
    used, names = kv("usage", "-o", "json").json()["keys"]["used"], [f"n/{index:04}" for index in range(1500)]
    load(group, dict.fromkeys(names, ""))
    assert kv("ls", "n/", "--reverse", "--start", names[5], "--end", names[1400]).text.split() == names[1399:4:-1]
    assert kv("ls", "n/", "--count", "--start-after", names[99]).text == "1400\n"
    kv("del", "--prefix", "n/", "--yes", "--wait")
    assert kv("usage", "-o", "json").json()["keys"]["used"] == used
    kv("put", "sensor", "later")
    with kv.background("watch", "sensor", "--since-time", group.item("sensor")["updated_at"]) as process:
        assert Lines(process.stdout).next().endswith("put\tsensor\tlater")
