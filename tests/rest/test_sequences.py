"""`Idempotency-Key` with `KV-Sequence`: every write is applied once, and a retry gets the first response."""

import itertools
import uuid

import pytest
from harness.group import STABLE_LEADER, Group
from harness.programs import wait_for

TENANTS = [
    {"name": "acme", "grants": [{"name": "writer", "rules": [{"scopes": ["write"], "prefix": ""}]}]},
    {"name": "other"},
    {"name": "full", "quota": {"keys": 1}},
    {"name": "cache", "quota": {"keys": 2}, "eviction": "LeastRecentlyUsed"},
]
DESCRIBING_HEADERS = ["ETag", "KV-Revision", "KV-Existed", "KV-Expires", "Location", "Preference-Applied"]


@pytest.fixture(scope="module")
def group(tmp_path_factory):
    with Group(tmp_path_factory.mktemp("group"), tenants=TENANTS, size=3, flags=[STABLE_LEADER]) as started:
        wait_for("level 11", lambda: all(started.admin("GET", "members", one).json().get("level") == 11 for one in started.members))
        yield started


class Slot:
    def __init__(self, group, tenant=None):
        self.group, self.tenant, self.key, self.sequences = group, tenant, str(uuid.uuid4()), itertools.count(1)

    def next(self, method, resource, headers=None, **options):
        """Returns a function that sends one attempt of a new request, each time to the next member."""
        headers = {"Idempotency-Key": self.key, "KV-Sequence": str(next(self.sequences)), **(headers or {})}
        members = itertools.cycle(self.group.members)
        return lambda: self.group.request(method, resource, self.tenant, next(members), headers, **options)


def observed(response):
    return response.status_code, response.content, [response.headers.get(name) for name in DESCRIBING_HEADERS]


def refusal(response):
    return response.status_code, response.json()["code"], response.json().get("pointer")


def put_many(group, prefix, count):
    for start in range(0, count, 1000):
        operations = [{"op": "put", "key": f"{prefix}{number}", "value": 1} for number in range(start, min(count, start + 1000))]
        group.request("POST", "batch", json={"ops": operations}).raise_for_status()


def test_retry_of_every_write_gets_the_first_response_and_changes_nothing(group):
    slot = Slot(group)
    put_many(group, "small/", 3)
    put_many(group, "large/", 1001)
    for status, key, method, resource, options in [
        (201, "a", "PUT", "keys/a?ttl=1h", {"content": "x" * 100_000, "headers": {"If-None-Match": "*"}}),
        (200, "a", "PUT", "keys/a", {"json": {"n": 1}, "headers": {"Prefer": "return=representation"}}),
        (200, "a", "PATCH", "keys/a?ttl=1h", {}),
        (204, "a", "DELETE", "keys/a", {}),
        (204, "b", "DELETE", "keys?key=b", {}),
        (201, "c", "PUT", "keys/c?timestamp=2025-01-01T00:00:00Z", {"content": "x"}),
        (201, "d", "POST", "keys", {"json": {"key": "d", "value": 1}}),
        (200, "e", "POST", "counters/e", {"json": {"add": 1}}),
        (201, "f", "POST", "lists/f", {"json": {"op": "push", "values": ["x"]}}),
        (200, "g", "POST", "batch", {"json": {"atomic": False, "ops": [{"op": "put", "key": "g", "value": 1}] * 1000}}),
        (200, "h", "POST", "txn", {"json": {"if": [{"key": "h", "exists": False}], "then": [{"op": "put", "key": "h", "value": 1}]}}),
        (200, "small/0", "DELETE", "keys?prefix=small/", {}),
        (202, "large/0", "DELETE", "keys?prefix=large/", {}),
        (200, "none/0", "DELETE", "keys?prefix=none/", {}),
    ]:
        send = slot.next(method, resource, **options)
        first = send()
        assert first.status_code == status, (resource, first.text)
        assert observed(send()) == observed(first), resource
        later = group.request("PUT", f"keys/{key}", content="later").raise_for_status()
        assert observed(send()) == observed(first), resource
        assert group.request("GET", f"keys/{key}").headers["ETag"] == later.headers["ETag"], resource


def test_earlier_or_changed_request_is_refused(group):
    slot = Slot(group)
    earlier, latest = (slot.next("PUT", "keys/ordered", content=value) for value in "12")
    assert latest().status_code == 201
    assert refusal(earlier()) == (422, "idempotency-mismatch", "KV-Sequence")

    headers = {"Idempotency-Key": slot.key, "KV-Sequence": "2"}
    for changed, value in [({}, "3"), ({"If-None-Match": "*"}, "2")]:
        response = group.request("PUT", "keys/ordered", headers=headers | changed, content=value)
        assert refusal(response) == (422, "idempotency-mismatch", "Idempotency-Key")
    assert group.request("GET", "keys/ordered").text == "2"
    assert group.request("PUT", "keys/ordered", "other", headers=headers | {"KV-Sequence": "1"}, content="1").status_code == 201


def test_retry_is_not_refused_by_a_quota_that_has_filled(group):
    put = Slot(group, "full").next("PUT", "keys/first", content="x")
    first = put()
    assert Slot(group, "full").next("DELETE", "keys/first")().headers["KV-Existed"] == "true"
    group.request("PUT", "keys/second?ack=all", "full", content="x").raise_for_status()
    assert (first.status_code, observed(put())) == (201, observed(first))


def test_retry_evicts_nothing_from_a_cache(group):
    slot = Slot(group, "cache")
    for key in "abc":
        put = slot.next("PUT", f"keys/{key}", content="x")
        assert observed(put()) == observed(put())
    keys = [item["key"] for item in group.request("GET", "keys", "cache").json()["items"]]
    assert len(keys) == 2 and "c" in keys


def test_write_only_token_gets_no_record(group):
    headers = {"Authorization": f"Bearer {group.token(grant='writer')}", "Prefer": "return=representation"}
    put = Slot(group).next("PUT", "keys/blind", headers, content="x")
    assert [(response.status_code, response.content) for response in (put(), put())] == [(201, b"")] * 2


def test_retry_is_safe_below_level_11_and_after_the_level_has_risen(tmp_path):
    with Group(tmp_path, flags=["--hold-level=true"]) as held:
        add = Slot(held).next("POST", "counters/n", json={"add": 1})
        first = add()
        assert (first.status_code, observed(add())) == (200, observed(first))
        put_many(held, "range/", 1)
        delete = Slot(held).next("DELETE", "keys?prefix=range/")
        assert delete().json()["deleted"] == 1
        put_many(held, "range/", 1)
        assert (delete().status_code, delete().json()["outcome"]) == (422, "unknown")
        fenced = held.request("POST", "batch", json={"if": [{"key": "n", "create_revision": 1}], "ops": []})
        assert (fenced.status_code, fenced.json()["code"]) == (501, "not-yet-supported")

        held.members[0].kill()
        held.flags = []
        held.resume(*held.members)
        wait_for("level 11", lambda: held.admin("GET", "members").json().get("level") == 11)
        assert observed(add()) == observed(first)
        assert delete().status_code == 422
        assert held.request("GET", "keys/range/0").status_code == 200
