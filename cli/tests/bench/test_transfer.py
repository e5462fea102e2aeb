"""Exports and imports KVFLEET_RECORDS records on three members while one is killed, and prints time and peak memory. Run with `-s`."""

import contextlib
import hashlib
import itertools
import json
import os
import time
from pathlib import Path

import pytest
from harness.cli.imports import load
from harness.group import Group
from harness.programs import wait_for

RECORDS = int(os.environ.get("KVFLEET_RECORDS", "1000000"))
#: The limit of one command.
TIMEOUT = 3600


def fingerprint(lines):
    """Hashes the fields that an import preserves."""
    digest, count = hashlib.sha256(), 0
    for record in map(json.loads, lines):
        if "key" in record:
            fields = [record.get(name) for name in ("key", "kind", "value", "value_base64", "content_type", "meta", "expires_at")]
            digest.update(json.dumps(fields).encode())
            count += 1
    return count, digest.hexdigest()


def stored(group, tenant):
    headers = {"Authorization": f"Bearer {group.token(tenant)}"}
    with group.http.stream("GET", f"{group.endpoint(tenant)}/export", headers=headers) as response:
        return fingerprint(response.raise_for_status().iter_lines())


def measure(command, arguments, is_under_way, interrupt):
    """Runs a command, calls `interrupt` once it is under way, and returns its result, its seconds and its peak RSS in MiB."""
    start, peak = time.monotonic(), 0
    with command.background(*arguments, "-o", "json") as process:

        def has_ended():
            # The RSS that `wait4` reports includes that of the forked Python process.
            nonlocal peak
            with contextlib.suppress(OSError, IndexError):
                peak = int(Path(f"/proc/{process.pid}/status").read_text().split("VmHWM:")[1].split()[0])
            return process.poll() is not None

        wait_for("the first records", lambda: has_ended() or is_under_way(), TIMEOUT)
        assert not has_ended(), f"it ended before the kill; raise KVFLEET_RECORDS. {process.stderr.read()}"
        interrupt()
        wait_for("the end of the command", has_ended, TIMEOUT)
        assert process.returncode == 0, process.stderr.read()
        return json.load(process.stdout), time.monotonic() - start, peak / 1024


@pytest.mark.parametrize("killed", ["serving member", "leader"])
def test_records_are_copied_across_a_killed_member(command, tmp_path, killed):
    tenants = [{"name": name, "quota": {"keys": 2 * RECORDS}} for name in ("source", "target")]
    with Group(tmp_path / "group", tenants, size=3) as group:
        records = ((f"orders/{index:09}", f"{index:0100}" if index % 2 else {"n": index, "text": "é" * 40}) for index in range(RECORDS))
        while batch := dict(itertools.islice(records, 20_000)):
            load(group, batch)
        file = tmp_path / "out/records.ndjson"
        file.parent.mkdir()

        def run(tenant, arguments, is_under_way):
            leader = group.leader()
            serving = next(member for member in group.members if member is not leader)
            victim = leader if killed == "leader" else serving

            def interrupt():
                victim.kill()
                if victim is serving:
                    group.start(victim)

            result, seconds, mebibytes = measure(command.with_env(**group.env(tenant, member=serving)), arguments, is_under_way, interrupt)
            print(f"\n{arguments[0]} of {RECORDS:,} records, {killed} killed: {seconds:.1f} s, peak RSS {mebibytes:.1f} MiB, {result}")
            if victim is leader:
                group.start(victim)
            group.wait_until_serving()
            return result

        summary = run("source", ("export", "-f", file), lambda: any(path.stat().st_size for path in file.parent.iterdir()))
        assert summary["count"] == RECORDS
        run("target", ("import", file), lambda: group.request("GET", "usage", "target").json()["keys"]["used"] > RECORDS // 10)
        with file.open() as lines:
            exported = fingerprint(lines)
        assert exported[0] == RECORDS
        assert stored(group, "source") == exported == stored(group, "target")
