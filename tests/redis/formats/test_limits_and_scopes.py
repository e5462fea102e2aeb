"""A tenant's limits and a token's rules apply to bitmaps, HyperLogLogs and positions."""

from harness.redis_group import issue
from harness.redis_wire import Wire, kinds

SOURCES = ["SETBIT in:bits 9 1", "PFADD in:seen a b", "GEOADD in:map 1 2 a"]
STORES = [
    "BITOP NOT {}:1 in:bits",
    "PFMERGE {}:2 in:seen",
    "GEOSEARCHSTORE {}:3 in:map FROMMEMBER a BYRADIUS 1 m",
    "GEORADIUS in:map 1 2 1 km STORE {}:4",
]


def test_string_grows_to_the_value_size_and_no_further(new_tenant):
    wire = Wire(new_tenant(maxValueSize=2048))
    assert wire.pipeline("SETBIT a 16383 1", "SETRANGE b 2047 x") == [":0", ":2048"]
    beyond = ["SETBIT a 16384 0", "SETRANGE b 2047 xy", ["PFADD", "c", *range(1200)]]
    far = [f"SETBIT c {2**32 - 1} 1", f"SETRANGE c {2**29 - 1} x", f"BITFIELD c SET u1 {2**32 - 1} 1"]
    for reply in wire.pipeline(*beyond, *far):
        assert "spec.limits.maxValueSize" in reply
    assert wire.pipeline("STRLEN a", "STRLEN b", "EXISTS c") == [":2048", ":2048", ":0"]


def test_padding_counts_as_memory(tenant):
    script = "for i = 1, 60 do redis.call('SETBIT', i, 8e6, 1) end for i = 1, 60 do redis.call('DEL', i) end"
    reply = Wire(tenant)("EVAL", script, 0)
    assert "bytes of values and replies" in reply or "share of the member's memory" in reply


def test_pfcount_needs_no_write(group, tenant):
    owner, reader = Wire(tenant), Wire(issue(group, tenant, "", "read"))
    value = owner.pipeline("PFADD seen a b c", ["SET", "filler", "x" * (1 << 20)], "GET seen")[2]
    group.set_limits(tenant.name, quotaStorage=1 << 20)
    assert kinds(owner.pipeline("PFADD seen d", "PFCOUNT seen", "GET seen")) == ["-OOM", ":3", value]
    assert reader.pipeline("PFCOUNT seen", ["EVAL", "#!lua flags=no-writes\nreturn redis.call('PFCOUNT', 'seen')", 0]) == [":3", ":3"]


def test_sources_need_read_and_destinations_need_write(group, tenant):
    Wire(tenant).pipeline(*SOURCES)
    rules = [{"prefix": "in:", "scopes": ["read"]}, {"prefix": "out:", "scopes": ["read", "write"]}]
    wire = Wire(tenant, login=False)
    wire("AUTH", group.request("POST", "tokens", tenant.name, json={"name": "job", "rules": rules}).json()["token"])
    inward, outward = ([command.format(prefix) for command in STORES] for prefix in ("in", "out"))
    assert wire.pipeline(*outward, "GEORADIUS in:map 1 2 1 km") == [":2", "+OK", ":1", ":1", [b"a"]]
    assert set(kinds(wire.pipeline(*inward, *SOURCES, "BITOP OR in:bits in:absent", "LCS in:bits other"))) == {"-NOPERM"}
    assert set(kinds(Wire(issue(group, tenant, "", "write")).pipeline(*outward))) == {"-NOPERM"}


def test_read_only_script_cannot_store_a_search(tenant):
    wire, script = Wire(tenant), "#!lua flags=no-writes\nreturn redis.call(ARGV[1], 'in:map', 1, 2, 1, 'km', 'STORE', 'out')"
    wire.pipeline(*SOURCES)
    assert "read-only scripts" in wire("EVAL", script, 0, "GEORADIUS")
    assert "syntax error" in wire("EVAL", script, 0, "GEORADIUS_RO")
