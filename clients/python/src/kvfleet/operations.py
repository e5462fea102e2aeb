"""Operations and conditions as they travel in the body of a batch or a transaction."""

from __future__ import annotations

import base64
import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any

#: Seconds, a timedelta, or text such as "1h30m"; 0 = no expiry.
Duration = int | float | timedelta | str


#: When a write happened: a datetime, or Unix milliseconds.
Timestamp = int | datetime


def unix_milliseconds(timestamp: Timestamp) -> int:
    """A moment as the server reads it."""
    return round(timestamp.timestamp() * 1000) if isinstance(timestamp, datetime) else timestamp


def milliseconds(duration: Duration, name: str = "ttl") -> str:
    """A duration as the server reads it."""
    if isinstance(duration, str):
        return duration
    if duration is True:
        raise TypeError(f'{name}=True is no duration: give seconds, a timedelta or text such as "1h"')
    seconds = duration.total_seconds() if isinstance(duration, timedelta) else duration
    try:
        rounded = round(seconds * 1000)
    except (TypeError, ValueError, OverflowError):
        raise ValueError(f'{name}={duration!r} is no duration: give seconds, a timedelta or text such as "1h"') from None
    # Only zero may become 0, which means no expiry.
    return f"{rounded or (int(math.copysign(1, seconds)) if seconds else 0)}ms"


@dataclass(frozen=True)
class Operation:
    """One operation. The server refuses what does not belong to it, such as a value for a deletion.

    A value that is a str makes a record of the kind string, bytes one of the kind bytes, anything else one of the kind json.
    ``timestamp`` is when it happened, a datetime or Unix milliseconds. ``kind="json"`` stores a str as a JSON string. ``ttl`` is in seconds; 0 = no expiry. ``if_revision`` is the revision that the record
    must have; 0 = it must be absent.
    """

    body: dict[str, Any]

    @classmethod
    def put(cls, key: str, value: Any, **options: Any) -> Operation:
        """Writes a record, whatever is there. Options: kind, content_type, meta, ttl, if_revision, if_exists."""
        return cls(_operation("put", key, value=value, **options))

    @classmethod
    def create(cls, key: str, value: Any, **options: Any) -> Operation:
        """Writes a record where there is none. Options as for `put`."""
        return cls(_operation("create", key, value=value, **options))

    @classmethod
    def update(cls, key: str, **options: Any) -> Operation:
        """Changes what is named of a record that is there: value, and the options of `put`."""
        return cls(_operation("update", key, **options))

    @classmethod
    def delete(cls, key: str, **options: Any) -> Operation:
        """Deletes a record, if it is there. Options: if_revision, if_exists."""
        return cls(_operation("delete", key, **options))

    @classmethod
    def add(cls, key: str, amount: int, **options: Any) -> Operation:
        """Adds to a counter. Options: min, max (bounds of the sum), ttl, if_revision, if_exists."""
        return cls(_operation("add", key, amount=amount, **options))

    @classmethod
    def push(cls, key: str, values: Iterable[str], **options: Any) -> Operation:
        """Adds elements to a list, one after the other. Options: end (``tail`` or ``head``), ttl, if_revision, if_exists."""
        return cls(_operation("push", key, values=elements(values), **options))

    @classmethod
    def pop(cls, key: str, **options: Any) -> Operation:
        """Takes elements off a list, one after the other. Options: count (1 unless given), and those of `push`."""
        return cls(_operation("pop", key, **options))


_NOTHING = object()


def elements(values: Iterable[str]) -> list[str]:
    """What is added to a list. Raises TypeError for a str, which would be added letter by letter."""
    if isinstance(values, (str, bytes, bytearray)):
        raise TypeError("values are given as a list of str: [value]")
    if isinstance(values, Mapping):
        raise TypeError("values takes a list of str, not a dict: push it as [json.dumps(value)], or its keys as list(value)")
    return list(values)


def _operation(
    op: str,
    key: str,
    *,
    value: Any = _NOTHING,
    kind: str | None = None,
    content_type: str | None = None,
    meta: Mapping[str, str] | None = None,
    ttl: Duration | None = None,
    amount: int | None = None,
    min: int | None = None,
    max: int | None = None,
    values: list[str] | None = None,
    count: int | None = None,
    end: str | None = None,
    if_revision: int | None = None,
    if_exists: bool | None = None,
    timestamp: Timestamp | None = None,
) -> dict[str, Any]:
    body: dict[str, Any] = {"op": op, "key": key}
    if isinstance(value, (bytes, bytearray, memoryview)):
        body["value_base64"] = base64.b64encode(value).decode()
    elif value is not _NOTHING:
        body["value"] = value
        kind = kind or (None if isinstance(value, str) else "json")
    others = {
        "kind": kind,
        "content_type": content_type,
        "meta": dict(meta or {}) or None,
        "ttl": None if ttl is None else milliseconds(ttl),
        "add": amount,
        "min": min,
        "max": max,
        "values": values,
        "count": count,
        "end": end,
        "if": _condition(if_revision, if_exists),
        "timestamp": None if timestamp is None else unix_milliseconds(timestamp),
    }
    body.update((name, given) for name, given in others.items() if given is not None)
    return body


def _condition(revision: int | None, exists: bool | None) -> dict[str, Any] | None:
    if revision is not None and exists is not None:
        raise ValueError("an operation takes if_revision or if_exists, not both")
    if revision is not None:
        return {"revision": revision}
    return None if exists is None else {"exists": exists}


@dataclass(frozen=True)
class Check:
    """What must hold of a record for a batch, or the first list of a transaction, to be done."""

    body: dict[str, Any]

    @classmethod
    def revision(cls, key: str, revision: int) -> Check:
        """The record has this revision; 0 = it is absent."""
        return cls({"key": key, "revision": revision})

    @classmethod
    def created(cls, key: str, revision: int) -> Check:
        """The record was created at this revision, whatever has updated it since; 0 = it is absent."""
        return cls({"key": key, "create_revision": revision})

    @classmethod
    def exists(cls, key: str) -> Check:
        """The record is there."""
        return cls({"key": key, "exists": True})

    @classmethod
    def absent(cls, key: str) -> Check:
        """The record is not there."""
        return cls({"key": key, "exists": False})
