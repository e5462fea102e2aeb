"""Runs the steps of a scenario on one member, and reports what its clients see, without the times and revisions."""

import http.client
import json
import re
import time
from collections import Counter
from datetime import datetime
from typing import Any

import httpx
from harness.programs import TIMEOUT, wait_for
from harness.redis_group import RedisGroup
from harness.redis_wire import Wire

from .scenario import DATABASES, DEADLINES, KEYS, Scenario, Step

Json = dict[str, Any]
TIMED_FIELDS = {"revision", "create_revision", "created_at", "updated_at", "expires_at", "ttl_seconds"}


def checked(response: httpx.Response) -> httpx.Response:
    assert response.is_success, response.text
    return response


def comparable_record(record: Json) -> Json:
    """Keeps the parts of a record that do not depend on when it was written."""
    kept = {name: value for name, value in record.items() if name not in TIMED_FIELDS}
    # A stream has the times at which its consumers have read.
    kept["value"] = re.sub(r"\b\d{13}\b", "time", json.dumps(record.get("value")))
    if expires_at := record.get("expires_at"):
        at_ms = round(datetime.fromisoformat(expires_at).timestamp() * 1000)
        kept["expiry"] = at_ms if at_ms in DEADLINES else "relative"
    return kept


def comparable_event(event: Json) -> Json:
    item = event.get("item")
    if not item:
        return {"type": event["type"], "key": event["key"]}
    kept = comparable_record(item) | {"isNew": item["create_revision"] == item["revision"]}
    # The feed takes some values from the store, where they may have expired.
    return kept | {"value": None, "count": None} if kept.get("expiry") == "relative" else kept


class Player:
    """Has its own tenant. Each action returns its replies."""

    def __init__(self, group: RedisGroup, admin: httpx.Client, scenario: Scenario) -> None:
        self.group = group
        self.admin = admin
        self.scenario = scenario
        self.tenant = group.new_tenant(**scenario.limits)
        #: The blocked connections by their ids, oldest first.
        self.blocked: dict[str, Wire] = {}
        #: The sweep runs at any time, so only the totals of its events are comparable.
        self.expired: Counter[tuple[str, object]] = Counter()
        #: The records at the start, and after each step that may change them.
        self.exports: list[list[Json]] = [[]]
        self.transfer: Json = {}
        self.since = 0
        self.connect()
        assert self.wire("CONFIG", "SET", "notify-keyspace-events", scenario.events) == "+OK"

    def connect(self) -> None:
        member = self.group.members[0]
        self.http = http.client.HTTPConnection(member.host, member.data, timeout=TIMEOUT)
        self.wire = Wire(self.tenant)
        self.listener = Wire(self.tenant)
        self.listener("PSUBSCRIBE *")
        self.skip_changes()

    def read(self, resource: str) -> bytes:
        """Calls the REST API. httpx would take a third of the test's time."""
        self.http.request("GET", f"/api/v1/tenants/{self.tenant.name}/{resource}", headers={"Authorization": f"Bearer {self.tenant.token}"})
        response = self.http.getresponse()
        body = response.read()
        assert response.status == 200, body
        return body

    def skip_changes(self) -> None:
        self.since = json.loads(self.read("changes?timeout=0s"))["revision"]

    def last_index(self) -> int:
        return int(checked(self.admin.get("members")).json()["lastLogIndex"])

    def run(self, step: Step) -> Json:
        replies = getattr(self, step.action)(*step.arguments)
        served = self.take_served()
        if self.scenario.topic == "expiry":
            # A key with a TTL of 1 ms must have expired before the export and the next step.
            time.sleep(0.003)

        if self.scenario.topic == "caches":
            # Victims that a short write has not evicted stay reserved for this long, and a fast client's next writes would evict others.
            time.sleep(0.5)

        changes, evicted = self.take_changes()
        if step.action in ("send", "put", "commit_copy"):
            self.exports.append([json.loads(line) for line in self.read("export").splitlines()[:-1]])
        return {
            "replies": replies,
            "served pops": served,
            "records": [comparable_record(record) for record in self.exports[-1]],
            "messages": self.take_messages(),
            "evictions": evicted,
            # An element that goes straight to a blocked pop may never appear in the feed.
            "changes": [] if served else changes,
        }

    def finish(self) -> Json:
        """Returns the last observations."""
        self.touch_keys()
        self.take_changes()
        self.take_messages()
        usage = self.group.used(self.tenant)
        self.http.close()
        # The sweep is frequent while any tenant has notifications.
        assert self.wire("CONFIG", "SET", "notify-keyspace-events", "") == "+OK"
        # Without notifications, expired records stay until a write needs their space.
        has_unswept_records = self.scenario.topic == "expiry" and not self.scenario.events
        # A long write pages a list before blocked pops shorten it, and a paged list counts with the size of its JSON.
        if has_unswept_records or self.scenario.topic == "blocked-clients":
            return {"keys": usage["keys"]}
        return {"usage": usage, "expired": self.expired}

    def take_served(self) -> list[object]:
        """Returns the position and the reply of each blocked client that has got one."""
        if not self.blocked:
            return []
        # INFO runs after the pops that can be served.
        _, clients = self.wire.pipeline("INFO clients", "CLIENT LIST")
        waiting = re.findall(r"^id=(\d+) .* flags=b ", clients.decode(), re.MULTILINE)
        served = [(position, number) for position, number in enumerate(self.blocked) if number not in waiting]
        return [(position, self.blocked.pop(number).read()) for position, number in served]

    def take_messages(self) -> list[tuple[bytes, bytes]]:
        self.listener.send("PING")
        messages = []
        for _, _, channel, payload in iter(self.listener.read, [b"pong", b""]):
            if channel.endswith(b":expired") or payload == b"expired":
                self.expired["message", (channel, payload)] += 1
            else:
                messages.append((channel, payload))
        # A cache evicts after a long write, and before a short one.
        return sorted(messages, key=lambda message: message[0].endswith(b":evicted") or message[1] == b"evicted")

    def take_changes(self) -> tuple[list[Json], list[str]]:
        """Returns the evicted keys apart from the other events, because a cache evicts after a long write."""
        page = json.loads(self.read(f"changes?since={self.since}&limit=1000&timeout=0s"))
        self.since = page["revision"]
        self.expired.update(("change", event["key"]) for event in page["changes"] if event["type"] == "expire")
        changes = [comparable_event(event) for event in page["changes"] if event["type"] not in ("expire", "evict")]
        return changes, [event["key"] for event in page["changes"] if event["type"] == "evict"]

    def send(self, *commands: list[object]) -> list[object]:
        # The usage in the text of a refusal includes the expired records that are not swept yet.
        return [re.sub(r"\d+", "N", one) if str(one).startswith("-OOM") else one for one in self.wire.pipeline(*commands)]

    def touch_keys(self) -> list[object]:
        """With notifications, this sweeps the expired keys."""
        return self.send(*(one for database in reversed(DATABASES) for one in (["SELECT", database], ["TOUCH", *KEYS])))

    def put(self, key: str, value: str) -> int:
        headers = {"content-type": "text/html", "KV-Meta-Origin": "rest"}
        return self.group.request("PUT", f"keys/{key}", self.tenant.name, headers=headers, content=value).status_code

    def set_limits(self, limits: Json) -> None:
        self.group.set_limits(self.tenant.name, **limits)

    def block(self, command: list[object]) -> None:
        wire = Wire(self.tenant)
        # The command enters the queue before the reply to CLIENT ID is sent.
        wire.send("CLIENT ID", command)
        self.blocked[wire.read().removeprefix(":")] = wire

    def leave(self) -> None:
        """Closes the oldest blocked connection."""
        if number := next(iter(self.blocked), None):
            del self.blocked[number]
            wait_for("the end of the connection", lambda: self.wire("CLIENT", "LIST", "ID", number) == b"")

    def load_copy(self) -> None:
        """Stages an earlier state of the tenant, as a restore does."""
        name = {"id": f"step-{len(self.exports)}", "tenant": self.tenant.name}
        records = self.exports[len(self.exports) // 2]
        stage = checked(self.admin.post("transfers/stage", json=name | {"bytes": 0})).json()
        query = {"storageId": stage["storageId"]}
        checked(self.admin.post("transfers/load", params=query, content="".join(json.dumps(record) + "\n" for record in records)))
        summary = {"pointMs": 1, "records": len(records), "expired": 0}
        self.transfer = name | {"storageId": stage["storageId"], "newestRevision": self.since, "summary": summary}

    def commit_copy(self, replace: bool) -> object:
        uid = checked(self.admin.get(f"tenants/{self.tenant.name}")).json()["config"]["uid"]
        response = self.admin.post("transfers/commit", json=self.transfer | {"target": {"existing": {"uid": uid, "replace": replace}}})
        assert response.status_code in (200, 409), response.text
        if response.is_success:
            # The tenant's history starts again.
            self.skip_changes()
        else:
            checked(self.admin.post("transfers/drop", json={"id": self.transfer["id"]}))
        return response.status_code
