"""Builds resources with the statuses that the operator and the kubelet would write."""

from datetime import UTC, datetime, timedelta

from harness.kubernetes import core, resource

TIME = "2026-01-01T00:00:00Z"
HEALTHY = ("Available True QuorumAvailable", "Progressing False Converged", "Degraded False Healthy", "Ready True Ready")
DEGRADED = ("Available True QuorumAvailable", "Degraded True MemberMissing", "Ready False MemberMissing")
UNAVAILABLE = ("Available False QuorumLost", "Degraded True MemberMissing", "Ready False QuorumLost")


def ago(**age):
    return f"{datetime.now(UTC) - timedelta(**age):%FT%TZ}"


def conditions(*texts, message="as reported"):
    """Each text has a type, a status and a reason."""
    common = {"message": message, "observedGeneration": 1, "lastTransitionTime": TIME}
    return [{**dict(zip(("type", "status", "reason"), text.split(), strict=True)), **common} for text in texts]


def shard(name, index=0, ready=3, **fields):
    def member(ordinal):
        role = "Follower" if ordinal else "Primary"
        space = {"storageUsed": "256Mi", "storageRoom": "700Mi"}
        return {"pod": f"{name}-s{index}-{ordinal}", "role": role, "voter": True, "ready": ordinal < ready, **space}

    members = [member(ordinal) for ordinal in range(3)]
    return {"index": index, "primary": members[0]["pod"], "term": 7, "level": 10, "members": members, **fields}


def cluster(name, state=HEALTHY, spec=None, **status):
    common = {"observedGeneration": 1, "conditions": conditions(*state), "version": "0.8.0", "volumeSize": "1Gi", "shards": [shard(name)]}
    return resource("KvCluster", name, {"replicas": 3, "storage": {"size": "1Gi"}, **(spec or {})}, {**common, **status})


def tenant(name, cluster_ref, state="Ready True Ready", **spec):
    usage = {"usage": {"storage": "512Mi", "keys": 1200, "storagePercent": 50}, "quota": {"storage": "1Gi", "keys": 10000}}
    return resource("Tenant", name, {"clusterRef": cluster_ref, **spec}, {"conditions": conditions(state), "shard": 0, **usage})


def reachable_tenant(endpoint, token):
    """Returns the Tenant `acme` of the KvCluster `demo`, and its Secret."""
    status = {"tenantName": "acme", "endpoint": endpoint, "credentialsSecret": "acme"}
    return resource("Tenant", "acme", {"clusterRef": {"name": "demo"}}, status), core("Secret", "acme", stringData={"token": token})


def kv_backup(name, cluster_name, status, **spec):
    repository = {"volume": {"claimName": "backups"}}
    return resource("KvBackup", name, {"clusterRef": {"name": cluster_name}, "repository": repository, **spec}, status)


def standby_cluster(name: str, restore: str = "dr", **status: object) -> dict:
    awaited = {"name": restore, "message": f"Tenants and backups wait for the KvRestore {restore}"}
    return cluster(name, spec={"initialRestore": restore}, initialRestore=awaited, **status)


def standby(
    name: str, cluster_name: str, lags: dict[str, int | None], current: str = "True UpToDate", report_age: int = 0, **status: object
) -> dict:
    """`lags` has the seconds of each tenant, the furthest behind first, or None if the tenant is not loaded."""
    tenants = [{"name": one} if lag is None else {"name": one, "point": ago(seconds=lag)} for one, lag in lags.items()]
    report = {"reportedAt": ago(seconds=report_age), "loaded": sum("point" in one for one in tenants), "tenants": tenants}
    common = {"observedGeneration": 1, "conditions": conditions(f"Current {current}", "Ready False Following"), "standby": report}
    if oldest := tenants[0].get("point"):
        common["oldestPoint"] = oldest
    source = {"backupRef": cluster_name, "clusterId": "00000000-0000-4000-8000-00000000000a"}
    spec = {"clusterRef": {"name": cluster_name}, "from": source, "standby": "Follow"}
    return resource("KvRestore", name, spec, {**common, "total": len(lags), "restored": 0, **status})


def ready_pod(name, cluster_name, **spec):
    labels = {"name": "kvnode", "instance": cluster_name, "managed-by": "kvfleet-operator"}
    metadata = {"name": name, "labels": {f"app.kubernetes.io/{label}": value for label, value in labels.items()}}
    spec = {"containers": [{"name": "kvnode", "image": "kvnode"}], **spec}
    return core("Pod", name, metadata=metadata, spec=spec, status={"conditions": [{"type": "Ready", "status": "True"}]})


def with_pods(cluster_object: dict) -> list[dict]:
    """Returns the KvCluster, and a ready pod for each member that its status calls ready."""
    members = [member for one in cluster_object["status"]["shards"] for member in one["members"]]
    return [cluster_object, *(ready_pod(member["pod"], cluster_object["metadata"]["name"]) for member in members if member["ready"])]


def loopback_node(name, kubelet_port):
    addresses = [{"type": "InternalIP", "address": "127.0.0.1"}]
    return core("Node", name, status={"addresses": addresses, "daemonEndpoints": {"kubeletEndpoint": {"Port": kubelet_port}}})


def event(name, kind, about, message, type_="Warning", *, namespace):
    involved = {"kind": kind, "name": about, "namespace": namespace}
    fields = {"involvedObject": involved, "reason": "Happened", "message": message, "type": type_, "lastTimestamp": TIME}
    return core("Event", name, **fields)
