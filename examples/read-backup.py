#!/usr/bin/env python3
"""Prints a tenant's newest records, using only the age and zstd commands."""

import json
import subprocess
import sys
from datetime import datetime
from pathlib import Path
from typing import Any


def read(parts: list[Path]) -> list[tuple[dict[str, Any], bytes]]:
    lines: list[bytes] = []
    for part in parts:
        content = subprocess.check_output(["age", "-d", "-i", sys.argv[2], part]) if part.suffix == ".age" else part.read_bytes()
        lines += subprocess.check_output(["zstd", "-dc"], input=content).split(b"\n")[1:-2]
    return [(json.loads(line), line) for line in lines]


manifest = max(Path(sys.argv[1]).resolve().glob("full/*/manifest_*.json"), default=None) if sys.argv[1:] else None
if manifest is None or (any(manifest.parent.glob("*.age")) and len(sys.argv) < 3):
    sys.exit("usage: read-backup.py REPOSITORY/CLUSTER/SHARD/TIMELINE/tenants/NAME.ID [AGE_IDENTITY, if the backup is encrypted]")
tenant, storage_id, now = manifest.parents[2], int(manifest.parents[2].suffix[1:]), datetime.now().timestamp()
reach, last_page = manifest.parent.name.split("_")[0], manifest.name.split("_")[1]
full = read([manifest.parent / part["file"] for part in json.loads(manifest.read_text())["parts"]])
pending, records, ranges = [item for item in full if "key" in item[0]], {}, None
for last in sorted([*tenant.parents[1].glob("changes/*.*.ndjson.*"), *tenant.glob("changes/*.*.ndjson.*")], key=lambda path: path.name):
    start, end, *_ = last.name.split("_")
    if not start <= reach <= end:
        continue
    lines = read(sorted(last.parent.glob(last.name.rsplit("_", 1)[0] + "_[0-9]*")))
    begin, ours = lines[0][0]["begin"], False
    if storage_id not in begin["tenants"] or any(omitted["id"] == storage_id for omitted in begin.get("omitted", [])):
        continue
    for fields, line in lines:
        if "tenant" in fields:
            ours = fields["tenant"]["id"] == storage_id
        elif ours and "key" in fields:
            pending.append((fields, line))
    reach = end
    if begin["to"] == begin["view"] and end >= last_page:
        records.update({fields["key"]: (fields, line) for fields, line in pending})
        sections = [fields["tenant"] for fields, _ in lines if fields.get("tenant", {}).get("id") == storage_id]
        pending, ranges, point = [], sections[0].get("ranges", []) if sections else [], begin["readAtMs"]
if ranges is None:
    sys.exit("the newest full copy has no recovery point")
print(f"recovery point: {datetime.fromtimestamp(point / 1000).astimezone()}", file=sys.stderr)
for key, (fields, line) in sorted(records.items()):
    text = fields.get("expires_at")
    expired = text and datetime.strptime(text if "." in text else text.replace("Z", ".0Z"), "%Y-%m-%dT%H:%M:%S.%f%z").timestamp() <= now
    if "kind" in fields and not expired and not any(key.startswith(r["prefix"]) and fields["revision"] < r["revision"] for r in ranges):
        sys.stdout.buffer.write(line + b"\n")
