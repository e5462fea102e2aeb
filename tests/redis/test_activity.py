"""Costs by tenant, slow requests and hot keys, for REST and Redis."""

import json
import time

from harness.programs import wait_for
from harness.redis_group import RedisGroup, issue
from harness.redis_wire import Wire, kinds

#: Runs for at least 20 ms on any machine, and writes its argument to its key, if it has one.
SLOW_SCRIPT = """
local function now() local time = redis.call('time') return time[1] * 1000000 + time[2] end
local start = now()
for _ = 1, 1000 do
  for _ = 1, 200000 do end
  if now() - start > 20000 then break end
end
return KEYS[1] and redis.call('set', KEYS[1], ARGV[1])
"""
VALUE = "secret-value"


def run_slowly(wire, *keys):
    assert wire("EVAL", SLOW_SCRIPT, len(keys), *keys, VALUE) in ("+OK", "$-1")


def send_slowly(group, tenant, method, resource, body, member=None):
    def parts():
        yield body[:1].encode()
        time.sleep(0.05)
        yield body[1:].encode()

    # A loaded member may begin the request only after the pause.
    def is_logged():
        headers = {"Content-Type": "application/json"}
        assert group.request(method, resource, tenant.name, member, headers, content=parts()).is_success
        entries = activity(group, tenant, member)["slowRequests"]
        return next((entry for entry in entries if entry["operation"].startswith(method)), None)

    return wait_for("a slow request", is_logged)


def activity(group, tenant, member=None):
    response = group.request("GET", "activity", tenant.name, member, {"Authorization": f"Bearer {tenant.token}"})
    assert response.is_success, response.text
    return response.json()


def scripts(wire):
    """Returns the scripts in the slow log. Any other command may be slow on a loaded machine."""
    return [entry for entry in wire("SLOWLOG GET -1") if entry[3][0] == b"EVAL"]


def total_cost(group, tenant, member, field):
    minutes = group.admin("GET", "activity", member).json()["minutes"]
    return sum(cost[field] for minute in minutes for cost in minute["tenants"] if cost["name"] == tenant.name)


def test_slowlog_has_the_format_of_redis_and_no_value(group, tenant, new_tenant):
    wire = Wire(tenant)
    run_slowly(wire, b"first\xff")
    run_slowly(wire, "second")

    newer, older = scripts(Wire(tenant.through(group.leader())))
    assert [newer[3], older[3]] == [[b"EVAL", b"second"], [b"EVAL", b"first\xff"]]
    assert int(newer[0][1:]) > int(older[0][1:]) and int(newer[2][1:]) >= 10_000
    assert abs(int(newer[1][1:]) - time.time()) < 3600
    assert newer[4:] == ["{}:{}".format(*wire.socket.getsockname()).encode(), b"tenant"]
    assert scripts(Wire(new_tenant())) == []

    seen = activity(group, tenant, group.leader())
    entry = next(entry for entry in seen["slowRequests"] if entry["key"] == "second")
    assert entry["computeUs"] >= 10_000 and entry["commitUs"] > 0
    assert entry["waitUs"] + entry["computeUs"] + entry["commitUs"] == entry["totalUs"]
    assert VALUE not in json.dumps(seen)

    assert [len(wire(f"SLOWLOG GET {count}")) for count in (0, 1)] == [0, 1]
    assert kinds(wire.pipeline("SLOWLOG GET -2", "SLOWLOG GET x", "SLOWLOG GET 1 2", "SLOWLOG")) == ["-ERR"] * 4
    assert wire.pipeline("MULTI", "SLOWLOG RESET", "SLOWLOG LEN", "EXEC")[3] == ["+OK", ":0"]
    assert scripts(wire) == []


def test_slow_rest_request_is_logged_by_the_member_that_serves_it(group, tenant):
    follower, other = group.followers()
    batch = json.dumps({"ops": [{"op": "put", "key": key, "value": VALUE, "kind": "string"} for key in ("b/1", "b/2")]})

    entry = send_slowly(group, tenant, "POST", "batch", batch, follower)
    assert (entry["operation"], entry["key"], entry["caller"]) == ("POST batch", "b/1", "grant:admin")
    assert entry["bytes"] > len(batch) and entry["computeUs"] > 0 and entry["commitUs"] > 0
    assert entry["address"].startswith("127.")
    assert activity(group, tenant, other)["slowRequests"] == []

    entry = send_slowly(group, tenant, "PUT", "keys/" + "k" * 255 + "é", '"v"', follower)
    assert (entry["operation"], entry["key"]) == ("PUT keys", "k" * 255)


def test_credential_sees_only_what_its_rules_allow(group, tenant):
    limited = issue(group, tenant, "in:", "read", "write")
    owner, wire = Wire(tenant), Wire(limited)
    for keys in (["in:a"], ["out"], []):
        run_slowly(owner, *keys)
    run_slowly(wire, "in:b")
    owner.pipeline(*["GET out"] * 20, *["GET in:a"] * 10)

    own, foreign = scripts(wire)
    assert (own[3][1], foreign[3][1], foreign[4:]) == (b"in:b", b"in:a", [b"", b""])
    assert own[5].startswith(b"token:")
    assert wire("SLOWLOG LEN") == f":{len(wire('SLOWLOG GET -1'))}"
    seen = activity(group, limited, group.leader())
    assert all(entry["key"].startswith("in:") for entry in seen["slowRequests"])
    assert (seen["hotKeys"], seen["keyedRequests"]) == ([{"key": "in:a", "reads": 10, "writes": 1}], 11)

    reader, writer = (Wire(issue(group, tenant, "", scope)) for scope in ("read", "write"))
    assert writer.pipeline("SLOWLOG GET", "SLOWLOG LEN") == [[], ":0"]
    assert kinds(one("SLOWLOG RESET") for one in (wire, reader, writer)) == ["-NOPERM"] * 3
    assert [entry[5] for entry in scripts(reader)] == [own[5], *[b"tenant"] * 3]


def test_hot_key_is_found_among_others(group, tenant, new_tenant):
    leader = group.leader()
    Wire(tenant).pipeline(*(f"GET {'hot' if number % 2 else number}" for number in range(4000)))
    for _ in range(3):
        assert group.request("PUT", "keys/rest", tenant.name, group.entry(), content="v").is_success

    hottest = activity(group, tenant, leader)["hotKeys"][0]
    assert hottest["key"] == "hot" and 1000 < hottest["reads"] < 3000
    assert 1000 < total_cost(group, tenant, leader, "hottestKeyRequests") < 3000
    assert activity(group, tenant, group.entry())["hotKeys"] == [{"key": "rest", "reads": 0, "writes": 3}]
    assert activity(group, new_tenant(), leader)["hotKeys"] == []


def test_blocking_requests_are_not_slow(group, tenant):
    leader = group.leader()
    assert Wire(tenant)("BLPOP queue 0.05") == "*-1"
    assert group.request("GET", "changes?timeout=50ms", tenant.name, leader).is_success

    operations = {entry["operation"] for entry in activity(group, tenant, leader)["slowRequests"]}
    assert not operations & {"BLPOP", "GET changes"}


def test_wait_for_the_rate_limit_counts_as_throttled(group, new_tenant):
    tenant = new_tenant(rateLimit={"requestsPerSecond": 20, "burst": 1, "bytesPerSecond": None})
    wire, leader = Wire(tenant), group.leader()

    def is_throttled():
        assert wire.pipeline(*["GET a"] * 3) == ["$-1"] * 3
        return total_cost(group, tenant, leader, "throttledUs") >= 10_000

    wait_for("the time throttled", is_throttled)


def test_costs_are_counted_once_and_only_the_admin_port_names_tenants(tmp_path):
    with RedisGroup(tmp_path, size=1) as group, group.other_shard() as other_shard:
        (member,) = group.members
        light, heavy = group.new_tenant(quotaKeys=2), group.new_tenant()
        statuses = [group.request("PUT", f"keys/{key}", light.name, other_shard, content="v" * 100).status_code for key in "abc"]
        assert statuses == [201, 201, 403]
        wire = Wire(heavy.through(other_shard))
        for _ in range(3):
            run_slowly(wire, "key")

        def cost(tenant, field):
            return total_cost(group, tenant, member, field)

        assert [cost(light, field) for field in ("requests", "refused", "scriptUs")] == [3, 1, 0]
        assert all(cost(light, field) >= 200 for field in ("receivedBytes", "sentBytes", "logBytes"))
        assert cost(light, "cpuUs") > 0 and cost(light, "writeUs") > 0
        assert cost(heavy, "requests") == 4 and cost(heavy, "cpuUs") >= cost(heavy, "scriptUs") >= 30_000
        forwarder = group.http.get(f"http://{other_shard.host}:{other_shard.metrics}/activity").json()
        assert forwarder["recent"]["tenants"] == [] and forwarder["recent"]["others"]["requests"] == 0

        named = group.admin("GET", "activity").json()
        assert named["usage"][0] == {"uid": "standalone", "name": light.name, "keys": 2, "storage": 202}
        assert named["isLeader"] and named["recent"]["signals"]["requests"]["count"] > 0
        anonymous = group.http.get(f"http://{member.host}:{member.metrics}/activity")
        assert anonymous.json()["recent"]["tenants"][0]["uid"] == "standalone"
        assert not any(text in anonymous.text for text in (light.name, heavy.name, '"name"'))

        assert kinds([Wire(issue(group, heavy, "in:", "read"))("GET out")]) == ["-NOPERM"]
        for caller in (f'tenant="{light.name}" caller="grant:admin"', f'tenant="{heavy.name}" caller="token:'):
            member.wait_for("the refusal's log line", lambda caller=caller: f"request refused {caller}" in member.log.read_text())


def test_recreated_tenant_starts_empty_and_activity_needs_no_leader(tmp_path):
    with RedisGroup(tmp_path, flags=["--tenant-metrics=5"]) as group:
        first = group.new_tenant()
        send_slowly(group, first, "PUT", "keys/old", '"v"')
        config = group.admin("GET", f"tenants/{first.name}").json()["config"]
        deletion = {"uid": config["uid"], "mode": "delete"}
        assert group.admin("DELETE", f"tenants/{first.name}", params=deletion).is_success
        wait_for("the deletion", lambda: group.admin("GET", f"tenants/{first.name}").status_code == 404)

        group.numbers = iter([0])
        second = group.new_tenant()
        assert second.name == first.name
        send_slowly(group, second, "PUT", "keys/new", '"v"')
        for member in group.members[1:]:
            member.kill()

        assert {entry["key"] for entry in activity(group, second)["slowRequests"]} - {None} == {"new"}
        # With tenant metrics, the metrics port names tenants.
        report = group.http.get(f"http://127.0.0.1:{group.members[0].metrics}/activity").json()
        assert second.name in {usage["name"] for usage in report["usage"]}
