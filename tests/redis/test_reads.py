"""Read-only commands run beside the tenant's rounds."""

from concurrent.futures import ThreadPoolExecutor

from harness.redis_wire import Wire


def test_reads_of_every_size_see_the_connections_own_writes(tenant, new_tenant):
    """The sizes are within the budget of a task, within that of one run on a thread, and beyond it."""

    def check(tenant, name):
        wire = Wire(tenant)
        for size in (1, 5_000, 60_000):
            value = (tenant.name + name).encode().ljust(size, b"v")
            wire.pipeline(["SET", name, value], ["HSET", "shared", name, value])
            reads = [f"GET {name}", f"HGET shared {name}", f"MGET absent {name}"]
            assert wire.pipeline(*reads * 10) == [value, value, ["$-1", value]] * 10

    with ThreadPoolExecutor() as threads:
        list(threads.map(check, [tenant, tenant, new_tenant()], "aba"))


def test_rest_write_replaces_a_decoded_collection(group, tenant):
    wire, headers = Wire(tenant), {"Content-Type": "application/vnd.kv.hash+json"}
    for letter in "ab":
        assert group.request("PUT", "keys/h", tenant.name, headers=headers, json={"f": letter * 2_000}).is_success
        assert wire("HGET h f") == letter.encode() * 2_000


def test_read_reports_its_miss(tenant):
    wire, subscriber = Wire(tenant), Wire(tenant)
    assert wire("CONFIG SET notify-keyspace-events Em") == "+OK"
    subscriber("SUBSCRIBE __keyevent@0__:keymiss")
    assert wire("HGET absent f") == "$-1"
    assert subscriber("PING") == [b"message", b"__keyevent@0__:keymiss", b"absent"]
