"""Every response that holds several records returns binary values byte for byte, wherever its 64 KiB chunks end."""

import base64
import json
import random

import pytest
from harness.member import clear

#: Sizes around a base64 block and a chunk, before and after encoding, and the default limit of a value.
BORDERS = [size + step for size in (3 << 10, 48 << 10, 64 << 10) for step in (-1, 0, 1)] + [1 << 20]
WHOLE = {"max_bytes": 8 << 20}


@pytest.fixture(scope="module")
def http(member):
    with member.http("acme") as client:
        yield client


@pytest.fixture(scope="module", params=[[2000] * 100, BORDERS], ids=["many", "borders"])
def stored(request, member):
    rng = random.Random(1)
    values = {f"binary/{number:03}": rng.randbytes(size) for number, size in enumerate(request.param)}
    with member.client("acme") as client:
        clear(client)
        for key, value in values.items():
            client.put(key, value)
        yield values
        clear(client)


def assert_identical(items, stored):
    assert sorted(item["key"] for item in items) == list(stored)
    assert [item["key"] for item in items if item["value_base64"] != base64.b64encode(stored[item["key"]]).decode()] == []


@pytest.mark.parametrize("query", [{}, {"reverse": "true"}, {"prefix": "binary/", "delimiter": "/"}])
def test_scan(http, stored, query):
    assert_identical(http.get("keys", params=WHOLE | query).raise_for_status().json()["items"], stored)


def test_get_of_several_keys(http, stored):
    assert_identical(http.get("keys", params=WHOLE | {"key": list(stored)}).raise_for_status().json()["items"], stored)


def test_batch_get(http, stored):
    assert_identical(http.post("batch/get", params=WHOLE, json={"keys": list(stored)}).raise_for_status().json()["items"], stored)


def test_export(http, stored):
    lines = map(json.loads, http.get("export").raise_for_status().text.splitlines())
    assert_identical([line for line in lines if "key" in line], stored)
