#!/usr/bin/env python3
"""Prints a tenant's newest records, using only the age and zstd commands."""

import base64
import json
import subprocess
import sys
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path
from typing import Any


def read(parts: list[Path]) -> list[tuple[dict[str, Any], bytes]]:
    lines: list[bytes] = []
    for part in parts:
        content = subprocess.check_output(["age", "-d", "-i", sys.argv[2], part]) if part.suffix == ".age" else part.read_bytes()
        lines += subprocess.check_output(["zstd", "-dc"], input=content).split(b"\n")[1:-2]
    return [(json.loads(line), line) for line in lines]


def leaves(collection: int, number: int) -> Iterator[bytes]:
    """Yields the JSON of each leaf below a page, as it is stored."""
    fields, line = records[f"\0{collection:016x}.{number:016x}"]
    page = line.partition(b',"value":')[2].rpartition(b',"revision":')[0] if "value" in fields else base64.b64decode(fields["value_base64"])
    if page.startswith(b"[0,"):
        yield page[3:-1]
    else:
        for _, child, _ in json.loads(page)[1]:
            yield from leaves(collection, child)


def collection_lines(owner: dict[str, Any]) -> Iterator[dict[str, Any]]:
    """Yields a paged collection as one record, or above 8 MiB as its parts and then its record."""
    paged = owner.pop("paged")
    is_whole = paged["bytes"] <= 8 << 20

    def values(root: int) -> list[bytes]:
        runs: list[bytearray] = []
        for leaf in leaves(paged["id"], root):
            if runs and (is_whole or len(runs[-1]) + len(leaf) <= 256 << 10):
                runs[-1][-1:] = b"," + leaf[1:]
            else:
                runs.append(bytearray(leaf))
        return [bytes(run) for run in runs]

    parts = values(0)
    if owner["kind"] == "json" and owner["content_type"].lower().startswith("application/vnd.kv.stream+json"):
        pairs = [(parts[0], values(1)[0])] if is_whole else [(part, b"{}") for part in parts] + [(b"{}", part) for part in values(1)]
        parts = [b'{"entries":%s,"state":%s}' % pair for pair in pairs]
    if is_whole:
        yield owner | {"value_base64": base64.b64encode(parts[0]).decode()}
        return
    shared = {"kind": owner["kind"], "content_type": owner.get("content_type")}
    for number, part in enumerate(parts):
        yield {"part_of": owner["key"], "part": number, **shared, "value_base64": base64.b64encode(part).decode()}
    yield owner | {"parts": len(parts)}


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
    if key.startswith("\0"):
        continue
    text = fields.get("expires_at")
    expired = text and datetime.strptime(text if "." in text else text.replace("Z", ".0Z"), "%Y-%m-%dT%H:%M:%S.%f%z").timestamp() <= now
    if "kind" in fields and not expired and not any(key.startswith(r["prefix"]) and fields["revision"] < r["revision"] for r in ranges):
        output = [json.dumps(one).encode() for one in collection_lines(fields)] if "paged" in fields else [line]
        sys.stdout.buffer.writelines(one + b"\n" for one in output)
