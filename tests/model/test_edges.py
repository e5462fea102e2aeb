"""Results that the model cannot predict, because they depend on a quota, on the clock or on a race."""

import json
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.command import Command
from harness.group import Group

NOW = int(time.time())


@pytest.fixture(scope="module")
def group(tmp_path_factory):
    with Group(tmp_path_factory.mktemp("edges"), [{"name": "acme"}, {"name": "small", "quota": {"storage": "2Ki"}}]) as started:
        yield started


def test_pop_from_an_empty_list_changes_only_a_given_expiry(group):
    revision = int(group.request("POST", "keys", json={"key": "empty", "value": []}).headers["KV-Revision"])
    plain, expiring = (group.request("POST", "lists/empty", json={"op": "pop", **ttl}).json() for ttl in ({}, {"ttl": 600}))
    assert [(one["values"], one["revision"], bool(one["expires_at"])) for one in (plain, expiring)] == [
        ([], revision, False),
        ([], revision + 1, True),
    ]


def test_import_skips_a_past_expiry_in_every_spelling(group, tmp_path):
    past = [
        NOW * 1000 - 5000,
        str(NOW * 1000 - 5000),
        NOW - 60,
        1,
        "2020-01-01T00:00:00Z",
        "2020-01-01 01:00 +0100",
        "1960-01-01T00:00:00Z",
    ]
    lines = "".join(json.dumps({"key": f"past/{at!r}", "value": "x", "expires_at": at}) + "\n" for at in [*past, 0, None])
    headers = {"Content-Type": "application/x-ndjson"}
    result = group.request("POST", "import", headers=headers, content=lines).json()
    assert (result.get("imported"), result.get("skipped")) == (2, len(past)), result
    Command(tmp_path, **group.env())("import", "-", "--yes", "--prefix=cli/", stdin=lines)
    assert group.request("GET", "keys?prefix=cli/&count=true").json()["count"] == 2
    seconds = json.dumps({"key": "future", "value": "x", "expires_at": NOW + 86_400})
    assert "not seconds" in group.request("POST", "import", headers=headers, content=seconds).text
    assert "millisec" in Command(tmp_path, **group.env())("import", "-", "--yes", "--from=ndjson", stdin=seconds, code=None).stderr


def test_new_expiry_of_a_list_needs_no_quota(group):
    assert group.request("POST", "lists/l", "small", json={"op": "push", "values": ["x"] * 1000}).status_code == 201
    assert group.request("PATCH", "keys/l?ttl=1h", "small").status_code == 200
    assert group.request("PUT", "keys/l", "small", headers={"KV-Kind": "list"}, json=["y"] * 1000).status_code == 204
    assert group.request("PATCH", "keys/l", "small", headers={"KV-Kind": "list"}, json=["z"] * 1000).status_code == 200


@pytest.mark.parametrize("size", [10, 20_000])
def test_response_has_the_record_of_its_own_write(group, size):
    def write(number):
        value, headers = str(number).ljust(size), {"Content-Type": "text/plain", "Prefer": "return=representation"}
        response = group.request("PATCH" if number % 2 else "PUT", "keys/contended", headers=headers, content=value)
        item = response.json()
        return item["value"] == value and response.headers["ETag"] == f'"{item["revision"]}"' == f'"{response.headers["KV-Revision"]}"'

    assert write(0)
    with ThreadPoolExecutor(12) as pool:
        assert all(pool.map(write, range(100)))
