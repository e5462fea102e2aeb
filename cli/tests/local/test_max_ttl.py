"""apply-max-ttl."""

from harness.group import Group
from harness.programs import wait_for
from harness.redis_group import RedisGroup
from harness.redis_wire import Wire

HOUR = 3600


def test_maximum_reaches_only_the_records_that_would_outlive_it(command, tmp_path):
    with Group(tmp_path / "group", [{"name": "acme"}, {"name": "other"}]) as group:
        kv = command.with_env(**group.env())
        assert "set ttl.max" in kv("apply-max-ttl", "--yes", code=2).stderr
        ops = [{"op": "put", "key": f"lasting/{number}", "value": "v"} for number in range(250)]
        ops += [{"op": "put", "key": key, "value": "v", "ttl": ttl, "meta": {"a": "b"}} for key, ttl in [("long", "48h"), ("short", "10m")]]
        ops += [{"op": "add", "key": "counter", "add": 7}, {"op": "push", "key": "list", "values": ["a"]}]
        for tenant in ("acme", "other"):
            for start in range(0, len(ops), 100):
                group.request("POST", "batch", tenant, json={"ops": ops[start : start + 100]}).raise_for_status()
        short = group.item("short")

        group.tenants[0]["ttl"] = {"max": "1h"}
        group.write_tenants()
        group.members[0].kill()
        group.resume(*group.members)
        wait_for("the maximum", lambda: group.request("GET", "usage").json()["limits"].get("ttlMaxMs"))

        def ttls(tenant=None):
            return [item["ttl_seconds"] for item in group.request("GET", "keys", tenant, params={"limit": 1000}).json()["items"]]

        assert kv("apply-max-ttl", "--dry-run", "-o", "json").json() == {"would_change": 253}
        assert "--yes" in kv("apply-max-ttl", code=2).stderr
        assert ttls().count(None) == 252

        assert kv("apply-max-ttl", "--yes", "-o", "json").json() == {"changed": 253}
        assert [0 < ttl <= HOUR for ttl in ttls()] == [True] * 254
        assert group.item("short")["expires_at"] == short["expires_at"]
        assert (group.item("long")["value"], group.item("long")["meta"], kv("get", "counter").text) == ("v", {"a": "b"}, "7")
        assert ttls("other").count(None) == 252
        assert "on 0 records" in kv("apply-max-ttl", "--dry-run").text


def test_maximum_reaches_every_kind_of_redis_key(command, tmp_path):
    with RedisGroup(tmp_path / "group", size=1) as group:
        tenant = group.new_tenant()
        wire = Wire(tenant)
        for first in range(0, 3000, 500):
            wire("HSET", "paged", *(part for field in range(first, first + 500) for part in (field, "v" * 1000)))
        wire.pipeline(["SET", b"\xff\x00", 1], "XADD stream * a 1", "SELECT 3", "SET elsewhere 1")
        group.put_tenant(tenant.name, group.admin("GET", f"tenants/{tenant.name}").json(), {"ttlMaxMs": HOUR * 1000})

        kv = command.with_env(KVFLEET_ENDPOINT=group.endpoint(tenant.name), KVFLEET_TOKEN=tenant.token)
        assert kv("apply-max-ttl", "--yes", "-o", "json").json() == {"changed": 4}
        *ttls, length = wire.pipeline("TTL elsewhere", "SELECT 0", "TTL paged", ["TTL", b"\xff\x00"], "TTL stream", "HLEN paged")
        assert [0 < int(ttl[1:]) <= HOUR for ttl in ttls if ttl != "+OK"] == [True] * 4
        assert length == ":3000"
