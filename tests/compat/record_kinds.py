"""Writes every kind of record that a release's REST API has, into the tenants `kinds` and `expiring`."""

import json
import time
from urllib.parse import quote

from compat.release_group import JSON, ReleaseGroup

TENANTS = """tenants:
- {name: kinds, limits: {maxValueSize: 8Mi, maxKeyLength: 2048, maxMetadataSize: 8Ki}}
- {name: expiring, ttl: {default: 87000h, max: 87600h}}
"""


def write_kinds(group: ReleaseGroup, prefix: str) -> None:
    """Every kind of record that release 0.1.0 has."""
    text = {"Content-Type": "text/plain; charset=utf-8"}
    group.put("kinds", f"{prefix}/string", "grüß dich".encode(), {**text, "KV-Meta-Owner": "ann", "KV-Meta-B": "2"})
    group.put("kinds", f"{prefix}/json", b'{"b": 1.10, "a": [null, "x"]}', JSON)
    group.put("kinds", f"{prefix}/json-strings", b'["a", "b"]', JSON)
    group.put("kinds", f"{prefix}/bytes", bytes(range(256)), {"Content-Type": "image/png"})
    group.put("kinds", f"{prefix}/empty", b"")
    group.put("kinds", quote(f"{prefix}/ключ ?/"))
    group.put("kinds", f"{prefix}/1024", b"a" * 1024, text)
    group.put("kinds", f"{prefix}/1025", b"b" * 1025, {**text, "KV-Meta-Size": "large"})
    group.put("kinds", f"{prefix}/large", bytes(range(251)) * 20)
    group.put("kinds", f"{prefix}/shrunk", b"c" * 2000)
    group.put("kinds", f"{prefix}/shrunk", b"small", {"If-Match": "*"})
    group.put("kinds", f"{prefix}/created", b"first", {"If-None-Match": "*"})
    assert group.request("PUT", f"keys/{prefix}/created", "kinds", content=b"refused", headers={"If-None-Match": "*"}).status_code == 412
    group.put("kinds", f"{prefix}/removed", b"d" * 2000)
    group.call("kinds", "DELETE", f"keys/{prefix}/removed")
    group.put("expiring", f"{prefix}/default")
    group.put("expiring", f"{prefix}/ttl?ttl=87600h", b"e" * 1500)
    group.put("expiring", f"{prefix}/until?expires_at={(int(time.time()) + 86_000 * 3600) * 1000}")


def write_newer_kinds(group: ReleaseGroup, prefix: str, version: tuple[int, ...]) -> None:
    if version >= (0, 2, 0):
        now = int(time.time() * 1000)
        group.call("kinds", "POST", f"counters/{prefix}/counter", b'{"add": -7}', {**JSON, "Idempotency-Key": f'"{prefix}"'})
        group.put("kinds", f"{prefix}/list", b'["a","b"]', {**JSON, "KV-Kind": "list"})
        long_list = json.dumps([f"element {number}" for number in range(200)]).encode()
        group.put("kinds", f"{prefix}/long-list", long_list, {**JSON, "KV-Kind": "list"})
        group.put("kinds", f"{prefix}/timed?timestamp={now}")
        group.call("kinds", "DELETE", f"keys/{prefix}/tombstone?timestamp={now}")
        group.put("kinds", f"{prefix}/range/a")
        group.call("kinds", "DELETE", f"keys?prefix={prefix}/range/")
        group.set_limits(
            "kinds", eviction="LeastRecentlyUsed", rateLimit={"requestsPerSecond": 5000, "burst": 6000, "bytesPerSecond": None}
        )
