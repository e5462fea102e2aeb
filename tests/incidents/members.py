"""Three members whose disks, links and CPUs can be slowed while they run."""

import contextlib
import json
import os
import subprocess
import sys
from pathlib import Path

from harness import preload
from harness.group import Group
from harness.ports import free_ports
from harness.programs import background, wait_for
from harness.redis_group import base64url, sign
from harness.shards import LIMITS, checked

CLUSTER = "prod"
GRANTS = ("web", "worker")
HERE = Path(__file__).parent
CPU_CGROUPS = Path("/sys/fs/cgroup/cpu")


class Members(Group):
    """Use it as `with Members(…).running() as members`. Each member has its own CPU cgroup. Each fault ends with its block."""

    def __init__(self, directory):
        super().__init__(directory, tenants=(), size=3, grant=None, redis=True)
        for ordinal, member in enumerate(self.members):
            member.name = f"{CLUSTER}-s0-{ordinal}"
        self.proxy_ports = dict(zip(self.members, free_ports(3), strict=True))

    @contextlib.contextmanager
    def running(self):
        assert os.access(CPU_CGROUPS / "cpu.cfs_quota_us", os.W_OK), f"the incidents need root, and cgroup v1 at {CPU_CGROUPS}"
        self.directory.mkdir(parents=True, exist_ok=True)

        # The priority keeps the proxy from adding delays of its own on a busy machine.
        pairs = [f"{port}:{member.peer}" for member, port in self.proxy_ports.items()]
        proxy = ["nice", "-n", "-10", sys.executable, HERE / "peer_proxy.py", *pairs]
        with contextlib.ExitStack() as stack:
            self.proxy = stack.enter_context(background(proxy, stdin=subprocess.PIPE, text=True))
            for member in self.members:
                self.cgroup(member).mkdir()
                stack.callback(remove_cgroup, self.cgroup(member))
            yield stack.enter_context(self)

    def settings(self, member):
        settings = super().settings(member)
        for name in ("tenants", "signing-key", "credentials-dir"):
            del settings[name]
        return settings | {"members": ",".join(f"{one.name}=127.0.0.1:{port}" for one, port in self.proxy_ports.items())}

    def start(self, member):
        variables = {"LD_PRELOAD": str(preload.library("slow_disk")), "KVFLEET_SLOW_DISK": str(self.disk_delay_file(member))}
        member.start(self.command(member), env=os.environ | variables)
        (self.cgroup(member) / "cgroup.procs").write_text(str(member.process.pid))

    def cgroup(self, member):
        return CPU_CGROUPS / f"kvfleet-incidents-{os.getpid()}-{member.name}"

    def disk_delay_file(self, member):
        return self.directory / f"{member.name}.slow"

    def create_tenant(self, name, uid, quota_bytes):
        """Creates a tenant as the operator does. Returns the token of each grant, and the tenant's own under None."""
        grants = [{"name": grant, "holder": "token", "rules": [{"prefix": "", "scopes": ["read", "write"]}]} for grant in GRANTS]
        config = {"uid": uid, "owner": f"test/{name}", "generation": 1, "clusterGeneration": 1, "credentialGeneration": 1}
        config |= {"limits": LIMITS | {"quotaStorage": quota_bytes, "quotaKeys": 1_000_000}, "access": {"grants": grants}}
        report = checked(wait_for(name, lambda: (found := self.admin("PUT", f"tenants/{name}", json=config)).status_code < 500 and found))

        key_id = json.loads((self.certs / "jwks.json").read_text())["keys"][0]["kid"]
        header = base64url(json.dumps({"alg": "EdDSA", "typ": "JWT", "kid": key_id}).encode())
        common = {"iss": self.cluster_id, "sub": name, "tid": report["id"], "gen": 1, "iat": report["credentialIssuedAt"]}
        claims = {grant: {"scope": "", "grant": grant, "rev": revision} for grant, revision in report["grantRevisions"].items()}
        claims[None] = {"scope": "read write"}
        return {grant: sign(self.certs, header, common | own) for grant, own in claims.items()}

    @contextlib.contextmanager
    def slow_disk(self, member, milliseconds):
        self.disk_delay_file(member).write_bytes(bytes(milliseconds))
        try:
            yield
        finally:
            self.disk_delay_file(member).unlink()

    @contextlib.contextmanager
    def slow_links(self, member, milliseconds):
        """Adds `milliseconds` to the round trip between a member and each of the others."""
        print(member.process.pid, member.peer, milliseconds / 2000, file=self.proxy.stdin, flush=True)
        try:
            yield
        finally:
            print(0, 0, 0, file=self.proxy.stdin, flush=True)

    @contextlib.contextmanager
    def cpu_limit(self, member, millicores):
        # The default period is 100 ms, as on Kubernetes.
        quota = self.cgroup(member) / "cpu.cfs_quota_us"
        quota.write_text(str(millicores * 100))
        try:
            yield
        finally:
            quota.write_text("-1")


def remove_cgroup(path):
    # A member's script processes exit shortly after it.
    wait_for(f"the processes of {path} to exit", lambda: not (path / "tasks").read_text())
    path.rmdir()
