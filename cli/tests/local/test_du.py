"""Sizes in listings, and `du`."""

import json
import random
import signal

import pytest
import redis
from harness.cli.imports import load
from harness.group import Group
from harness.programs import TIMEOUT

TENANTS = [
    {"name": "acme", "quota": {"storage": "1Mi", "keys": 4000}},
    {"name": "other"},
    {"name": "slow", "rateLimit": {"requestsPerSecond": 1, "burst": 1}},
]


@pytest.fixture
def group(tmp_path):
    with Group(tmp_path / "group", TENANTS, flags=["--redis-page-above=16Ki"], redis=True) as started:
        yield started


def sizes(group, tenant=None, **params):
    page = group.request("GET", "keys", tenant, params={"sizes": "true", **params}).raise_for_status().json()
    assert [item for item in page["items"] if item.keys() & {"value", "value_base64", "meta"}] == []
    return {item["key"]: item["quota_bytes"] for item in page["items"]}


def test_sizes_of_every_kind_add_up_to_the_usage(kv, group):
    kv("put", "inline", "12345", "--meta", "owner=ann")
    kv("put", "separate", stdin=b"\xff" * 50_000)
    kv("incr", "counter")
    kv("push", "list", *["element" * 20] * 200)
    with redis.Redis(port=group.members[0].redis, password=group.token(), socket_timeout=TIMEOUT) as client:
        client.hset("flat", "field", "value")
        client.hset("paged", mapping={f"field {index}": "x" * 500 for index in range(600)})
        client.zadd("scores", {f"{index:0300}": index for index in range(600)})
    group.request("PUT", "keys/foreign", "other", content="abc").raise_for_status()

    # Values do not count against the size of the page.
    listed = sizes(group, max_bytes=100)
    assert list(listed) == ["counter", "flat", "inline", "list", "paged", "scores", "separate"]
    assert (listed["inline"], listed["separate"]) == (len("inline12345ownerann"), 50_008)
    assert listed["paged"] > 300_000
    assert sum(listed.values()) == group.request("GET", "usage").json()["storage"]["used"]
    assert sizes(group, "other") == {"foreign": 10}
    assert sizes(group, keys_only="true") == listed
    for params in [{}, {"keys_only": "true"}, {"sizes": "false"}]:
        assert "quota_bytes" not in group.request("GET", "keys", params=params).text
    assert group.request("GET", "keys?sizes=true&count=true").json()["pointer"] == "sizes"

    assert {row.split()[-1]: int(row.split()[-2]) for row in kv("ls", "-l", "--sizes").text.splitlines()[1:]} == listed
    assert kv("du", "-o", "json").json()["total"] == {"prefix": "", "bytes": sum(listed.values()), "keys": 7}
    assert "of that is in paged" in kv("du").text


def test_du_names_the_deep_folders_that_fill_each_quota(kv, group):
    uploads = {f"app/data/uploads/{index}/file": "x" * 30_000 for index in range(30)}
    sessions = {f"shop:web:session:{index:04}": "x" for index in range(2400)}
    load(group, uploads | sessions | {"app/config": "x", "app/data/index": "x" * 40_000, "shop:web:theme": "x"})

    summary, by_size, by_keys, keys = (part.splitlines() for part in kv("du", "--limit", 3).text.split("\n\n"))
    assert summary == [
        "Storage:   970.26 KiB, 94% of the quota of 1.00 MiB; 90% of that is in app/data/uploads/",
        "Keys:      2,433, 60% of the quota of 4,000; 98% of that is in shop:web:session:",
    ]
    assert [row.split()[-1] for row in by_size[2:]] == ["app/", "app/data/", "app/data/uploads/"]
    assert by_keys[3].split() == ["51.56", "KiB", "5%", "2,400", "60%", "shop:web:session:"]
    assert keys[2].split() == ["39.08", "KiB", "3%", "app/data/index"]
    assert "--delimiter" in kv("du", "shop:", "--delimiter", "/").stderr
    assert kv("du", "absent/", "-o", "json").json()["total"] == {"prefix": "absent/", "bytes": 0, "keys": 0}
    for flag in ["--limit=0", "--limit=1001", "--delimiter="]:
        assert flag.split("=")[0] in kv("du", flag, code=2).stderr


def test_du_equals_a_sum_over_every_folder(kv, group):
    rng = random.Random(1)
    records = {"k" + "".join(rng.choices("abé/:", k=rng.randint(1, 8))): "x" * rng.randrange(99) for _ in range(2500)}
    load(group, records)
    charges = {key: len(key.encode()) + len(value) for key, value in records.items()}

    for prefix, flags, delimiters in [("", [], "/:"), ("ka", [], "/:"), ("k/", ["--delimiter", "é"], "é")]:
        members = {}
        for key in filter(lambda key, prefix=prefix: key.startswith(prefix), charges):
            for end in range(len(prefix), len(key)):
                if key[end] in delimiters:
                    members.setdefault(key[: end + 1], set()).add(key)
        # Of the folders with the same keys, the deepest is shown.
        deepest = {frozenset(members[name]): name for name in sorted(members, key=len) if len(members[name]) > 1}
        folders = [{"prefix": name, "bytes": sum(map(charges.get, keys)), "keys": len(keys)} for keys, name in deepest.items()]
        largest = sorted((-size, key) for key, size in charges.items() if key.startswith(prefix))

        report = kv("du", prefix, *flags, "--limit", 100, "-o", "json").json()
        for measure in ["bytes", "keys"]:
            ranked = sorted(folders, key=lambda folder, measure=measure: (-folder[measure], folder["prefix"]))
            assert report[f"folders_by_{measure}"] == ranked[:100]
        assert report["keys_by_bytes"] == [{"key": key, "bytes": -size} for size, key in largest[:100]]
        assert report["complete"]


def test_sizes_follow_the_rules_of_a_credential_and_keys_stay_text(kv, group):
    load(group, {"carts/\x1b[2J\n/1": "x", "carts/\x1b[2J\n/2": "x", "secret/1": "x"})
    limited = kv.with_env(KVFLEET_TOKEN=kv("token", "create", "shop", "--allow=r:carts/", "--allow=w:secret/").text)
    for arguments in [("du",), ("du", "secret/"), ("ls", "-l", "--sizes", "secret/")]:
        denied = limited(*arguments, code=5)
        assert (denied.text, 'you may read the prefix "carts/"' in denied.stderr) == ("", True)

    text = limited("du", "carts/").text
    assert 'is in "carts/\\u{1b}[2J\\n/"' in text
    assert ("\x1b" in text, "secret" in text) == (False, False)


def test_du_waits_for_the_rate_limit_and_reports_a_partial_result_when_interrupted(command, group):
    operations = [{"op": "put", "key": f"k/{index:04}", "value": ""} for index in range(8000)]
    slow = command.with_env(**group.env("slow"))
    slow("batch", "-f", "-", stdin=json.dumps({"ops": operations}))

    terminal = slow.on_terminal("du")
    terminal.expect("[1-4],000/8,000 keys")
    terminal.kill(signal.SIGINT)
    terminal.expect("Partial: +the scan did not finish")
    terminal.expect(r"covers only the first \d,000 keys: the scan was interrupted")
    terminal.read()
    assert terminal.wait() == 1
