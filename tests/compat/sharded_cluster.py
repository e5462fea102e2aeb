"""Runs the programs of any release since 0.4.0 as a cluster of shards, to record their data or to open what was recorded."""

import hashlib
import json
import os
import shutil
import signal
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import quote

from compat import redis_data
from harness.group import Kvnode
from harness.programs import TIMEOUT
from harness.redis_wire import Wire
from harness.shards import Shard, Shards, Tenant, checked

#: The fields of an exported record that are compared. Later versions may add others.
FIELDS = ("kind", "content_type", "meta", "revision", "create_revision", "created_at", "updated_at", "expires_at")


class Cluster(Shards):
    """Uses the kvbackup that is beside `kvnode`. With `recorded`, it has the id and the token keys of that recording."""

    def __init__(self, kvnode: Path, home: Path, count: int = 2, recorded: Any = None, flags: Sequence[str] = ()) -> None:
        super().__init__(home, count, flags=flags, program=[kvnode])
        self.backup_program = kvnode.with_name("kvbackup")
        self.recorded = recorded

    def write_certs(self, *flags: str) -> str:
        if not self.recorded:
            return super().write_certs(*flags)
        cluster_id = super().write_certs(*flags, f"--cluster-id={self.recorded['cluster']}")
        for name, text in self.recorded["keyFiles"].items():
            (self.certs / name).write_text(text)
        return cluster_id

    def recorded_tenant(self, name: str) -> Tenant:
        """Returns a tenant with its recorded tokens. Its requests go to shard 0."""
        tokens = self.recorded["tokens"][name]
        return Tenant(name, tokens["own"], (), tokens["admin"], None, self.http).through(self[0])

    def move_command(self, *arguments: object) -> list[Any]:
        return [self.backup_program, "move", *arguments, *self.backup_flags()]

    def kvbackup(self, command: str, *flags: str) -> None:
        """Unlike `run_mover`, passes on the environment, which may shift the clock."""
        members = self.backup_flags("backup" if command == "run" else "transfer")
        subprocess.run([self.backup_program, command, *members, *flags], cwd=self.directory, check=True, timeout=4 * TIMEOUT)

    def finish_move(self, name: str) -> None:
        """Runs the remaining steps of a move to shard 1."""
        self.kvbackup("move", name, "--to=1", "--linger=0s", "--freeze=1m")

    @contextmanager
    def stopped(self, number: int = signal.SIGKILL) -> Iterator[None]:
        """Stops all members with this signal, and starts them at the end of the block."""
        for member in self.members:
            member.kill(number)
        yield
        for shard in self.shards:
            shard.resume(*shard.members)

    def data_directories(self) -> list[Path]:
        return [shard.directory / member.name for shard in self.shards for member in shard.members]

    def save_rows(self) -> None:
        """Restarts the members, and keeps a copy of their rows for `cut_power`."""
        with self.stopped(signal.SIGTERM):
            for data in self.data_directories():
                subprocess.run(["cp", "--archive", "--sparse=always", data / "sm", data.with_suffix(".rows")], check=True)

    def cut_power(self, spared: Sequence[Kvnode] = ()) -> None:
        """Kills all members but `spared`. Only their logs keep the changes since `save_rows`."""
        for member, data in zip(self.members, self.data_directories(), strict=True):
            if member not in spared:
                member.kill()
                shutil.rmtree(data / "sm")
                data.with_suffix(".rows").rename(data / "sm")

    def identity(self) -> dict[str, Any]:
        """Returns the fields of `recorded` with which the data is opened again."""
        return {"cluster": self.cluster_id, "keyFiles": {name: (self.certs / name).read_text() for name in ("jwks.json", "token.key")}}

    def reports(self) -> list[Any]:
        return [{"tenants": checked(shard.call("GET", "tenants")), "moves": shard.moves()} for shard in self.shards]


def own_network() -> str:
    """Returns the first half of loopback addresses. The workers of one pytest run get consecutive ones, so that no two are equal."""
    worker = os.environ.get("PYTEST_XDIST_WORKER")
    number = os.getppid() + int(worker.removeprefix("gw")) if worker else os.getpid()
    return f"127.{2 + number % 250}"


class ReplicatedCluster(Cluster):
    """Two shards of three members. Their logs store the peer port, so it is fixed, and concurrent runs differ in their addresses."""

    network = own_network()
    peer_port = 17_946

    def __init__(self, kvnode: Path, home: Path, recorded: Any = None, flags: Sequence[str] = ()) -> None:
        super().__init__(kvnode, home, 2, recorded, flags)
        self.size = 3


def contents(tenant: Tenant) -> dict[str, dict[str, str]]:
    """Returns one line with a digest for each key on the Redis port, and for each record on the data port."""
    *items, end = map(json.loads, tenant.call("GET", "export").content.splitlines())
    assert end.get("count") == len(items), end
    records = {}
    for item in items:
        value = tenant.call("GET", f"keys/{quote(item['key'])}").raise_for_status().content
        records[ascii(item["key"])] = " ".join([*(str(item.get(field)) for field in FIELDS), hashlib.sha256(value).hexdigest()])
    return {"redis": redis_data.digests(redis_data.read(Wire(tenant))), "rest": records}


def metric(shard: Shard, member: Kvnode, name: str) -> float:
    lines = shard.call("GET", "metrics", member=member).text.splitlines()
    return next(float(line.split()[1]) for line in lines if line.startswith(f"kvfleet_{name} "))


def count_once(tenant: Tenant) -> int:
    """Increments a counter, always with the same idempotency key."""
    return int(checked(tenant.call("POST", "counters/once", json={"add": 1}, headers={"Idempotency-Key": '"once"'}))["value"])
