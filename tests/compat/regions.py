"""Runs the programs of any release since 0.5.0 as a primary or a standby, to record their data or to open what was recorded."""

import hmac
import json
import os
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from backups.standby.follower import Follower
from compat.sharded_cluster import Cluster
from harness.programs import TIMEOUT
from harness.shards import LIMITS, Tenant, checked

#: The regions share the repository, which is beside their directories.
REPOSITORY = "--repository=../repository"


class Region(Cluster):
    """A cluster of one member, whose tenants have only a password."""

    def __init__(self, kvnode: Path, home: Path, recorded: Any = None) -> None:
        super().__init__(kvnode, home, 1, recorded, ["--redis-page-above=16Ki"])

    def tenant(self, name: str) -> Tenant:
        password = f"{name}_0123456789abcdef0123456789abcdef"
        return Tenant(name, password, (), password, None, self.http).through(self[0])

    def put_tenant(self, name: str, access: str = "ReadWrite") -> Tenant:
        """Creates, adopts or updates a tenant."""
        tenant = self.tenant(name)
        holder = {"password": hmac.digest(name.encode(), tenant.token.encode(), "sha256").hex()}
        config = {
            "uid": f"{self.cluster_id}-{name}",
            "owner": f"test/{name}",
            "limits": LIMITS | {"maxKeyLength": 8192, "access": access},
            "access": {"grants": [], "passwordGrants": [{"name": "app", "holder": holder, "admin": True}]},
        }
        generations = {"generation": 1, "clusterGeneration": 1, "credentialGeneration": 1}
        checked(self[0].call("PUT", f"tenants/{name}", json=config | generations))
        return tenant

    def restore_once(self, name: str) -> None:
        """Replaces a tenant's records with its newest recovery point, always with the same transfer id."""
        self.kvbackup("restore", REPOSITORY, "--shards=1", f"--tenant={name}", "--transfer=once", f"--overwrite={self.cluster_id}")

    def restore_as_job(self, transfer: str, uid: str, *flags: str) -> Any:
        """Restores the tenant `jobs` with the consent of a new KvRestore. Returns the reason of each failure."""
        consent = {"id": uid, "job": "0", "expiresMs": int(time.time() + 3600) * 1000, "confirmed": False}
        report = self.directory / "report.json"
        request = [REPOSITORY, "--shards=1", "--tenant=jobs", f"--transfer={transfer}", f"--overwrite={self.cluster_id}", *flags]
        command = [self.backup_program, "restore", *self.backup_flags(), *request, f"--report-file={report}"]
        variables = os.environ | {"KVBACKUP_CONSENT": json.dumps(consent)}
        subprocess.run(command, cwd=self.directory, env=variables, check=False, timeout=4 * TIMEOUT)
        return [failure["reason"] for failure in json.loads(report.read_text()).get("failures", [])]

    @contextmanager
    def follower(self, mode: str, primary_id: str) -> Iterator[Follower]:
        """Runs `kvbackup restore --standby` until the end of the block. It inherits the environment, which may shift the clock."""
        source = [f"--repository={self.directory.parent}/repository", f"--cluster-id={primary_id}"]
        target = [*self.backup_flags(), "--shards=1", f"--temp-dir={self.directory}"]
        command = [self.backup_program, "restore", f"--standby={mode}", *source, *target]
        follower = Follower(command, os.environ, self.directory / f"{mode}.log", self.http)
        try:
            yield follower
        finally:
            follower.kill()

    def stages(self) -> dict[str, Any]:
        listing = checked(self[0].call("POST", "transfers/standby", json={"id": "test", "step": "list"}))
        return {stage["tenant"]: stage for stage in listing["stages"]}
