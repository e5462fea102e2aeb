"""status, top and slowlog name a costly or full tenant, without Kubernetes and with default settings."""

import re

import pytest
from harness.programs import repeatedly, wait_for
from harness.redis_group import RedisGroup, Tenant
from harness.redis_wire import Wire

SLOW_SCRIPT = "local n = 0 for i = 1, 3000000 do n = n + 1 end return n"
HOSTILE = "report\x1b[2J\nHot keys"


@pytest.fixture(scope="module")
def store(tmp_path_factory):
    tenants = [
        {"name": "web"},
        {"name": "lua"},
        {"name": "full", "quota": {"keys": 10}},
        {"name": "cache", "quota": {"keys": 10}, "eviction": "LeastRecentlyUsed"},
    ]
    with RedisGroup(tmp_path_factory.mktemp("store"), size=1, tenants=tenants) as group:
        yield group


def redis(store, tenant):
    member = store.members[0]
    return Wire(Tenant(tenant, store.token(tenant), (member.host, member.redis)))


def test_few_slow_scripts_outrank_many_fast_requests(command, store):
    def blamed():
        diagnosis = command("status", *store.admin_flags(), "-o", "json").json()["diagnoses"][0]
        return diagnosis["cause"] == "Scripts" and diagnosis

    def ranked():
        top = command("top", *store.admin_flags(), "--interval=200ms", "-o", "json", code=None).json()
        return top["tenants"][0]["cost"] and top["tenants"]

    def printed():
        text = command("top", *store.admin_flags(), "--interval=200ms", code=None).text
        return "COST" in text and text

    web = redis(store, "web")
    lua = redis(store, "lua")
    web.pipeline(*[("GET", "page")] * 200)
    with repeatedly(lambda: web("GET", "page"), 0.01), repeatedly(lambda: lua("EVAL", SLOW_SCRIPT, 0)):
        diagnosis = wait_for("the diagnosis", blamed)
        first, second, *_ = wait_for("the costs", ranked)
        text = wait_for("the costs", printed)

    assert diagnosis["tenant"] == "lua"
    assert "`kubectl kv slowlog -t lua`" in diagnosis["message"]
    assert (first["name"], second["name"]) == ("lua", "web")
    assert first["cost"]["requests"] < second["cost"]["requests"]
    assert re.search(r"^TENANT +NOW +COST .*\nlua .*\nweb ", text, re.MULTILINE)
    assert "tenant-metrics" not in text


def test_slowlog_shows_keys_as_text_and_only_of_its_tenant(command, store):
    redis(store, "lua")("EVAL", SLOW_SCRIPT, 1, HOSTILE, "planted-value")
    kv = command.with_env(**store.env("lua"))

    result = kv("slowlog", "--limit=1000")
    assert re.search(r'EVAL .* "report\\u\{1b\}\[2J\\nHot keys"$', result.text, re.MULTILINE)
    assert "\x1b" not in result.text
    assert "planted" not in result.text
    assert "only member a" in result.stderr
    requests = kv("slowlog", "-o", "json").json()["slowRequests"]
    assert HOSTILE in [request["key"] for request in requests]
    assert requests[0]["totalUs"] == max(request["totalUs"] for request in requests)
    assert "report" not in command.with_env(**store.env("web"))("slowlog").text
    assert "--limit" in kv("slowlog", "--limit=0", code=2).stderr


def test_status_warns_from_nine_tenths_of_a_quota_but_not_for_a_cache(command, store):
    def listed():
        status = command("status", *store.admin_flags(), "-o", "json").json()
        return not status["missing"] and status

    def warnings_with(keys):
        for tenant in ("full", "cache"):
            for key in range(keys):
                store.request("PUT", f"keys/{key}", tenant, content="1").raise_for_status()
        return [(one["tenant"], one["reason"]) for one in wait_for("the tenants", listed)["quotaWarnings"]]

    assert warnings_with(8) == []
    assert warnings_with(9) == [("full", "NearQuota")]
    assert warnings_with(10) == [("full", "QuotaReached")]
    line = r"^Quota: +tenant full has reached quota.keys: 10 of 10 .*`kubectl kv du -t full`"
    wait_for("the line", lambda: re.search(line, command("status", *store.admin_flags()).text, re.MULTILINE))
