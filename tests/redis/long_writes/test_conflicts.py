"""A write that has read many keys succeeds although they keep expiring, or REST keeps changing one of them."""

import pytest
from harness.programs import repeatedly
from harness.redis_group import RedisGroup
from harness.redis_wire import Wire

from ..test_long_writes import READ_MANY

#: The keys expire one by one for longer than the request timeout.
EXPIRY_SPAN_MS = 150_000
#: The number of keys of a short and of a long write.
SIZES = {"short": 6_000, "long": 12_000}
DELETE_ALL = """
local keys, deleted = redis.call('KEYS', 'cache:*'), 0
for first = 1, #keys, 1000 do deleted = deleted + redis.call('DEL', unpack(keys, first, math.min(first + 999, #keys))) end
return {#keys, deleted}
"""


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with RedisGroup(tmp_path_factory.mktemp("conflicts"), size=1, flags=["--memory-limit=1Gi"]) as started:
        started.use_longest_timeout()
        yield started


def expiring_keys(wire, count):
    keys = [f"cache:{number}" for number in range(count)]
    wire.pipeline(*(["SET", key, "v", "PX", EXPIRY_SPAN_MS * (count - number) // count] for number, key in enumerate(keys)))
    return keys


@pytest.mark.parametrize("size", [pytest.param("short", marks=pytest.mark.slow), "long"])
def test_script_deletes_keys_that_expire_meanwhile(node, size):
    wire = Wire(node.new_tenant())
    neighbour = Wire(node.new_tenant())
    expiring_keys(wire, SIZES[size])

    with repeatedly(lambda: neighbour("INCR n"), 0.01):
        reply = wire("EVAL", DELETE_ALL, 0)
    assert reply == [reply[0]] * 2, reply
    assert wire.pipeline("DBSIZE", "SET cache:0 v", "GET cache:0") == [":0", "+OK", b"v"]


@pytest.mark.slow
def test_transaction_keeps_exactly_the_keys_that_it_has_found(node):
    wire = Wire(node.new_tenant())
    keys = expiring_keys(wire, SIZES["long"])

    replies = wire.pipeline("MULTI", ["UNLINK", *keys[::2]], *(["PERSIST", key] for key in keys[1::2]), "EXEC")[-1]
    assert isinstance(replies, list), replies
    assert sorted(wire("KEYS *")) == sorted(key.encode() for key, reply in zip(keys[1::2], replies[1:], strict=True) if reply == ":1")


def test_long_write_succeeds_while_rest_changes_its_key(node):
    tenant = node.new_tenant()
    wire = Wire(tenant)
    assert node.request("PUT", "keys/hot", tenant.name, content="first").is_success

    with repeatedly(lambda: node.request("PUT", "keys/hot", tenant.name, content="later").raise_for_status()):
        reply = wire.pipeline("MULTI", READ_MANY, "GET hot", "COPY hot copy", "EXEC")[-1]
    assert reply == [":0", wire("GET copy"), ":1"]
