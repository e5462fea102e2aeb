"""Runs the kvnode of any release as a group of three, to record its data or to open what was recorded."""

import os
import signal
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import yaml
from compat import record_kinds
from compat.release_group import FORMATION, PROVISIONING, ReleaseGroup
from compat.sharded_cluster import ReplicatedCluster
from harness import preload
from harness.group import Kvnode
from harness.programs import wait_for
from httpx import Response


class ThreeMembers(ReleaseGroup):
    """The logs store the peers' host names and port. As in `ReplicatedCluster`, concurrent runs resolve them to different addresses."""

    def __init__(self, kvnode: Path, home: Path, flags: Sequence[str] = ()) -> None:
        super().__init__(home, yaml.safe_load(record_kinds.TENANTS)["tenants"], 3, flags, grant=None, program=[kvnode])
        home.mkdir(exist_ok=True)
        self.resolver = preload.resolver()
        #: Whether the data directories exist, so that the members need no settings for forming the group and creating its tenants.
        self.is_formed = False

    def identity(self) -> dict[str, Any]:
        """Returns what `adopt` needs to open the data again."""
        tokens = {tenant["name"]: self.token(tenant["name"]) for tenant in self.tenants}
        return {"cluster": self.cluster_id, "jwks": (self.certs / "jwks.json").read_text(), "tokens": tokens}

    def adopt(self, recorded: Any) -> None:
        """Writes new certificates for a recorded group, and its tokens."""
        self.write_files(f"--cluster-id={recorded['cluster']}")
        (self.certs / "jwks.json").write_text(recorded["jwks"])
        (self.directory / "tokens").mkdir()
        for tenant, token in recorded["tokens"].items():
            self.token_file(tenant).write_text(token)
        self.is_formed = True

    def settings(self, member: Kvnode) -> dict[str, Any]:
        port = ReplicatedCluster.peer_port
        peers = {one.name: f"shards-s0-{ordinal}.localhost:{port}" for ordinal, one in enumerate(self.members)}
        return {
            **super().settings(member),
            "members": ",".join(f"{name}={address}" for name, address in peers.items()),
            "peer-advertise": peers[member.name],
            "peer-listen": f"{ReplicatedCluster.network}.0.{self.members.index(member) + 1}:{port}",
        }

    def start(self, member: Kvnode) -> None:
        command = self.command(member, without=FORMATION + PROVISIONING if self.is_formed else ())
        libraries = f"{self.resolver} {os.environ.get('LD_PRELOAD', '')}"
        member.start(command, env=os.environ | {"LD_PRELOAD": libraries, "SHARD_NETWORK": ReplicatedCluster.network})

    def stop(self, number: int = signal.SIGKILL) -> None:
        for member in self.members:
            member.kill(number)

    def running_members(self) -> list[Kvnode]:
        return [member for member in self.members if member.process]

    def request(self, method: str, resource: str, tenant: str | None = None, member: Kvnode | None = None, **options: Any) -> Response:
        """Repeats the request while the member is starting, or has no leader."""
        member = member or self.running_members()[0]
        send = super().request
        return member.wait_for(resource, lambda: if_available(send(method, resource, tenant, member, **options)))

    def admin(self, method: str, path: str, member: Kvnode | None = None, **options: Any) -> Response:
        member = member or self.running_members()[0]
        send = super().admin
        return member.wait_for(path, lambda: if_available(send(method, path, member, **options)))

    def levels(self) -> list[int | None]:
        """Returns the feature level of each running member. Release 0.1.0 has none."""
        return [self.admin("GET", "stats", member).json().get("level") for member in self.running_members()]

    def wait_for_level(self, level: int | None) -> None:
        wait_for(f"level {level}", lambda: set(self.levels()) == {level})

    def contents(self) -> dict[str, Any]:
        """Returns the report and the records of each tenant. A record has only the digest of its value."""
        found = {}
        for tenant in self.tenants:
            records = self.records(tenant["name"])
            for record in records:
                record["envelope"].pop("value", None)
                record["envelope"].pop("value_base64", None)
            found[tenant["name"]] = {"report": self.report(f"tenants/{tenant['name']}"), "records": records}
        return found


def if_available(response: Response) -> Response | None:
    return None if response.status_code in (503, 504) else response
