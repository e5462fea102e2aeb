"""Runs `kubectl kv import`, and reads and writes records independently of kubectl-kv."""

import base64
import json

from harness.programs import wait_for


def ndjson(records):
    return "".join(json.dumps(record) + "\n" for record in records)


def numbered(count):
    return ndjson({"key": f"k/{number:07}", "value": f"value {number}"} for number in range(count))


def run_import(kv, content, *flags, name="source", code=0):
    """Imports a file with this content."""
    (kv.home / name).write_bytes(content.encode() if isinstance(content, str) else content)
    return kv("import", name, *flags, code=code)


def counts(result):
    """Returns the numbers written, skipped and refused of an import with `-o json`."""
    summary = result.json_lines()[-1]
    return summary["written"], summary["skipped"], summary["refused"]


def stored(group, tenant=None, prefix=""):
    """Returns the envelopes by key, without the fields that a write assigns."""
    *records, end = map(json.loads, group.request("GET", "export", tenant, params={"prefix": prefix}).content.splitlines())
    assert end["end"]
    assigned = ("revision", "create_revision", "created_at", "updated_at", "ttl_seconds")
    return {record["key"]: {name: value for name, value in record.items() if name not in assigned} for record in records}


def values(group, tenant=None, prefix=""):
    """Returns the values by key, without `prefix`."""
    return {
        key.removeprefix(prefix): record["value"] if "value" in record else base64.b64decode(record["value_base64"])
        for key, record in stored(group, tenant, prefix).items()
    }


def ttl(group, key, tenant=None):
    return group.item(key, tenant)["ttl_seconds"]


def load(group, records):
    """Writes a dict of keys and values through the REST API."""
    lines = ndjson({"key": key, "value": value} for key, value in records.items())
    response = group.request("POST", "import", content=lines, headers={"Content-Type": "application/x-ndjson"})
    assert response.json().get("imported") == len(records), response.text


def compact_history(group, revision):
    """Writes until a member with `--history-bytes=0` no longer has the changes after `revision`."""

    def is_compacted():
        load(group, {f"filler/{index}": "x" * 900 for index in range(4000)})
        return group.request("GET", "changes", params={"since": revision}).status_code == 410

    wait_for("a compacted history", is_compacted)
