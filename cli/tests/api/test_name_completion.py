"""kubectl itself completes the names of clusters, tenants and pods through the plugin."""

import subprocess

from harness.kubernetes import VIEW, resource
from harness.programs import CACHE, built, wait_for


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
