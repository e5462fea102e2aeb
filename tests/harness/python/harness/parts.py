"""Builds large collections, and reads exports independently of the clients under test."""

import base64
import json

#: The largest collection that one response or one line of an export holds.
MAX_JOINED = 8 << 20


def compact(value):
    return json.dumps(value, ensure_ascii=False, separators=(",", ":")).encode()


def elements(size):
    """Returns different strings in ascending order, whose JSON array has exactly `size` bytes."""
    found = [f"{number:04}" + "x" * 100_000 for number in range(size // 100_007)]
    found[0] += 'é\u2028",]\\'
    found[-1] += "y" * (size - len(compact(found)))
    return found


def typed(name):
    return {"kind": "list"} if name == "list" else {"kind": "json", "content_type": f"application/vnd.kv.{name}+json"}


def in_parts(key, name, *values, **fields):
    """Returns the lines of a collection whose parts have these values."""
    parts = [{"part_of": key, "part": number, **typed(name), "value": value} for number, value in enumerate(values)]
    return [*parts, {"key": key, **typed(name), "parts": len(values), **fields}]


def post(group, lines, tenant=None, member=None, **query):
    body = lines if isinstance(lines, bytes) else b"\n".join(map(compact, lines))
    return group.request("POST", "import", tenant, member, content=body, params=query)


def load_every_type(group, size):
    """Imports a collection of each type with more than `size` bytes."""
    words = elements(size + 1)
    values = {
        "list": words,
        "set": words,
        "hash": {word[:4]: word for word in words},
        "zset": {word: -number - 0.5 for number, word in enumerate(words)},
        "stream": {"entries": {f"{n + 1}-0": ["f", word] for n, word in enumerate(words)}, "state": {"stream": ["999-0", 999, "0-0", 0]}},
    }
    for name, value in values.items():
        response = post(group, in_parts(f"{size}/{name}", name, value, meta={"owner": "ann"}, ttl="1h"))
        assert response.is_success, response.text
    return {f"{size}/{name}": compact(value) for name, value in values.items()}


def merge(first, second):
    if isinstance(first, list):
        return first + second
    return first | {name: merge(first[name], value) if name in first else value for name, value in second.items()}


def joined(export):
    """Returns the JSON of each value, and the fields that an import preserves."""
    values, fields, parts = {}, {}, []
    for line in map(json.loads, export.decode().splitlines()):
        value = json.loads(base64.b64decode(line["value_base64"])) if "value_base64" in line else line.get("value")
        if "part" in line:
            assert (line["part"], "key" in line) == (len(parts), False)
            parts.append(merge(parts[-1], value) if parts else value)
        elif "key" in line:
            assert (line.get("parts", 0), line["key"] in values) == (len(parts), False)
            values[line["key"]] = compact(parts[-1] if parts else value)
            fields[line["key"]] = [line.get(name) for name in ("kind", "content_type", "meta", "expires_at", "timestamp")]
            assert bool(parts) == (len(values[line["key"]]) > MAX_JOINED)
            parts = []
        else:
            assert (line["end"], line.get("count")) == (True, len(values)), line
    assert not parts
    return values, fields


def exported(group, tenant=None, **query):
    return joined(group.request("GET", "export", tenant, params=query, headers={"Accept-Encoding": "identity"}).content)
