"""Every way in. Each method sends a write to the group, applies it to the model, and compares the results. Add new operations here."""

import gzip
import json
import re
from dataclasses import replace
from functools import partial
from urllib.parse import quote

from harness.programs import wait_for
from model import values
from model.store import KEEP, Record, Rejected, Ttl, compact
from model.thresholds import MAX_POP

JSON = {"Content-Type": "application/json"}


def path(resource, key):
    return f"{resource}/{quote(key, safe='')}"


def expect(response, write):
    """Returns the model's result, or None if both have rejected the write."""
    try:
        result = write()
    except Rejected as rejected:
        result, statuses = None, rejected.args
    else:
        statuses = (200, 201, 204, 207)
    assert response.status_code in statuses, (response.request, statuses, response.text[:500])
    return result


def has_fields(found, expected):
    assert {name: found.get(name) for name in expected} == expected


def replayed_content(response):
    """The part of a response that a retry repeats. A pop from an empty list counts `ttl_seconds` from the time of the retry."""
    is_empty_pop = b'"kind":"list","count":0,' in response.content and response.content.endswith(b',"values":[]}')
    return re.sub(rb'"ttl_seconds":\d+', b"", response.content) if is_empty_pop else response.content


class Writer:
    def __init__(self, target, store):
        self.target, self.store, self.rng = target, store, target.rng
        self.replayable = []
        self.record_writes = [self.put, self.put_gzip, self.create, self.put_in_batch, self.put_by_import, self.put_with_cli]
        self.client_writes = [self.put_with_python, self.put_with_rust]
        self.steps = [self.put_any, self.patch, self.patch_json, self.delete, self.edit, self.edit, self.batch, self.transaction]

    def post(self, resource, body):
        idempotency = {"Idempotency-Key": f'"{self.rng.random()}"'} if self.rng.random() < 0.3 else {}
        if idempotency and self.rng.random() < 0.5:
            idempotency["KV-Sequence"] = str(self.rng.randint(1, 9))
        send = partial(self.target.request, "POST", resource, JSON | idempotency, content=compact(body))
        response = send()
        is_rejected = response.status_code == 207 and all("code" in result for result in response.json()["results"])
        if idempotency and response.is_success and not is_rejected:
            self.replayable.append((send, response))
        return response

    def replay(self):
        """Repeats the requests with an idempotency key since the last call."""
        while self.replayable:
            send, first = self.replayable.pop()
            again = send()
            assert (again.status_code, replayed_content(again)) == (first.status_code, replayed_content(first))

    def new(self):
        kind = self.rng.choice(list(values.MEDIA_TYPES))
        return values.key(self.rng, kind), values.record(self.rng, kind, values.size(self.rng))

    def condition(self, key):
        return self.rng.choice([None] * 6 + [self.store.revision_of(key)] * 3 + [0])

    def put_any(self):
        self.rng.choice(self.record_writes)(*self.new())

    def put(self, key, record, encode=bytes, headers=None):
        expiry = values.expiry(self.rng)
        headers = {"Content-Type": record.content_type, "KV-Kind": record.kind, "KV-Metadata": json.dumps(record.meta), **(headers or {})}
        response = self.target.request("PUT", path("keys", key), headers, content=encode(record.body), params=values.expiry_fields(expiry))
        assert response.status_code == (204 if key in self.store.records else 201), response.text
        assert response.headers["ETag"] == f'"{self.store.put(key, record, expiry)["revision"]}"'

    def put_gzip(self, key, record):
        self.put(key, record, partial(gzip.compress, compresslevel=1), {"Content-Encoding": "gzip"})

    def create(self, key, record):
        expiry = values.expiry(self.rng)
        expect(self.post("keys", values.line(key, record, expiry)), lambda: self.store.create(key, record, expiry))

    def put_in_batch(self, key, record):
        self.put_many({key: record})

    def put_many(self, records):
        operations = [{"op": "put", **values.line(key, record, KEEP)} for key, record in records.items()]
        self.check_atomic(self.post("batch", {"ops": operations}), [partial(self.store.put, *item) for item in records.items()])

    def put_by_import(self, key, record):
        self.rng.choice([self.import_many, self.import_with_cli])({key: record})

    def import_many(self, records):
        conflict, expiry = self.rng.choice(["overwrite", "skip"]), values.expiry(self.rng)
        lines = b"".join(compact(values.line(key, record, expiry)) + b"\n" for key, record in records.items())
        response = self.target.request("POST", f"import?on_conflict={conflict}", JSON, content=lines)
        written = [self.store.put(*item, expiry) for item in records.items() if conflict != "skip" or item[0] not in self.store.records]
        has_fields(response.json(), {"imported": len(written), "skipped": len(records) - len(written)})

    def import_with_cli(self, records):
        lines = b"".join(compact(values.line(key, record, KEEP)) + b"\n" for key, record in records.items())
        self.target.cli("import", "-", "--from=ndjson", "--yes", stdin=lines)
        # The command sends several batches at once, so only the members know their order.
        prefix = min(records).rpartition("/")[0] if len(records) > 1 else min(records)
        found = map(json.loads, self.target.read("export", params={"prefix": prefix}).content.splitlines())
        revisions = {item.get("key"): item["revision"] for item in found}
        for key in sorted(records, key=revisions.__getitem__):
            self.store.put(key, records[key])

    def put_with_cli(self, key, record):
        meta = [f"--meta={name}={text}" for name, text in record.meta.items()]
        is_typed = record.kind in values.SIZED_KINDS
        self.target.cli("put", key, "-", "--ttl=3h", "--type", record.content_type if is_typed else record.kind, *meta, stdin=record.body)
        self.store.put(key, record if is_typed else replace(record, content_type=None), Ttl(3 * 3_600))

    def put_with_python(self, key, record):
        with self.target.python() as client:
            written = client.put(key, record.value, content_type=record.content_type, meta=record.meta, ttl=9_000)
        assert written.revision == self.store.put(key, record, Ttl(9_000))["revision"]

    def put_with_rust(self, key, record):
        self.target.rust("put", key, record.content_type, stdin=record.value)
        self.store.put(key, replace(record, meta={}))

    def patch(self):
        key = self.rng.choice([*(key for key in self.store.records if not key.startswith("edge/")), "missing"])
        kind = self.store.records.get(key, Record("json", b"")).kind
        new = self.rng.choice([None, values.record(self.rng, kind, values.size(self.rng))])
        meta, expiry = values.meta(self.rng, ["", "bob"]) or {"owner": "eve"}, values.expiry(self.rng)
        headers = {"KV-Metadata": json.dumps(meta)} | ({"Content-Type": new.content_type, "KV-Kind": kind} if new else {})
        response = self.target.request("PATCH", path("keys", key), headers, content=new and new.body, params=values.expiry_fields(expiry))
        if result := expect(response, lambda: self.store.update(key, new, meta, expiry)):
            has_fields(response.json(), result)

    def patch_json(self):
        key, name, text = values.key(self.rng, "json"), self.rng.choice("nst"), values.text(self.rng, values.size(self.rng))
        media, body = self.rng.choice([("merge", {name: text}), ("json", [{"op": "add", "path": f"/{name}", "value": text}])])
        response = self.target.request(
            "PATCH", path("keys", key), {"Content-Type": f"application/{media}-patch+json"}, content=compact(body)
        )
        expect(response, lambda: self.store.set_field(key, name, text))

    def delete(self):
        key = self.new()[0]
        revision = self.condition(key)
        response = self.target.request("DELETE", path("keys", key), {} if revision is None else {"KV-If-Revision": str(revision)})
        if result := expect(response, lambda: self.store.require(key, revision) or self.store.delete(key)):
            assert response.headers["KV-Existed"] == json.dumps(bool(result["revision"]))

    def delete_range(self, prefix):
        response, count = self.target.request("DELETE", "keys", params={"prefix": prefix}), self.store.delete_range(prefix)
        if response.status_code == 202:
            wait_for("the range delete", lambda: self.target.read(f"deletions/{response.json()['revision']}").json() == {"left": 0})
        else:
            assert response.json()["deleted"] == count

    def expire(self):
        assert self.target.request("PUT", "keys/brief?ttl=1s", content=b"x").status_code == 201
        since = self.store.put("brief", Record("bytes", b"x"), Ttl(1))["revision"]
        wait_for("the expiry", lambda: self.target.read("changes", params={"since": since}).json()["changes"])
        self.store.delete("brief", "expire")

    def operation(self, names):
        """Returns an operation of a batch, and the function that applies it to the model."""
        rng, store, name = self.rng, self.store, self.rng.choice(names)
        (key, record), expiry, end = self.new(), values.expiry(rng), rng.choice(["head", "tail"])
        fields = values.expiry_fields(expiry)
        if name in ("put", "create"):
            fields, write = values.line(key, record, expiry), partial(getattr(store, name), key, record, expiry)
        elif name == "update":
            fields, write = values.line(key, record, expiry), partial(store.update, key, record, record.meta, expiry)
        elif name == "delete":
            fields, write = {}, partial(store.delete, key)
        elif name == "add":
            key, amount, lowest = values.key(rng, "counter"), rng.choice([1, -3, 2**62]), rng.choice([0, -(2**63)])
            fields, write = fields | {"add": amount, "min": lowest}, partial(store.add, key, amount, lowest, expiry)
        elif name == "push":
            key, elements = values.key(rng, "list"), values.elements(rng, values.size(rng))
            fields, write = fields | {"values": elements, "end": end}, partial(store.push, key, elements, end, expiry)
        else:
            key, count = values.key(rng, "list"), rng.choice([1, 2, 30, MAX_POP])
            fields, write = fields | {"count": count, "end": end}, partial(store.pop, key, count, end, expiry)
        return {"op": name, "key": key, **fields}, write

    def operations(self):
        names = ["put", "put", "put", "create", "update", "delete", "add", "push", "push", "pop"]
        return zip(*(self.operation(names) for _ in range(self.rng.randint(1, 5))), strict=True)

    def edit(self):
        self.send_edit(*self.operation(["add", "push", "pop"]))

    def send_edit(self, body, write):
        resource = path("counters" if body["op"] == "add" else "lists", body.pop("key"))
        response = self.post(resource, {name: value for name, value in body.items() if value != "add"})
        if result := expect(response, write):
            has_fields(response.json(), result)

    def long_list(self, length):
        key, elements = f"long/{length}", [str(number) for number in range(length)]
        self.send_edit({"op": "push", "key": key, "values": elements}, partial(self.store.push, key, elements, "tail", KEEP))
        count = min(length // 2, MAX_POP)
        self.send_edit({"op": "pop", "key": key, "count": count, "end": "head"}, partial(self.store.pop, key, count, "head", KEEP))

    def batch(self):
        operations, writes = self.operations()
        if self.rng.random() < 0.5:
            self.check_atomic(self.post("batch", {"ops": operations}), writes)
            return
        for found, write in zip(self.post("batch", {"ops": operations, "atomic": False}).json()["results"], writes, strict=True):
            try:
                has_fields(found, write())
            except Rejected as rejected:
                has_fields(found, {"status": rejected.args[0]})

    def transaction(self):
        key, (then, then_writes), (otherwise, otherwise_writes) = self.new()[0], self.operations(), self.operations()
        field, offset = self.rng.choice(["revision", "create_revision"]), self.rng.choice([0, 1])
        expected = getattr(self.store.records.get(key), field, 0) + offset
        response = self.post("txn", {"if": [{"key": key, field: expected}], "then": then, "else": otherwise})
        self.check_atomic(response, otherwise_writes if offset else then_writes)

    def check_atomic(self, response, writes):
        if results := expect(response, lambda: self.store.atomically(writes)):
            for found, expected in zip(response.json()["results"], results, strict=True):
                has_fields(found, expected)
