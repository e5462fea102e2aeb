"""The calls for many records."""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from typing import Any, TypedDict

from . import arguments, envelopes
from .connection import Calls, read_body
from .operations import Check, Duration, Operation
from .parameters import read_query, write_query
from .types import BatchAnswer, Done, Page, RangeDeletion, RangeLeft, Several, TransactionAnswer

#: Limit on the first response of `get_many`. A member reserves that much memory, however small the records are.
_FIRST_RESPONSE_BYTES = str(1 << 20)
_MAX_RESPONSE_BYTES = str(8 << 20)


class ScanOptions(TypedDict, total=False):
    prefix: str | None
    start: str | None
    end: str | None
    start_after: str | None
    reverse: bool
    limit: int | None
    max_bytes: int | None
    keys_only: bool
    delimiter: str | None
    cursor: str | None
    consistency: str | None
    max_staleness: Duration | None
    min_revision: int | None


class BulkCalls(Calls):
    async def delete_range(self, prefix: str, *, dry_run: bool = False, all: bool = False, ack: str = "quorum") -> RangeDeletion:
        """Deletes all records whose keys begin with `prefix`; with `dry_run` it only counts them.

        They are absent when this returns, however many they were. The bytes of more than 1,000 are given back a little later:
        `left_to_delete`. An empty prefix is every record of the tenant, and needs ``all=True``.

        Refused: ``invalid-parameter`` for an empty prefix.
        """
        query = {"prefix": prefix, **write_query(ack), **({"dry_run": "true"} if dry_run else {}), **({"all": "true"} if all else {})}
        response = await self._connection.send("DELETE", "keys", query=query, is_read=dry_run)
        sent: dict[str, Any] = read_body(response, json.loads)
        return RangeDeletion(deleted=sent.get("deleted"), would_delete=sent.get("would_delete"), revision=sent.get("revision"))

    async def left_to_delete(self, revision: int) -> RangeLeft:
        """How many records of a range delete still take room, by the revision that it took: 0 when it is finished."""
        sent: dict[str, Any] = read_body(await self._connection.send("GET", f"deletions/{revision}"), json.loads)
        return RangeLeft(left=sent["left"], more=sent.get("more", False))

    async def get_many(
        self,
        keys: Sequence[str],
        *,
        consistency: str | None = None,
        max_staleness: Duration | None = None,
        min_revision: int | None = None,
    ) -> Several:
        """Reads up to 1,000 records, all as of one moment; those that are absent are left out.

        Refused: ``batch-too-large``. More than 8 MiB take several requests: ``revision-compacted`` if a record changes before it is read.
        """
        keys = arguments.keys(keys)
        options = read_query(consistency, max_staleness, min_revision)

        async def read(wanted: Sequence[str], **query: str) -> Several:
            return read_body(await self._connection.post("batch/get", {"keys": wanted}, options | query, is_read=True), envelopes.several)

        found = await read(keys, max_bytes=_FIRST_RESPONSE_BYTES)
        if found.left:
            # Start again, because concurrent writes cannot fail a single response.
            found = await read(keys, max_bytes=_MAX_RESPONSE_BYTES)

        while found.left:
            rest = await read(found.left, max_bytes=_MAX_RESPONSE_BYTES, revision=str(found.revision))
            found = Several(items=found.items + rest.items, left=rest.left, revision=found.revision)
        return found

    async def batch(self, operations: Iterable[Operation], *, checks: Iterable[Check] = ()) -> BatchAnswer:
        """Does all operations, or none. Refused: as the first one that cannot be done; `Refused.pointer` names it (``/ops/3``).

        If one of `checks` does not hold, the batch is refused with ``precondition-failed``, and the pointer names that check (``/if/0``).
        """
        return await self._batch(operations, checks, atomic=True)

    async def batch_of_each(self, operations: Iterable[Operation], *, checks: Iterable[Check] = ()) -> BatchAnswer:
        """Does each operation that can be done: `results` of the answer says which could not, and why. `checks` are those of `batch`."""
        return await self._batch(operations, checks, atomic=False)

    async def _batch(self, operations: Iterable[Operation], checks: Iterable[Check], *, atomic: bool) -> BatchAnswer:
        body: dict[str, Any] = {"atomic": atomic, "ops": [operation.body for operation in operations]}
        if conditions := [check.body for check in checks]:
            body["if"] = conditions
        sent: dict[str, Any] = read_body(await self._connection.post("batch", body), json.loads)
        return BatchAnswer(revision=sent["revision"], results=_results(sent), updated=sent["updated"])

    async def transaction(
        self,
        checks: Iterable[Check],
        then: Iterable[Operation] = (),
        otherwise: Iterable[Operation] = (),
    ) -> TransactionAnswer:
        """Does `then` if all `checks` hold, and else `otherwise`; either as a whole or not at all.

        Refused: as the first operation that cannot be done; `Refused.pointer` names it (``/then/0``).
        """
        body = {"if": [one.body for one in checks], "then": [one.body for one in then], "else": [one.body for one in otherwise]}
        sent: dict[str, Any] = read_body(await self._connection.post("txn", body), json.loads)
        return TransactionAnswer(succeeded=sent["succeeded"], revision=sent["revision"], results=_results(sent))

    async def scan(
        self,
        *,
        prefix: str | None = None,
        start: str | None = None,
        end: str | None = None,
        start_after: str | None = None,
        reverse: bool = False,
        limit: int | None = None,
        max_bytes: int | None = None,
        keys_only: bool = False,
        delimiter: str | None = None,
        cursor: str | None = None,
        consistency: str | None = None,
        max_staleness: Duration | None = None,
        min_revision: int | None = None,
    ) -> Page:
        """A page of records, in the order of their keys: from `start` on, up to `end` without it, also with `reverse`.

        With a `delimiter`, keys that have it after `prefix` are shown as one of `Page.prefixes`, up to it.

        With the `cursor` of the page before, all that says which records there are must be as before. Refused: ``invalid-cursor``.
        """
        texts = {"prefix": prefix, "start": start, "end": end, "start_after": start_after, "delimiter": delimiter, "cursor": cursor}
        flags = {"reverse": "true" if reverse else None, "keys_only": "true" if keys_only else None}
        numbers = {"limit": limit, "max_bytes": max_bytes}
        given = {name: value for name, value in (texts | flags).items() if value is not None}
        given |= {name: str(value) for name, value in numbers.items() if value is not None}
        response = await self._connection.send("GET", "keys", query=given | read_query(consistency, max_staleness, min_revision))
        return read_body(response, envelopes.page)

    async def count(self, *, prefix: str | None = None, start: str | None = None, end: str | None = None) -> int:
        """How many records a scan of these would find."""
        bounds = {"prefix": prefix, "start": start, "end": end}
        query = {name: bound for name, bound in bounds.items() if bound is not None} | {"count": "true"}
        number: int = 0
        # A member of 0.7.0 counts in pages.
        while True:
            part: dict[str, Any] = read_body(await self._connection.send("GET", "keys", query=query), json.loads)
            number += int(part["count"])
            if part.get("cursor") is None:
                return number
            query["cursor"] = part["cursor"]


def _results(sent: dict[str, Any]) -> list[Done]:
    # Later servers may say more.
    return [Done(**{name: one[name] for name in Done.__dataclass_fields__ if name in one}) for one in sent["results"]]
