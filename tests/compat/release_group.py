"""A group of any release's kvnode, with the requests that all releases understand."""

import hashlib
from typing import Any
from urllib.parse import quote

from harness.group import Group
from httpx import Response

JSON = {"Content-Type": "application/json"}
#: The settings with which a member forms its group, and those with which it creates its tenants.
FORMATION, PROVISIONING = ("bootstrap", "members"), ("tenants", "signing-key", "credentials-dir")


class ReleaseGroup(Group):
    def call(self, tenant: str, method: str, path: str, body: bytes = b"", headers: dict[str, str] | None = None) -> Any:
        return succeeded(self.request(method, path, tenant, headers=headers, content=body))

    def put(self, tenant: str, key_and_query: str, value: bytes = b"value", headers: dict[str, str] | None = None) -> None:
        self.call(tenant, "PUT", f"keys/{key_and_query}", value, headers)

    def report(self, path: str) -> Any:
        return succeeded(self.admin("GET", path))

    def set_limits(self, tenant: str, **limits: object) -> None:
        report = self.report(f"tenants/{tenant}")
        config = report["config"] | {name: report[name] for name in ("access", "weight", "options") if name in report}
        succeeded(self.admin("PUT", f"tenants/{tenant}", json={**config, "limits": {**config["limits"], **limits}}))

    def set_settings(self, **settings: object) -> None:
        succeeded(self.admin("PUT", "settings", json={**self.report("settings")["settings"], **settings}))

    def delete_tenant(self, tenant: str, mode: str) -> None:
        succeeded(self.admin("DELETE", f"tenants/{tenant}?uid=standalone&mode={mode}"))

    def has_highest_level(self) -> bool:
        stats = self.report("stats")
        return "level" not in stats or bool(stats["level"] == stats["supportedLevels"]["highest"])

    def usage(self, tenant: str) -> Any:
        return self.report(f"tenants/{tenant}")["usage"]

    def records(self, tenant: str) -> list[Any]:
        page = self.call(tenant, "GET", "keys?limit=1000")
        assert page.get("cursor") is None
        found = []
        for envelope in page["items"]:
            del envelope["ttl_seconds"]
            value = self.request("GET", f"keys/{quote(envelope['key'])}", tenant)
            digest = hashlib.sha256(value.content).hexdigest()
            found.append({"envelope": envelope, "contentType": value.headers.get("Content-Type"), "sha256": digest})
        return found


def succeeded(response: Response) -> Any:
    assert response.is_success, f"{response.request.method} {response.url}: {response.status_code} {response.text}"
    return response.json() if response.content else None
