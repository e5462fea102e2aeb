"""status, top and slowlog read real members through port-forwards. The members know each tenant by the uid of its Tenant."""

import re

import pytest
from harness.cli import statuses
from harness.cli.kubelet import Kubelet
from harness.group import STABLE_LEADER
from harness.kubernetes import VIEW, core
from harness.programs import wait_for
from harness.redis_group import RedisGroup


@pytest.fixture
def members(api, namespace, tmp_path):
    """The KvCluster `demo` with the Tenant `shop`, whose status has no usage."""
    with RedisGroup(tmp_path / "group", flags=[STABLE_LEADER]) as group, Kubelet(api, namespace, group):
        tenant = statuses.tenant("shop", {"name": "demo"})
        tenant["status"] |= {"usage": {"storage": "0", "keys": 0, "storagePercent": 0}, "tenantName": "shop", "credentialsSecret": "shop"}
        tenant["status"]["endpoint"] = "http://demo.invalid:8080/api/v1/tenants/shop"
        api.apply(namespace, tenant, cluster(group))

        template = group.admin("GET", "tenants/acme").json()
        template["config"] |= {"uid": api.get(namespace, "tenants.kvfleet.dev", "shop")["metadata"]["uid"], "owner": f"{namespace}/shop"}
        report = group.put_tenant("shop", template, {})
        claims = {"iss": group.cluster_id, "sub": "shop", "tid": report["id"], "gen": 1, "iat": report["credentialIssuedAt"]}
        token = group.sign(claims | {"scope": "read write"})
        group.token_file("shop", "admin").write_text(token)
        api.apply(namespace, core("Secret", "shop", stringData={"token": token}))
        wait_for("the tenant", lambda: group.request("PUT", "keys/greeting?ack=all", "shop", content="hello").is_success)
        yield group


def cluster(group, state=statuses.HEALTHY):
    pods = [{"pod": f"demo-{member.name}", "voter": True, "ready": state == statuses.HEALTHY} for member in group.members]
    return statuses.cluster("demo", state, shards=[{"index": 0, "members": pods}])


def await_json(kv, arguments, condition):
    """Repeats a command, because a member of an overloaded machine can miss its deadline."""
    return wait_for(f"the output of {arguments[0]}", lambda: condition(found := kv(*arguments, "-o", "json", code=None).json()) and found)


def test_commands_join_the_reports_of_all_members(kv, kv_as, members):
    for member in members.members:
        for _ in range(10):
            members.request("GET", "keys/greeting", "shop", member).raise_for_status()

    status = await_json(kv, ["status"], lambda status: all(member["responds"] for member in status["shards"][0]["members"]))
    assert [(one["name"], one["keys"], one["usageExact"]) for one in status["tenants"]] == [("shop", 1, True)]
    assert status["diagnoses"][0]["cause"] != "Unknown"

    top = await_json(kv, ["top", "--interval=200ms"], lambda top: top["complete"] and not top["costHint"])
    [shop] = [one for one in top["tenants"] if one["name"] == "shop"]
    assert (top["tenantMetrics"], shop["rates"], shop["keys"]) == ("Off", None, 1)
    assert shop["cost"]["requests"] >= 31
    for figures in [*status["shards"][0]["members"], *(member["gauges"] for member in top["members"])]:
        assert figures["storageBytes"] + figures["freeBytes"] <= 1 << 30

    log = await_json(kv, ["slowlog"], lambda log: not log["warnings"])
    assert log["members"] == ["a", "b", "c"]
    assert (log["hotKeys"][0]["key"], log["hotKeys"][0]["reads"]) == ("greeting", 30)

    viewed = kv_as(VIEW)("status", "-o", "json").json()
    assert (viewed["health"], viewed["diagnoses"][0]["cause"], viewed["tenants"][0]["usageExact"]) == ("Healthy", "Unknown", False)
    assert "pods/portforward" in viewed["diagnoses"][0]["message"]


def test_last_member_is_shown_after_a_lost_quorum(kv, api, namespace, members):
    for member in members.members[:2]:
        member.kill()
    api.apply(namespace, cluster(members, statuses.UNAVAILABLE))

    for name in ("status", "members"):
        text = wait_for(
            "the last member", lambda name=name: re.search(r"^demo-c .* no +yes ", found := kv(name).text, re.MULTILINE) and found
        )
        assert re.findall(r"^(demo-\w) .* no +no ", text, re.MULTILINE) == ["demo-a", "demo-b"]

    log = await_json(kv, ["slowlog"], lambda log: log["members"])
    assert (log["members"], len(log["warnings"])) == (["c"], 2)
