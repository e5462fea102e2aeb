"""The calls for one record."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, TypedDict, Unpack

from . import arguments, envelopes
from .connection import Calls, compact_json, read_body
from .errors import Refused
from .headers import metadata, record_revision, required, stated_revision
from .operations import Duration, Operation, Timestamp, milliseconds
from .parameters import condition, read_query, write_query
from .pools import Response
from .types import ChangedList, Counted, Item, Patched, Written

_BYTES = "application/octet-stream"
_KEEP: Any = object()


class UpdateOptions(TypedDict, total=False):
    content_type: str | None
    ttl: Duration | None
    meta: Mapping[str, str] | None
    if_revision: int | None
    if_exists: bool | None
    timestamp: Timestamp | None
    ack: str


class RecordCalls(Calls):
    async def put(
        self,
        key: str,
        value: Any,
        *,
        content_type: str | None = None,
        ttl: Duration | None = None,
        meta: Mapping[str, str] | None = None,
        if_revision: int | None = None,
        if_exists: bool | None = None,
        unless_revision: int | None = None,
        timestamp: Timestamp | None = None,
        ack: str = "quorum",
    ) -> Written:
        """Writes a record, whatever is there. The media type decides its kind; none = bytes, or JSON for a dict, list or number.

        With `unless_revision`, it writes only if the record does not have that revision.

        Refused: ``precondition-failed``, ``value-too-large``, ``storage-quota-exceeded``, ``key-count-exceeded``, ``tenant-read-only``.
        """
        value, content_type = arguments.body(value, content_type)
        headers = {"content-type": content_type or _BYTES, **metadata(meta or {}), **condition(if_revision, if_exists, unless_revision)}
        response = await self._connection.send_for_key(
            "PUT", "keys", key, query=write_query(ack, timestamp, ttl), headers=headers, content=value
        )
        return _written(response)

    async def create(
        self,
        key: str,
        value: Any,
        *,
        kind: str | None = None,
        content_type: str | None = None,
        ttl: Duration | None = None,
        meta: Mapping[str, str] | None = None,
        if_revision: int | None = None,
        timestamp: Timestamp | None = None,
        ack: str = "quorum",
    ) -> Written:
        """Writes a record where there is none. A str makes a record of the kind string, bytes one of the kind bytes, else it is JSON.

        Refused: ``key-exists``; otherwise as `put`.
        """
        options = {"kind": kind, "content_type": content_type, "ttl": ttl, "meta": meta, "if_revision": if_revision}
        envelope = Operation.create(key, value, **options).body
        return _written(await self._connection.post("keys", envelope, write_query(ack, timestamp)))

    async def update(self, key: str, value: Any, **options: Unpack[UpdateOptions]) -> Patched:
        """Replaces the value of a record that is there; the options are those of `patch`."""
        return await self.patch(key, value=value, **options)

    async def patch(
        self,
        key: str,
        *,
        value: Any = None,
        merge: Any = _KEEP,
        steps: Sequence[Mapping[str, Any]] | None = None,
        content_type: str | None = None,
        ttl: Duration | None = None,
        meta: Mapping[str, str] | None = None,
        if_revision: int | None = None,
        if_exists: bool | None = None,
        timestamp: Timestamp | None = None,
        ack: str = "quorum",
    ) -> Patched:
        """Changes a record that is there; what is not named stays. In `meta`, an empty text removes a name.

        At most one of: `value` takes the value's place, and must be of the record's kind; `merge` is a merge patch (RFC 7396) and `steps`
        a JSON patch (RFC 6902) of a JSON value. Without `content_type`, a str or bytes keeps the record's kind and media type.

        Refused: ``key-not-found``, ``kind-mismatch``, ``conflict``, ``unsupported-patch``; otherwise as `put`.
        """
        if (value is not None) + (merge is not _KEEP) + (steps is not None) > 1:
            raise ValueError("patch takes one of value, merge and steps")
        headers = metadata(meta or {}) | condition(if_revision, if_exists)
        content: str | bytes | None = value
        # The kind for a second attempt, if the value also fits another kind of record.
        other_kind: str | None = None
        if merge is not _KEEP:
            content, headers["content-type"] = compact_json(arguments.merge_patch(merge)), "application/merge-patch+json"
        elif steps is not None:
            content, headers["content-type"] = compact_json(arguments.steps(steps)), "application/json-patch+json"
        elif value is not None:
            if isinstance(value, (dict, int, float)) and not content_type:
                headers["kv-kind"] = "json"
                other_kind = "counter" if isinstance(value, int) and not isinstance(value, bool) else None
            content, content_type = arguments.body(value, content_type)
            if content_type:
                headers["content-type"] = content_type
            elif not content:
                # An empty body with neither a media type nor a kind would leave the value as it is.
                headers["kv-kind"] = "bytes"
                other_kind = "string"
        query = write_query(ack, timestamp, ttl)
        try:
            response = await self._connection.send_for_key("PATCH", "keys", key, query=query, headers=headers, content=content)
        except Refused as error:
            if other_kind and error.code in ("kind-mismatch", "idempotency-mismatch"):
                headers = {name: text for name, text in headers.items() if name != "content-type"} | {"kv-kind": other_kind}
            elif "kv-kind" not in headers and error.code in ("unsupported-media-type", "idempotency-mismatch") and _is_json(value):
                # The server removes fields of a JSON record only when the request names that kind.
                headers["kv-kind"] = "json"
            else:
                raise
            response = await self._connection.send_for_key("PATCH", "keys", key, query=query, headers=headers, content=content)
        # The record may have changed again: then its entity tag is of a later revision.
        revision = stated_revision(response)
        return Patched(revision, None if response.status == 204 else read_body(response, envelopes.record))

    async def get(
        self,
        key: str,
        *,
        consistency: str | None = None,
        max_staleness: Duration | None = None,
        min_revision: int | None = None,
    ) -> Item | None:
        """Reads a record; None when it is absent or expired. Refused: ``too-stale`` where the member has nothing so fresh."""
        try:
            response = await self._connection.send_for_key("GET", "keys", key, query=read_query(consistency, max_staleness, min_revision))
        except Refused as error:
            if error.code == "key-not-found":
                return None
            raise
        staleness = _number(response, "kv-staleness-ms")
        return Item(
            value=response.content,
            content_type=response.headers.get("content-type"),
            revision=record_revision(response),
            staleness=None if staleness is None else staleness / 1000,
        )

    async def delete(
        self,
        key: str,
        *,
        if_revision: int | None = None,
        if_exists: bool | None = None,
        timestamp: Timestamp | None = None,
        ack: str = "quorum",
    ) -> bool:
        """Deletes a record; says whether it was there. With a `timestamp`, no older write brings it back.

        Refused: ``precondition-failed``, also if the record is absent and the condition requires one.
        """
        response = await self._connection.send_for_key(
            "DELETE", "keys", key, query=write_query(ack, timestamp), headers=condition(if_revision, if_exists)
        )
        return required(response, "KV-Existed", "true|false") == "true"

    async def add(
        self,
        key: str,
        amount: int,
        *,
        min: int | None = None,
        max: int | None = None,
        ttl: Duration | None = None,
        if_revision: int | None = None,
        if_exists: bool | None = None,
        timestamp: Timestamp | None = None,
        ack: str = "quorum",
    ) -> Counted:
        """Adds to a counter, a whole number of 64 bits that starts at 0 where there is none. A sum outside `min` and `max` is refused.

        Refused: ``kind-mismatch`` where there is another record, ``out-of-bounds``, ``precondition-failed``.
        """
        sent = {"add": amount, "min": min, "max": max, "ttl": None if ttl is None else milliseconds(ttl)}
        body = compact_json({name: given for name, given in sent.items() if given is not None})
        headers = {"content-type": "application/json", **condition(if_revision, if_exists)}
        response = await self._connection.send_for_key(
            "POST", "counters", key, query=write_query(ack, timestamp), headers=headers, content=body
        )
        return read_body(response, lambda text: _counted(json.loads(text)))

    async def push(
        self,
        key: str,
        values: Iterable[str],
        *,
        end: str = "tail",
        ttl: Duration | None = None,
        if_revision: int | None = None,
        if_exists: bool | None = None,
        timestamp: Timestamp | None = None,
        ack: str = "quorum",
    ) -> ChangedList:
        """Adds elements to a list, one after the other, at its ``tail`` or ``head``, and makes the list where there is none.

        Refused: ``kind-mismatch`` where there is another record, ``value-too-large`` when the list is full.
        """
        return await self._change_list(
            Operation.push(key, values, end=end, ttl=ttl, timestamp=timestamp), condition(if_revision, if_exists), ack
        )

    async def pop(
        self,
        key: str,
        *,
        end: str = "tail",
        count: int = 1,
        ttl: Duration | None = None,
        if_revision: int | None = None,
        if_exists: bool | None = None,
        timestamp: Timestamp | None = None,
        ack: str = "quorum",
    ) -> ChangedList:
        """Takes up to `count` elements off a list, at most 1,000, one after the other. `values` of the answer has them: none of an empty list.

        Refused: ``key-not-found``, ``kind-mismatch``.
        """
        return await self._change_list(
            Operation.pop(key, end=end, count=count, ttl=ttl, timestamp=timestamp), condition(if_revision, if_exists), ack
        )

    async def _change_list(self, operation: Operation, conditions: dict[str, str], ack: str) -> ChangedList:
        body = dict(operation.body)
        query = write_query(ack, body.pop("timestamp", None))
        headers = {"content-type": "application/json", **conditions}
        response = await self._connection.send_for_key(
            "POST", "lists", body.pop("key"), query=query, headers=headers, content=compact_json(body)
        )
        return read_body(response, lambda text: _changed_list(json.loads(text)))


def _is_json(value: Any) -> bool:
    try:
        json.loads(arguments.body(value, None)[0])
    except TypeError, ValueError:
        return False
    return True


def _written(response: Response) -> Written:
    revision = _number(response, "kv-revision") or record_revision(response)
    return Written(revision=revision, created=response.status == 201)


def _counted(sent: dict[str, Any]) -> Counted:
    return Counted(value=int(sent["value"]), revision=sent["revision"])


def _changed_list(sent: dict[str, Any]) -> ChangedList:
    return ChangedList(count=sent["count"], revision=sent["revision"], values=sent.get("values", []), meta=sent.get("meta", {}))


def _number(response: Response, name: str) -> int | None:
    text = response.headers.get(name, "").strip('"')
    return int(text) if text.isdecimal() else None
