"""Imports the output of `consul kv export`."""

import subprocess

import httpx
import pytest
from harness.cli.imports import counts, run_import, stored, values
from harness.ports import free_ports
from harness.programs import TIMEOUT, tool

RECORDS = {"app/": "", "app/binary": b"\xff\x00", "app/empty": "", "app/name": "Zürich"}
FLAGS = str(2**64 - 1)


@pytest.fixture
def address(serve):
    http, serf, server = free_ports(3)
    ports = f"ports {{ http = {http}, serf_lan = {serf}, server = {server}, serf_wan = -1, dns = -1, grpc = -1 }}"
    settings = ["-hcl", ports, "-hcl", "disable_update_check = true", "-hcl", "connect { enabled = false }"]
    serve("consul", "agent", "-dev", "-node=test", "-bind=127.0.0.1", "-client=127.0.0.1", *settings, ready="Synced node info")
    return f"http://127.0.0.1:{http}"


def test_export_keeps_flags_folders_and_empty_values(kv, group, address, tmp_path):
    def consul(*words, arguments=()):
        command = [tool("consul"), *words, f"-http-addr={address}", *arguments]
        return subprocess.run(command, stdout=subprocess.PIPE, check=True, timeout=TIMEOUT).stdout

    assert counts(run_import(kv, consul("kv", "export"), "-ojson")) == (0, 0, 0)
    with httpx.Client(trust_env=False, base_url=f"{address}/v1/kv/", timeout=TIMEOUT) as api:
        for key, value in RECORDS.items():
            api.put(key, content=value, params={"flags": FLAGS if key == "app/name" else 0}).raise_for_status()
        listing = api.get("", params={"recurse": "true"}).content

    for prefix, output in [("export/", consul("kv", "export")), ("api/", listing)]:
        result = kv("import", "-", "--prefix", prefix, stdin=output)
        assert values(group, prefix=prefix) == RECORDS
        assert [record.get("meta") or None for record in stored(group, prefix=prefix).values()] == [*[None] * 3, {"consul-flags": FLAGS}]
        assert "1 record: a folder in Consul" in result.stderr
        assert "1 record: no value in Consul" in result.stderr

    consul("snapshot", "save", arguments=[tmp_path / "backup.snap"])
    assert "Consul snapshot" in kv("import", "backup.snap", code=2).stderr
