"""Every REST write leaves a collection that the Redis port can read, or is rejected."""

import pytest
from harness.parts import in_parts, post, typed

STREAM = {"entries": {"1-0": ["tea", "3"]}, "state": {}}
#: A valid value, a command that reads it, and malformed values that have the same fields.
TYPES = {
    "hash": ({"tea": "3"}, "HGETALL k", [{"tea": 3}, {"tea": {"a": "3"}}]),
    "set": (["tea"], "SMEMBERS k", [[3], {"tea": "3"}]),
    "zset": ({"tea": 3}, "ZRANGE k 0 -1", [{"tea": "many"}, {"tea": [3]}]),
    "stream": (STREAM, "XRANGE k - +", [STREAM | {"entries": {"1-0": ["tea"]}}, STREAM | {"more": {}}]),
}


def writes(group, tenant, name):
    """Returns a function for each way to give the key `k` a new value."""
    media_type = typed(name)["content_type"]

    def send(method, resource, body, **headers):
        return group.request(method, resource, tenant.name, json=body, headers={"Content-Type": "application/json"} | headers)

    def put(value, key="k"):
        return {"op": "put", "key": key, "value": value, **typed(name)}

    def update(value, key="k", **fields):
        return {"op": "update", "key": key, "value": value, "kind": "json", **fields}

    def create(value):
        response = send("POST", "keys", put(value, "new") | {"op": "create"})
        group.request("DELETE", "keys/new", tenant.name)
        return response

    valid = TYPES[name][0]
    return {
        "PUT": lambda value: send("PUT", "keys/k", value, **{"Content-Type": media_type}),
        "POST": create,
        "PATCH": lambda value: send("PATCH", "keys/k", value),
        "PATCH with a kind": lambda value: send("PATCH", "keys/k", value, **{"KV-Kind": "json"}),
        "PATCH with the type": lambda value: send("PATCH", "keys/k", value, **{"Content-Type": media_type}),
        "merge patch": lambda value: send("PATCH", "keys/k", value, **{"Content-Type": "application/merge-patch+json"}),
        "JSON Patch": lambda value: send(
            "PATCH", "keys/k", [{"op": "replace", "path": "", "value": value}], **{"Content-Type": "application/json-patch+json"}
        ),
        "batch put": lambda value: send("POST", "batch", {"ops": [put(value)]}),
        "batch update": lambda value: send("POST", "batch", {"ops": [update(value, content_type="application/json")]}),
        "timed update": lambda value: send("POST", "batch", {"ops": [update(value, timestamp=1)], "atomic": False}),
        "update after a put": lambda value: send("POST", "batch", {"ops": [put(valid, "later"), update(value, "later")]}),
        "else branch": lambda value: send("POST", "txn", {"if": [{"key": "k", "exists": False}], "else": [update(value)]}),
        "import": lambda value: post(group, [{"key": "k", "value": value, **typed(name)}], tenant.name),
        "import in parts": lambda value: post(group, in_parts("k", name, value), tenant.name),
    }


@pytest.mark.parametrize("name", TYPES)
def test_rest_writes_only_what_redis_can_read(group, tenant, name):
    valid, command, malformed = TYPES[name]
    ways, client = writes(group, tenant, name), tenant.client()
    ways["PUT"](valid).raise_for_status()
    expected = client.execute_command(*command.split())

    if name == "set":
        # A merge patch is an object, so it cannot change an array.
        del ways["merge patch"]
    for way, write in ways.items():
        for value in malformed:
            response = write(value)
            assert (response.status_code, response.json().get("code")) == (400, "invalid-body"), (way, value, response.text)
        assert write(valid).is_success, way
        assert (client.type("k").decode(), client.execute_command(*command.split())) == (name, expected), way


def test_last_element_of_a_long_collection_is_checked(group, tenant):
    fields = {str(number): "v" for number in range(2500)}
    put = writes(group, tenant, "hash")["PUT"]
    assert 'an object of strings, such as {"tea":"3"}' in put(fields | {"last": 1}).json()["detail"]
    assert put(fields).is_success
