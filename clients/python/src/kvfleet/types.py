"""What calls answer. Revisions count the writes of the cluster; times are RFC 3339; values are bytes, as they were sent."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True)
class Written:
    """A record that was written."""

    #: Its revision.
    revision: int
    #: Whether it was absent before.
    created: bool


@dataclass(frozen=True)
class Item:
    """A record that was read."""

    #: The value, as it was sent.
    value: bytes
    #: Its media type, as it was sent.
    content_type: str | None
    #: Its revision.
    revision: int
    #: With ``bounded`` and ``any``: how old what the member has may be at most, in seconds.
    staleness: float | None


@dataclass(frozen=True)
class Record:
    """A record with all that the server knows of it."""

    key: str
    #: ``string``, ``json``, ``bytes``, ``counter``, ``list``; later servers may have more.
    kind: str
    #: Its value, as it was sent (JSON is not parsed, and a list is a JSON array); None with ``keys_only``.
    value: bytes | None
    #: Its media type, as it was sent.
    content_type: str | None
    #: The revision of its last write.
    revision: int
    #: The revision that it came with.
    create_revision: int
    created_at: str
    updated_at: str
    #: None = never.
    expires_at: str | None
    meta: dict[str, str]
    #: The number of elements, if the value is left out: that of a long collection in a change, or of one above 8 MiB.
    count: int | None = None
    #: The ``timestamp`` that decides between late writes; None if the record was never written with one.
    timestamp: str | None = None


@dataclass(frozen=True)
class Change:
    """What happened to a record."""

    #: ``put``, ``delete``, ``expire`` or, in a cache, ``evict``; later servers may have more.
    kind: str
    key: str
    #: The revision that the change took.
    revision: int
    time: str
    #: Of a put: the record as it was written.
    item: Record | None = None
    #: Whether this is a put whose `item` lacks its value, which is then None. An empty value is ``b""``.
    value_omitted: bool = False


@dataclass(frozen=True)
class KeyState:
    """A state of a watched key."""

    #: None if the key is absent.
    record: Record | None
    #: The revision of the record. For an absent key, that of its removal, or of the read that found it absent.
    revision: int

    @property
    def value(self) -> bytes | None:
        """The record's value. None if the key is absent, and for a collection above 8 MiB."""
        return None if self.record is None else self.record.value


@dataclass(frozen=True)
class Page:
    """A page of a scan. It may have fewer records than its limit, or none, and still a cursor."""

    items: list[Record]
    #: With ``delimiter``: what the other keys begin with, each once.
    prefixes: list[str]
    #: Where the next page begins; None after the last one.
    cursor: str | None
    #: The last revision that the page sees.
    revision: int


@dataclass(frozen=True)
class Several:
    """Records that were asked for by their keys, all as of one moment."""

    #: Those that are there, in the order of the keys.
    items: list[Record]
    #: Keys that did not fit in one response. Empty in the result of `get_many`, which reads them too.
    left: list[str]
    #: The last revision that the answer sees.
    revision: int


@dataclass(frozen=True)
class Imported:
    """What has become of the records of an import."""

    #: Those that were written.
    imported: int
    #: Those that were left out: their keys were there, or their time was over.
    skipped: int
    #: The last revision that was taken; None when nothing was written.
    revision: int | None


@dataclass(frozen=True)
class Patched:
    """A record that was changed."""

    #: The revision that the change took.
    revision: int
    #: The record after the change; None when the server could not read it again in time.
    record: Record | None


@dataclass(frozen=True)
class Counted:
    """A counter after an addition."""

    value: int
    revision: int


@dataclass(frozen=True)
class ChangedList:
    """A list after a change."""

    #: How many elements it has now.
    count: int
    revision: int
    #: What was taken off, in this order.
    values: list[str]
    meta: dict[str, str]


@dataclass(frozen=True)
class RangeDeletion:
    """Records that are absent from now on."""

    #: How many there were; None when there were more than are removed at once.
    deleted: int | None
    #: With ``dry_run``, which changes nothing: how many there are.
    would_delete: int | None
    #: The revision that it took; None when there was nothing to delete.
    revision: int | None


@dataclass(frozen=True)
class RangeLeft:
    """Records of a range delete that still take room."""

    left: int
    #: Whether there are more than these.
    more: bool


@dataclass(frozen=True)
class Done:
    """What became of one operation of a batch or a transaction."""

    key: str
    #: As the operation alone would have been answered: 201, 204, 404, …
    status: int
    #: The revision that it took; None when it changed nothing.
    revision: int | None = None
    #: Why it was refused.
    code: str | None = None
    #: The same for a person.
    detail: str | None = None
    #: Of a counter: what it has now, as its digits.
    value: str | None = None
    #: Of a list: how many elements it has now.
    count: int | None = None
    #: Of a list: what was taken off, in this order.
    values: list[str] | None = None


@dataclass(frozen=True)
class BatchAnswer:
    """What a batch did."""

    #: The highest revision that it took; None when nothing was changed.
    revision: int | None
    #: One for each operation, in their order.
    results: list[Done]
    #: The keys that were written or deleted, each once, in their order.
    updated: list[str]


@dataclass(frozen=True)
class TransactionAnswer:
    """What a transaction did."""

    #: Whether all checks held: then ``then`` was done, otherwise ``otherwise``.
    succeeded: bool
    revision: int | None
    results: list[Done]


@dataclass(frozen=True)
class Whoami:
    """What a token is good for."""

    #: The cluster's id.
    cluster: str
    tenant: str
    #: ``read``, ``write``.
    scope: list[str]
    #: None for a tenant's own token, which lives until its credentials are renewed.
    expires_at: str | None = None


@dataclass(frozen=True)
class Gauge:
    """One figure against its quota."""

    used: int
    provisioned: int


@dataclass(frozen=True)
class Kept:
    """What is kept beside the records, outside the quota."""

    used: int


@dataclass(frozen=True)
class Usage:
    """What the tenant uses."""

    #: Bytes of keys, values and metadata.
    storage: Gauge
    #: Records that have not expired.
    keys: Gauge
    #: Bytes of changes that are kept for :meth:`Client.changes`, at the member that answered.
    history: Kept
    #: Bytes of tombstones: what is left of deleted records that had a timestamp.
    tombstones: Kept
    #: What the tenant's configuration allows, by the names of the REST interface.
    limits: dict[str, Any]
    #: The level of a read that names none: ``linearizable`` or ``leader``.
    consistency: str = "linearizable"
