"""Commands for a cluster act on the target that is named, list the alternatives to a mistyped name, and complete names."""

import subprocess

import pytest
from harness.cli.operated import CLUSTER_ID
from harness.cli.statuses import cluster, event, kv_backup, tenant
from harness.kubernetes import VIEW, core, resource
from harness.programs import CACHE, built, wait_for


@pytest.fixture
def kv(kv_as, api, namespace):
    backup, acme = kv_backup("nightly", "prod", {"clusterId": CLUSTER_ID}), tenant("acme", {"name": "prod"})
    acme["status"] |= {"tenantName": "acme", "endpoint": "http://prod.invalid/api/v1/tenants/acme", "credentialsSecret": "acme"}
    api.apply(namespace, cluster("prod", clusterId=CLUSTER_ID), cluster("dev"), backup, acme, tenant("blog", {"name": "prod"}))
    return kv_as()


def test_tenant_selects_its_cluster_in_any_namespace(kv, api, namespace):
    api.apply(namespace, event("own", "KvCluster", "prod", "happened", namespace=namespace))
    with api.namespace() as team:
        api.apply(team, cluster("decoy"), tenant("shop", {"name": "prod", "namespace": namespace}, tenantName="shop-eu"))
        flags = ("-n", team, "-t", "shop", "-o", "json")
        status = kv("status", *flags).json()
        for shown in (status, kv("top", "--interval=200ms", *flags, code=6).json()):
            assert (shown["namespace"], shown["name"], [one["name"] for one in shown["tenants"]]) == (namespace, "prod", ["shop-eu"])
        assert (len(status["backups"]), len(status["events"])) == (1, 1)
        assert kv("members", *flags).json()["items"][0]["name"] == "prod-s0-0"
        assert f"{namespace}-prod" in kv("support-bundle", *flags, code=8).json()["file"]
    assert "is on KvCluster prod" in kv("status", "dev", "-t", "acme", code=2).stderr
    kv("-t", "acme", "backups", "-A", code=2)
    assert "-t has no effect" in kv("-t", "acme", "status", "-A").stderr


def test_mistyped_object_lists_the_alternatives(kv_as, kv):
    restore = ("restore", "prod", "--dry-run")
    for arguments, code, message in [
        *(((name, "prdo"), 3, "choose one of prod, dev") for name in ("status", "failover", "restart", "backups")),
        (("members", "Prod"), 2, "choose one of prod, dev"),
        (("ls", "-t", "blgo"), 3, "choose one of blog, acme"),
        (("status", "prod", "-n", "mistyped"), 3, " -n "),
        ((*restore, "--all", "--backup", "nighty"), 3, "the only one is nightly"),
        ((*restore, "--only", "acme", "--into", "blgo"), 3, "choose one of blog, acme"),
        ((*restore, "--only", "acne"), 0, "choose one of acme, blog"),
        ((*restore, "--all", "--cluster-id", CLUSTER_ID[:-1]), 0, f"the only one is {CLUSTER_ID}"),
    ]:
        assert message in kv(*arguments, code=code).stderr
    rules = [{"apiGroups": ["kvfleet.dev"], "resources": ["kvclusters"], "verbs": ["get"]}]
    assert "choose" not in kv_as(rules)("status", "prdo", code=3).stderr


def test_restore_does_not_count_keys_at_an_endpoint_of_the_environment(kv, api, namespace, group):
    """The member stands for another cluster, whose tenant of the same name is empty and accepts the same token."""
    api.apply(namespace, core("Secret", "acme", stringData={"token": group.token()}))
    for token in (None, group.token()):
        other = kv.with_env(KVFLEET_ENDPOINT=group.endpoint(), KVFLEET_TOKEN=token)
        assert other("ls", "--count", "-t", "acme").text == "0\n"
        result = other("restore", "-t", "acme", "--dry-run", "-o", "json")
        assert "about 1,200 keys (from status)" in result.stderr
        assert result.json()["spec"]["acknowledgeDataLoss"] == CLUSTER_ID


def test_kubectl_completes_names_with_view_rights(command, api, namespace, tmp_path):
    shard = {"index": 0, "formation": "Formed", "members": [{"pod": "prod-s0-1", "voter": True, "ready": True}]}
    api.apply(
        namespace,
        resource("KvCluster", "prod", {"storage": {"size": "1Gi"}}, {"shards": [shard]}),
        resource("Tenant", "shop", {"clusterRef": {"name": "prod"}}),
    )
    directory = tmp_path / "bin"
    directory.mkdir()
    (directory / "kubectl-kv").symlink_to(built("kubectl-kv"))
    path = f"{directory}:{CACHE / 'kubernetes'}:{command.environment['PATH']}"
    user = command.with_env(KUBECONFIG=api.kubeconfig_for(namespace, tmp_path, VIEW), PATH=path)
    user("completion", "install")

    def complete(*words):
        done = subprocess.run(["kubectl", "__complete", "kv", *words], env=user.environment, capture_output=True, text=True, check=True)
        return done.stdout.split()[:-1]

    wait_for("clusters", lambda: complete("status", "") == ["prod"])
    wait_for("tenants", lambda: complete("get", "-t", "s") == ["shop"])
    wait_for("pods", lambda: complete("failover", "--to", "") == ["prod-s0-1"])
