"""Plays the operator's part for one KvCluster on an API server that has no operator."""

import json

from harness.kubernetes import resource
from harness.programs import TIMEOUT, wait_for

CLUSTER_ID = "0b9f4c1e-6a52-4d0e-9c57-1f2a3b4c5d6e"


def condition(kind, status, reason, message=""):
    return {"type": kind, "status": str(status), "reason": reason, "message": message, "lastTransitionTime": "2026-01-01T00:00:00Z"}


AVAILABLE = condition("Available", True, "QuorumAvailable")


def shard(index=0, primary=0, term=7, size=3, **members):
    """Builds the status of a shard of `prod`. `m1={"ready": False}` changes a member."""
    pods = [f"prod-s{index}-{ordinal}" for ordinal in range(size)]
    listed = [{"pod": pod, "voter": True, "ready": True, **members.get(f"m{ordinal}", {})} for ordinal, pod in enumerate(pods)]
    return {"index": index, "formation": "Formed", "primary": None if primary is None else pods[primary], "term": term, "members": listed}


class OperatedCluster:
    """The KvCluster `prod`, with a status that is current and healthy."""

    def __init__(self, api, namespace, **spec):
        self.api, self.namespace = api, namespace
        api.apply(namespace, resource("KvCluster", "prod", {"replicas": 3, "storage": {"size": "1Gi"}, **spec}))
        self.report(clusterId=CLUSTER_ID, conditions=[AVAILABLE], shards=[shard(size=spec.get("replicas", 3))])

    def get(self):
        return self.api.get(self.namespace, "kvcluster", "prod")

    def maintenance(self):
        return self.get()["spec"].get("maintenance", {})

    def await_maintenance(self, field):
        return wait_for(f"maintenance.{field}", lambda: self.maintenance().get(field))

    def patch(self, change, *flags):
        self.api.kubectl("patch", "-n", self.namespace, "kvcluster", "prod", "--type=merge", "-p", json.dumps(change), *flags)

    def maintain(self, **fields):
        self.patch({"spec": {"maintenance": fields}})

    def report(self, **fields):
        """Merges `fields` into the status, which then describes the present generation unless they set another."""
        self.patch({"status": {"observedGeneration": self.get()["metadata"]["generation"], **fields}}, "--subresource=status")


def finish(process, code):
    """Waits for a background command, checks its exit code, and returns its stdout and stderr."""
    stdout, stderr = (stream.decode() for stream in process.communicate(timeout=TIMEOUT))
    assert process.returncode == code, stdout + stderr
    return stdout, stderr


def await_note(process, text):
    """Reads the stderr of a background command up to a line with `text`. The command's --timeout limits the wait."""
    lines = []
    while text not in (line := process.stderr.readline().decode()):
        assert line, f"the command ended without {text!r}: {lines}"
        lines.append(line)
