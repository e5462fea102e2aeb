"""A new JSON value that may be meant as a patch removes no field, unless the request names its kind."""

import json
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.group import Group

ORDER = {"state": "new", "total": 9, "customer": {"name": "Ann", "city": "Oslo"}}
STEPS = [{"op": "replace", "path": "/state", "value": "paid"}]
JSON = {"Content-Type": "application/json"}


@pytest.fixture(scope="module")
def group(tmp_path_factory):
    with Group(tmp_path_factory.mktemp("group"), tenants=[{"name": "acme"}, {"name": "other"}]) as started:
        started.request("PUT", "keys/order", "other", json={"unrelated": 1}).raise_for_status()
        yield started


def send(group, way, value, is_declared=False):
    update = {"op": "update", "key": "order", "value": value} | ({"kind": "json"} if is_declared else {})
    bodies = {
        "batch": {"ops": [update]},
        "batch/each": {"ops": [update], "atomic": False},
        "batch/twice": {"ops": [{"op": "update", "key": "order", "meta": {"by": "ann"}}, update]},
        "txn/then": {"then": [update]},
        "txn/else": {"if": [{"key": "order", "exists": False}], "else": [update]},
    }
    if way in bodies:
        return group.request("POST", way.partition("/")[0], json=bodies[way])
    headers = ({"Content-Type": way} if way else {}) | ({"KV-Kind": "json"} if is_declared else {})
    return group.request("PATCH", "keys/order", content=json.dumps(value), headers=headers)


@pytest.mark.parametrize(
    ("way", "status"),
    [
        *((way, 415) for way in ["application/json", "application/vnd.api+json", ""]),
        *((way, 400) for way in ["batch", "batch/each", "batch/twice", "txn/then", "txn/else"]),
    ],
)
def test_only_a_declared_value_removes_fields(group, way, status):
    for stored, value, cause in [
        (ORDER, {"state": "paid"}, "the field /total"),
        (ORDER, ORDER | {"customer": {"city": "Rome"}}, "the field /customer/name"),
        (ORDER, None, "the field /state"),
        (ORDER, STEPS, "JSON Patch"),
        ([1, 2], STEPS, "JSON Patch"),
    ]:
        group.request("PUT", "keys/order", json=stored).raise_for_status()
        response = send(group, way, value)
        assert (response.status_code, cause in response.text) == (status, True), response.text
        assert group.request("GET", "keys/order").json() == stored

        assert send(group, way, value, is_declared=True).status_code == 200
        assert group.request("GET", "keys/order").json() == value

    group.request("PUT", "keys/order", json=ORDER).raise_for_status()
    for value in [ORDER | {"state": "paid", "note": ""}, ORDER | {"note": "", "customer": None}]:
        assert send(group, way, value).status_code == 200
        assert group.request("GET", "keys/order").json() == value


@pytest.mark.parametrize("patch", [STEPS, '{"state":"paid"}', None], ids=["steps", "encoded twice", "null"])
def test_merge_patch_never_replaces_the_document(group, patch):
    group.request("PUT", "keys/order", json=ORDER).raise_for_status()
    assert send(group, "application/merge-patch+json", patch).json()["code"] == "unsupported-patch"
    assert group.request("GET", "keys/order").json() == ORDER


def test_retry_gets_its_response_after_the_document_has_grown(group):
    def update():
        return group.request("PATCH", "keys/retried", json={"a": 2}, headers={"Idempotency-Key": "once"})

    group.request("PUT", "keys/retried", json={"a": 1}).raise_for_status()
    first = update()
    group.request("PUT", "keys/retried", json={"a": 3, "b": 3}).raise_for_status()
    assert update().headers["KV-Revision"] == first.headers["KV-Revision"]
    assert group.request("GET", "keys/retried").json() == {"a": 3, "b": 3}


def test_concurrently_added_field_is_not_removed(group):
    def patch(value, headers):
        return group.request("PATCH", "keys/raced", json=value, headers=headers).status_code

    with ThreadPoolExecutor(4) as pool:
        for _ in range(40):
            group.request("PUT", "keys/raced", json={"state": "new"}).raise_for_status()
            added = pool.submit(patch, {"state": "new", "total": 9}, {"KV-Kind": "json"})
            statuses = set(pool.map(patch, [{"state": "paid"}] * 3, [JSON] * 3))
            assert (added.result(), statuses - {200, 415}) == (200, set())
            assert "total" in group.request("GET", "keys/raced").json()
