"""A restore commits between two entries of an empty tenant's first write. The result is that of one of them running first."""

import json
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from harness.programs import wait_for
from harness.redis_group import RedisGroup
from harness.redis_wire import Wire, kinds

from ..test_long_writes import READ_MANY
from .player import checked

#: They need two slices.
KEYS = [b"key%03d" % number for number in range(300)]
ENTRIES = ["begin", "stage-0", "stage-1", "seal", "finish-0"]


class GatedGroup(RedisGroup):
    def write_files(self, *certs_flags):
        super().write_files(*certs_flags)
        self.gate = self.directory / "gate"
        library = self.directory / "gated_flushes.so"
        source = Path(__file__).with_name("gated_flushes.c")
        subprocess.run(["cc", "-shared", "-fPIC", f'-DGATE="{self.gate}"', "-o", library, source], check=True)
        self.resolver = f"{self.resolver}:{library}"

    def last_index(self):
        return self.admin("GET", "members").json()["lastLogIndex"]

    def flush_until(self, index):
        """Returns when the entry at `index` is in the log, and waits for its flush."""
        marker = self.gate / "waiting"
        while wait_for("a flush", marker.exists) and self.last_index() < index:
            marker.unlink()


@pytest.fixture
def node(tmp_path):
    """Each test has its own member, because the reaping after an earlier restore would add entries to the log."""
    with GatedGroup(tmp_path, size=1) as started:
        started.use_longest_timeout()
        yield started


def loaded_transfer(node, tenant, replace):
    """Returns the body of its commit."""
    source = node.new_tenant()
    Wire(source)("SET restored yes")
    record = node.request("GET", "export", source.name).text.splitlines()[0]
    name = {"id": tenant.name, "tenant": tenant.name}
    stage = {"storageId": checked(node.admin("POST", "transfers/stage", json=name | {"bytes": 0})).json()["storageId"]}
    checked(node.admin("POST", "transfers/load", params=stage, content=record))

    target = {"existing": {"uid": node.admin("GET", f"tenants/{tenant.name}").json()["config"]["uid"], "replace": replace}}
    summary = {"pointMs": 1, "records": 1, "expired": 0}
    return name | stage | {"newestRevision": json.loads(record)["revision"], "target": target, "summary": summary}


@pytest.mark.parametrize(
    ("after", "replace", "status", "is_acknowledged"),
    [
        pytest.param("begin", False, 200, False, marks=pytest.mark.slow),
        ("stage-1", False, 200, False),
        ("seal", False, 409, True),
        pytest.param("finish-0", True, 200, True, marks=pytest.mark.slow),
    ],
)
def test_restore_is_ordered_before_or_after_a_long_write(node, after, replace, status, is_acknowledged):
    tenant = node.new_tenant()
    commit = loaded_transfer(node, tenant, replace)
    wire = Wire(tenant)
    wire.pipeline("MULTI", READ_MANY, ["MSET", *(word for key in KEYS for word in (key, "v"))])

    index = node.last_index() + 1 + ENTRIES.index(after)
    with ThreadPoolExecutor() as threads:
        node.gate.mkdir()
        try:
            wire.send("EXEC")
            node.flush_until(index)
            restore = threads.submit(node.admin, "POST", "transfers/commit", json=commit)
            wait_for("the entry of the restore", lambda: node.last_index() > index)
        finally:
            node.gate.rename(node.directory / "open-gate")
    reply = wire.read()

    assert restore.result().status_code == status, restore.result().text
    assert kinds([reply]) == [[":0", "+OK"] if is_acknowledged else "-TRYAGAIN"], reply
    assert sorted(wire("KEYS *")) == ([b"restored"] if status == 200 else KEYS)
    assert wire.pipeline("MULTI", READ_MANY, "SET later v", "EXEC", "GET later")[-1] == b"v"
