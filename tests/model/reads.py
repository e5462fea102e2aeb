"""Every way out. Each method compares what the group returns with what the model predicts."""

import base64
import functools
import hashlib
import json
import time
from datetime import datetime

from model import redis_port, values
from model.store import compact
from model.thresholds import NAMED, PAGED_ABOVE, SMALL_SIZES
from model.writes import path

MAX_ITEMS = NAMED["MAX_PAGE_ITEMS"]


@functools.lru_cache(maxsize=1 << 14)
def millis(text):
    return text and round(datetime.strptime(text if "." in text else text.replace("Z", ".0Z"), "%Y-%m-%dT%H:%M:%S.%f%z").timestamp() * 1000)


def digest(value):
    return value if len(value) < 64 else (len(value), hashlib.sha256(value).hexdigest())


def observe(item):
    """Reduces an envelope to the form that `Reader.predict` returns."""
    if "value_base64" in item:
        value = digest(base64.b64decode(item["value_base64"], validate=True))
    elif "value" in item:
        value = digest(compact(item["value"]) if item["kind"] in ("json", "list") else str(item["value"]).encode())
    else:
        value = None
    times = {name: millis(item[name]) for name in ("created_at", "updated_at", "expires_at")}
    return {**item, **times, "value": value, "meta": item.get("meta", {})}


def same(found, expected):
    assert [item["key"] for item in found] == [item["key"] for item in expected]
    for item, predicted in zip(map(observe, found), expected, strict=True):
        actual = {name: item.get(name) for name in predicted}
        assert actual == predicted, f"found    {actual}\nexpected {predicted}"


class Reader:
    def __init__(self, target, store):
        self.target, self.store, self.rng, self.started_ms = target, store, target.rng, time.time() * 1000
        self.ways = [self.get, self.scan, self.scan_range, self.batch_get, self.export, self.usage, self.cli, self.python, self.rust]
        self.ways.append(self.redis)
        self.verified_changes = 0
        #: The Redis types that the feed has shown as paged, and as flat.
        self.paged, self.flat = set(), set()

    def expires_at(self, record):
        expiry = record.expiry
        return self.store.shard.times[expiry[0]] + 1000 * expiry[1] if isinstance(expiry, tuple) else expiry

    def predict(self, key, record):
        times = self.store.shard.times
        return {
            "key": key,
            "kind": record.kind,
            "value": digest(record.body),
            "meta": record.meta,
            "revision": record.revision,
            "create_revision": record.create_revision,
            "created_at": times[record.create_revision],
            "updated_at": times[record.revision],
            "expires_at": self.expires_at(record),
        } | ({"content_type": record.content_type} if record.content_type else {})

    def everything(self):
        return [self.predict(*item) for item in self.store.sorted()]

    def feed(self):
        """Reads the changes since the last call. Must precede the other reads, because it learns the times."""
        changes = self.store.changes[self.verified_changes :]
        found, since = [], changes[0][2] - 1
        while since < changes[-1][2]:
            page = self.target.read("changes", params={"since": since, "limit": MAX_ITEMS}).json()
            assert page["revision"] > since, f"the feed ends at {since}, and the model at {changes[-1][2]}"
            found, since = found + page["changes"], page["revision"]
        for event, (kind, key, revision, record) in zip(found, changes, strict=True):
            assert (event["type"], event["key"], event["revision"]) == (kind, key, revision), (event["type"], event["revision"], kind, key)
            at_ms = self.store.shard.times.setdefault(revision, millis(event["time"]))
            assert self.started_ms - 5000 <= at_ms <= time.time() * 1000 + 5000
            if record:
                same([event["item"]], [self.predict(key, record) | self.omission(key, record, event["item"])])
        self.verified_changes = len(self.store.changes)

    def omission(self, key, record, item):
        """A change may lack a long list, a paged collection that has changed since, or a large value that it has not changed."""
        name = redis_port.type_of(record)
        if "value" in item or "value_base64" in item:
            assert not record.is_paged or record.value == self.store.records.get(key, record).value, f"{key} was not paged"
            if not record.is_paged:
                self.flat.add(name)
            return {}
        if record.is_paged:
            assert record.kind == "list" or record.revision != self.store.revision_of(key), f"the current value of {key} is missing"
            self.paged.add(name)
            return {"value": None, "count": len(record.value if record.kind == "list" else redis_port.decode(record))}
        versions = [old for _, name, revision, old in self.store.changes if name == key and old and revision <= record.revision]
        large = [old for old in versions if old.create_revision == record.create_revision and len(old.body) > NAMED["MAX_INLINE_BYTES"]]
        if record.kind == "list":
            return {"value": None, "count": len(record.value)} if large else {}
        return {"value": None} if [old.value for old in large[-2:]] == [record.value] * 2 else {}

    def require_both_forms(self):
        assert self.paged & self.flat >= set(PAGED_ABOVE), (self.paged, self.flat)

    def get(self):
        for key, record in self.store.sorted():
            if not key.startswith("many/") or self.rng.random() < 0.005:
                response = self.target.read(path("keys", key), headers={"Accept-Encoding": self.rng.choice(["gzip", "identity"])})
                found = digest(response.content), response.headers["ETag"], millis(response.headers.get("KV-Expires"))
                assert found == (digest(record.body), f'"{record.revision}"', self.predict(key, record)["expires_at"]), key
        assert self.target.request("GET", "keys/brief").status_code == 404

    def pages(self, member=None, **parameters):
        items, headers = [], {"Accept-Encoding": self.rng.choice(["gzip", "identity", "identity"])}
        while True:
            page = self.target.read("keys", params=parameters, member=member, headers=headers).json()
            items += page["items"]
            if not page.get("cursor"):
                return items
            parameters["cursor"] = page["cursor"]

    def scan(self):
        same(self.pages(limit=MAX_ITEMS, max_bytes=NAMED["MAX_PAGE_BYTES"]), self.everything())
        same(self.pages(limit=MAX_ITEMS - 1, reverse=True), self.everything()[::-1])

    def scan_range(self):
        expected = self.everything()
        first, reverse = self.rng.randrange(len(expected) - 1), self.rng.random() < 0.5
        *inside, end = expected[first : first + 30]
        limits = {"limit": self.rng.choice([1, 7, 100]), "max_bytes": values.around(self.rng, SMALL_SIZES)}
        same(self.pages(start=inside[0]["key"], end=end["key"], reverse=reverse, **limits), inside[:: -1 if reverse else 1])

    def local(self, member):
        """Reads the member's own state, which for a follower involves no leader."""
        same(self.pages(member, consistency="any", min_revision=self.store.shard.revision, limit=MAX_ITEMS), self.everything())

    def batch_get(self):
        expected = self.rng.sample(self.everything(), min(len(self.store.records), MAX_ITEMS - 1))
        found, keys = [], ["missing", *(item["key"] for item in expected)]
        while keys:
            page = self.target.request("POST", "batch/get", json={"keys": keys}, params={"max_bytes": 1 << 20}).json()
            found, keys = found + page["items"], page.get("left")
        same(found, expected)

    def lines(self, text):
        *items, end = map(json.loads, text.splitlines())
        assert (end["end"], end["count"]) == (True, len(items))
        same(items, self.everything())

    def export(self):
        self.lines(self.target.read("export").content)

    def usage(self):
        usage = self.target.read("usage").json()
        assert (usage["storage"]["used"], usage["keys"]["used"]) == self.store.usage()

    def cli(self):
        self.lines(self.target.cli("export"))
        key, record = max(self.store.sorted(), key=lambda item: item[1].value_bytes)
        assert digest(self.target.cli("get", key)) == digest(record.body)

    def python(self):
        with self.target.python() as client:
            found = [(one.key, one.revision, one.meta, digest(one.value)) for page in client.pages(limit=MAX_ITEMS) for one in page.items]
        assert found == [(key, record.revision, record.meta, digest(record.body)) for key, record in self.store.sorted()]

    def redis(self):
        redis_port.read(self.target, self.store, self.expires_at)

    def rust(self):
        expected = b"".join(f"{key}\n{record.revision}\n".encode() + record.body + b"\n" for key, record in self.store.sorted())
        assert digest(self.target.rust("scan")) == digest(expected)
