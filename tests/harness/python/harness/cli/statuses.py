"""Builds resources with the statuses that the operator would write."""

from harness.kubernetes import resource

TIME = "2026-01-01T00:00:00Z"
HEALTHY = ("Available True QuorumAvailable", "Progressing False Converged", "Degraded False Healthy", "Ready True Ready")
DEGRADED = ("Available True QuorumAvailable", "Degraded True MemberMissing", "Ready False MemberMissing")
UNAVAILABLE = ("Available False QuorumLost", "Degraded True MemberMissing", "Ready False QuorumLost")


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
    return {"index": index, "primary": members[0]["pod"], "term": 7, "level": 6, "members": members, **fields}


def cluster(name, state=HEALTHY, spec=None, **status):
    common = {"observedGeneration": 1, "conditions": conditions(*state), "version": "0.3.0", "volumeSize": "1Gi", "shards": [shard(name)]}
    return resource("KvCluster", name, {"replicas": 3, "storage": {"size": "1Gi"}, **(spec or {})}, {**common, **status})


def tenant(name, cluster_ref, state="Ready True Ready", **spec):
    usage = {"usage": {"storage": "512Mi", "keys": 1200, "storagePercent": 50}, "quota": {"storage": "1Gi", "keys": 10000}}
    return resource("Tenant", name, {"clusterRef": cluster_ref, **spec}, {"conditions": conditions(state), "shard": 0, **usage})


def event(name, kind, about, message, type_="Warning", *, namespace):
    involved = {"kind": kind, "name": about, "namespace": namespace}
    fields = {"involvedObject": involved, "reason": "Happened", "message": message, "type": type_, "lastTimestamp": TIME}
    return {"apiVersion": "v1", "kind": "Event", "metadata": {"name": name}, **fields}
