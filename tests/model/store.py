"""A tenant in memory, written from docs/api. It shares no code with the product."""

import itertools
import json
from dataclasses import dataclass, field, replace

from model.thresholds import MAX_LIST

KEEP = "keep"


class Rejected(Exception):
    """Holds the status of the response."""


@dataclass
class Shard:
    revision: int = 0
    #: The time of each revision in Unix milliseconds. The model learns these, and the revision after a move, from the members.
    times: dict = field(default_factory=dict)
    #: Once any tenant has written a page, `revision` is a lower bound, and the model learns the revision of each change.
    has_pages: bool = False


@dataclass(frozen=True)
class Record:
    kind: str
    #: Bytes, or the elements of a list.
    value: bytes | tuple
    content_type: str | None = None
    meta: dict = field(default_factory=dict)
    #: None, Unix milliseconds, or a revision and the TTL that counts from it.
    expiry: int | tuple | None = None
    revision: int = 0
    create_revision: int = 0
    is_paged: bool = False

    @property
    def body(self):
        return compact(self.value) if self.kind == "list" else self.value

    @property
    def value_bytes(self):
        if self.is_paged:
            return len(self.body)
        return sum(max(1, len(element.encode())) for element in self.value) if self.kind == "list" else len(self.value)


@dataclass(frozen=True)
class Ttl:
    seconds: int


def compact(document):
    return json.dumps(document, ensure_ascii=False, separators=(",", ":")).encode()


class Store:
    """Each write returns the fields of its result in a batch, or raises Rejected and changes nothing."""

    def __init__(self, shard, learn_revision):
        self.shard, self.learn_revision, self.records, self.changes = shard, learn_revision, {}, []

    def take_revision(self, key):
        self.shard.revision = self.learn_revision(key, self.shard.revision) if self.shard.has_pages else self.shard.revision + 1
        return self.shard.revision

    def sorted(self):
        return sorted(self.records.items(), key=lambda item: item[0].encode())

    def revision_of(self, key):
        return self.records[key].revision if key in self.records else 0

    def usage(self):
        texts = ("".join([key, *record.meta, *record.meta.values()]) for key, record in self.records.items())
        return sum(len(text.encode()) for text in texts) + sum(record.value_bytes for record in self.records.values()), len(self.records)

    def existing(self, key, kind=None, default=None):
        record = self.records.get(key, default)
        if record is None:
            raise Rejected(404)
        if kind not in (None, record.kind):
            raise Rejected(409)
        return record

    def require(self, key, revision):
        if revision not in (None, self.revision_of(key)):
            raise Rejected(412)

    def put(self, key, record, expiry=KEEP):
        revision, old = self.take_revision(key), self.records.get(key)
        self.shard.has_pages |= record.is_paged
        if record.is_paged and old and old.value != record.value:
            # At least one page follows its owner.
            self.shard.revision += 1
        expiry = record.expiry if expiry == KEEP else (revision, expiry.seconds) if isinstance(expiry, Ttl) else expiry
        self.records[key] = replace(record, expiry=expiry, revision=revision, create_revision=old.create_revision if old else revision)
        self.changes.append(("put", key, revision, self.records[key]))
        return {"revision": revision}

    def create(self, key, record, expiry):
        if key in self.records:
            raise Rejected(409)
        return self.put(key, record, expiry)

    def update(self, key, new, meta, expiry):
        old = self.existing(key, new and new.kind)
        # A Redis collection keeps its media type, and no generated document has the form of one.
        if new and (old.content_type or "").startswith("application/vnd.kv."):
            raise Rejected(400)
        if new:
            old = replace(old, value=new.value, content_type=new.content_type or old.content_type, is_paged=False)
        return self.put(key, replace(old, meta={name: text for name, text in (old.meta | meta).items() if text}), expiry)

    def set_field(self, key, name, value):
        old = self.existing(key, "json")
        return self.put(key, replace(old, value=compact(json.loads(old.value) | {name: value})))

    def add(self, key, amount, lowest, expiry):
        old = self.existing(key, "counter", Record("counter", b"0"))
        total = int(old.value) + amount
        if not lowest <= total < 2**63:
            raise Rejected(409)
        return self.put(key, replace(old, value=str(total).encode()), expiry) | {"value": str(total)}

    def push(self, key, values, end, expiry):
        old = self.existing(key, "list", Record("list", ()))
        elements = (*old.value, *values) if end == "tail" else (*reversed(values), *old.value)
        if len(elements) > MAX_LIST:
            raise Rejected(413)
        return self.put(key, replace(old, value=elements), expiry) | {"count": len(elements)}

    def pop(self, key, count, end, expiry):
        old = self.existing(key, "list")
        popped, left = (old.value[:count], old.value[count:]) if end == "head" else (old.value[::-1][:count], old.value[:-count])
        written = self.put(key, replace(old, value=left), expiry) if popped or expiry != KEEP else {}
        return written | {"values": list(popped), "count": len(left)}

    def delete(self, key, event="delete"):
        if self.records.pop(key, None) is None:
            return {"revision": None}
        self.changes.append((event, key, self.take_revision(key), None))
        return {"revision": self.shard.revision}

    def delete_range(self, prefix):
        keys = [key for key, _ in self.sorted() if key.startswith(prefix)]
        self.shard.revision += bool(keys)
        for key in keys:
            self.delete(key)
        return len(keys)

    def atomically(self, writes):
        """Tries the writes on a copy first, because a rejected write has no revisions to learn."""
        before = self.records, self.changes, self.shard, self.learn_revision
        self.records, self.changes, self.shard, self.learn_revision = dict(self.records), [], Shard(), lambda _, since: since + 1
        try:
            for write in writes:
                write()
        finally:
            self.records, self.changes, self.shard, self.learn_revision = before
        first, results = len(self.changes), [write() for write in writes]
        for (_, key, revision, record), (_, _, following, _) in itertools.pairwise(self.changes[first:]):
            assert following == revision + 1 or (record and record.is_paged), (key, revision, following)
        return results
