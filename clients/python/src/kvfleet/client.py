"""A tenant's keys over REST: a method for every call."""

from __future__ import annotations

import copy
import json
import os
import ssl
import uuid
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, TypeVar
from urllib.parse import quote

import httpx

from . import arguments, envelopes
from .accounts import Accounts
from .changes import Changes
from .credentials import TokenFile, clean_token
from .errors import Refused, Unexpected
from .headers import METADATA, metadata, record_revision, required, stated_revision, without_metadata_header
from .importing import Chunk, import_all
from .operations import Check, Duration, Operation, Timestamp, milliseconds, unix_milliseconds
from .secret import SecretOrigin, read_endpoint
from .transfer import Export
from .transport import send, stream
from .trust import OptionalCaFile, trusting
from .types import (
    BatchAnswer,
    Change,
    ChangedList,
    Counted,
    Done,
    Gauge,
    Imported,
    Item,
    Kept,
    Page,
    Patched,
    RangeDeletion,
    RangeLeft,
    Record,
    Several,
    TransactionAnswer,
    Usage,
    Whoami,
    Written,
)

_TENANTS = "/api/v1/tenants/"
_BYTES = "application/octet-stream"
#: How long the server waits for a change, and the way there and back.
_WAIT = httpx.Timeout(35, connect=2)
_TIMEOUT = httpx.Timeout(65, connect=2)

_KEEP: Any = object()
_T = TypeVar("_T")


class Client(Accounts):
    """A client for one tenant. Threads may share it. Close it, or use it in a ``with``.

    Every method raises `Refused` with the server's problem, `Unreachable` when the connection fails, and `Unexpected` for an answer that
    is no kvfleet answer; all of them are an `Error`. What a method says under *Refused* are the codes to expect there.

    Arguments that many methods have:

    - ``ttl``: how long the record lives, in seconds, as a timedelta or as text (``"1h"``). 0 = no expiry. None = the tenant's default,
      and when a record is changed: as before.
    - ``meta``: metadata, by names in lower case.
    - ``if_revision``: only if the record has this revision; 0 = only if it is absent.
    - ``timestamp``: when the write happened, a datetime or Unix milliseconds. It is refused (``stale-timestamp``) if something later is there.
    - ``ack``: ``quorum`` = answered when a majority has the write on disk; ``all`` = when every voting member has also applied it.
    - ``consistency``: ``linearizable`` = everything that was acknowledged; ``leader``, ``bounded`` (with ``max_staleness``, seconds or a
      timedelta) and ``any`` cost less, and say what they may miss in docs/api/consistency.md.
    - ``min_revision``: not before this revision, that of a write of one's own, say.
    """

    def __init__(
        self,
        endpoint: str,
        token: str = "",
        *,
        token_file: str | os.PathLike[str] | None = None,
        ca: str | os.PathLike[str] | None = None,
        http: httpx.Client | None = None,
    ) -> None:
        """A client for the tenant at `endpoint` (``…/api/v1/tenants/<name>``).

        `token_file` replaces `token`. It is read again after a 401, and before a request if the last read is more than a second ago.
        Without either, the client can only `login`.

        `ca` has the only certificates to trust: PEM text, or a file that is read for each new connection. Without it, the system's roots
        apply. `http` is an HTTP client of your own: for its proxies, limits and time limits. It also decides which certificates to trust.
        Raises ValueError when `endpoint` is no URL of a tenant.
        """
        endpoint = endpoint.strip().rstrip("/")
        for name, value in (("endpoint", endpoint), ("token_file", token_file)):
            if str(value).startswith("eyJ"):
                raise ValueError(f"`{name}` is a token; pass the tenant's URL first, and the token as `token`")
        server, found, tenant = endpoint.partition(_TENANTS)
        if not server.startswith(("http://", "https://")) or not found or not tenant or "?" in tenant:
            raise ValueError(f"endpoint `{endpoint}` is not a URL like http://prod.storage.svc:8080/api/v1/tenants/acme")
        self._server = server
        self._endpoint = endpoint
        self._tenant = tenant
        self._auth = None if token_file is None else TokenFile(Path(token_file))
        self._token = clean_token(token) if self._auth is None else self._auth.token
        self._within: float | None = None
        self._key: str | None = None
        if http is None:
            # Reading the system's certificates takes a tenth of a second, which plain HTTP has no use for.
            is_plain = server.startswith("http://")
            trusted = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT) if is_plain else trusting(ca)
            http = httpx.Client(timeout=_TIMEOUT, verify=trusted)
        self._http = http

    @classmethod
    def from_secret(cls, directory: str | os.PathLike[str], *, token_file: str | os.PathLike[str] | None = None) -> Client:
        """A client from the credentials Secret, mounted at `directory`: its files ``endpoint``, ``token`` and, if there is one, ``ca.crt``.

        It prefers ``tlsEndpoint`` to ``endpoint``, and follows changes of both, ``token`` and ``ca.crt``. `token_file` replaces ``token``.
        """
        path = Path(directory)
        url, trusted = read_endpoint(path), OptionalCaFile(path / "ca.crt")
        if url.startswith("https://"):
            trusted.load()
        http = httpx.Client(timeout=_TIMEOUT, verify=trusted, event_hooks={"request": [SecretOrigin(path)]})
        return cls(url, token_file=token_file or path / "token", http=http)

    @classmethod
    def from_env(cls, prefix: str = "KVFLEET_") -> Client:
        """A client from ``KVFLEET_ENDPOINT``, ``KVFLEET_TOKEN`` and, if it is set, ``KVFLEET_CA``. Raises KeyError without them.

        It prefers ``KVFLEET_TLS_ENDPOINT`` to ``KVFLEET_ENDPOINT``. ``KVFLEET_TOKEN_FILE`` applies if there is no ``KVFLEET_TOKEN``. The
        CA is a file or PEM text.
        """
        names = ("TLS_ENDPOINT", "TOKEN", "TOKEN_FILE", "CA")
        tls_endpoint, token, token_file, ca = (os.environ.get(prefix + name, "").strip() or None for name in names)
        endpoint = tls_endpoint or os.environ[f"{prefix}ENDPOINT"]
        if token_file and not token:
            return cls(endpoint, token_file=token_file, ca=ca)
        return cls(endpoint, os.environ[f"{prefix}TOKEN"], ca=ca)

    def repeating(self, within: float) -> Client:
        """The same client (they share connections), which repeats a call for so many seconds where that is safe.

        A read is repeated after a 429, a 503 and a broken connection. What is sent as POST or PATCH (`create`, `update`, `patch`, `add`,
        `push`, `pop`, batches and transactions) gets an ``Idempotency-Key``: the server does it once, however often it comes, so it is
        repeated whatever became of it. A put and a deletion are repeated only if they certainly had no effect: the server has said so, or was
        never reached. Otherwise they could undo what another client has written since. ``Retry-After`` is obeyed. The time bounds each wait
        for the server, not an answer that keeps trickling in.
        """
        other = copy.copy(self)
        other._within = within
        return other

    def once(self, key: str) -> Client:
        """The same client with an ``Idempotency-Key`` for the next change that it makes: 1 to 255 visible characters, such as a job's number.

        Whoever makes the same change with the same key again, in another process too, gets the first answer, and nothing is done twice. The
        server remembers it for ten minutes unless it is configured otherwise. Another change with the key is refused:
        ``idempotency-mismatch``. Reads, `put` and `delete` take no key.
        """
        other = copy.copy(self)
        other._key = key
        return other

    def close(self) -> None:
        """Closes the connections."""
        self._http.close()

    def __enter__(self) -> Client:  # noqa: PYI034 (Self is of Python 3.11)
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    # One record

    def put(
        self,
        key: str,
        value: Any,
        *,
        content_type: str | None = None,
        ttl: Duration | None = None,
        meta: Mapping[str, str] | None = None,
        if_revision: int | None = None,
        timestamp: Timestamp | None = None,
        ack: str = "quorum",
    ) -> Written:
        """Writes a record, whatever is there. The media type decides its kind; none = bytes, or JSON for a dict, list or number.

        Refused: ``precondition-failed``, ``value-too-large``, ``storage-quota-exceeded``, ``key-count-exceeded``, ``tenant-read-only``.
        """
        value, content_type = arguments.body(value, content_type)
        headers = {"content-type": content_type or _BYTES, **_written_with(meta, if_revision)}
        response = self._keyed("PUT", "keys", key, query=_ttl(ttl) | _dated(timestamp) | _ack(ack), headers=headers, content=value)
        return _written(response)

    def create(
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
        return _written(self._post("keys", envelope, _dated(timestamp) | _ack(ack)))

    def update(self, key: str, value: Any, **options: Any) -> Patched:
        """Replaces the value of a record that is there; the options are those of `patch`."""
        return self.patch(key, value=value, **options)

    def patch(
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
        headers = _written_with(meta, if_revision)
        content: str | bytes | None = value
        # Headers for a second attempt, if the value also fits another kind of record.
        other_kind: dict[str, str] | None = None
        if merge is not _KEEP:
            content, headers["content-type"] = _json(arguments.merge_patch(merge)), "application/merge-patch+json"
        elif steps is not None:
            content, headers["content-type"] = _json(arguments.steps(steps)), "application/json-patch+json"
        elif value is not None:
            if isinstance(value, int) and not isinstance(value, bool) and not content_type:
                other_kind = headers | {"kv-kind": "counter"}
            content, content_type = arguments.body(value, content_type)
            if content_type:
                headers["content-type"] = content_type
            elif not content:
                # An empty body with neither a media type nor a kind would leave the value as it is.
                headers["kv-kind"] = "bytes"
                other_kind = headers | {"kv-kind": "string"}
        query = _ttl(ttl) | _dated(timestamp) | _ack(ack)
        try:
            response = self._keyed("PATCH", "keys", key, query=query, headers=headers, content=content)
        except Refused as error:
            if other_kind is None or error.code not in ("kind-mismatch", "idempotency-mismatch"):
                raise
            response = self._keyed("PATCH", "keys", key, query=query, headers=other_kind, content=content)
        # The record may have changed again: then its entity tag is of a later revision.
        revision = stated_revision(response)
        return Patched(revision, None if response.status_code == 204 else _read(response, envelopes.record))

    def get(
        self,
        key: str,
        *,
        consistency: str = "linearizable",
        max_staleness: Duration | None = None,
        min_revision: int | None = None,
    ) -> Item | None:
        """Reads a record; None when it is absent or expired. Refused: ``too-stale`` where the member has nothing so fresh."""
        try:
            response = self._keyed("GET", "keys", key, query=_fresh(consistency, max_staleness, min_revision))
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

    def delete(self, key: str, *, timestamp: Timestamp | None = None, ack: str = "quorum") -> bool:
        """Deletes a record; says whether it was there. With a `timestamp`, no older write brings it back."""
        response = self._keyed("DELETE", "keys", key, query=_dated(timestamp) | _ack(ack))
        return required(response, "KV-Existed", "true|false") == "true"

    def add(
        self,
        key: str,
        amount: int,
        *,
        min: int | None = None,
        max: int | None = None,
        ttl: Duration | None = None,
        if_revision: int | None = None,
        timestamp: Timestamp | None = None,
        ack: str = "quorum",
    ) -> Counted:
        """Adds to a counter, a whole number of 64 bits that starts at 0 where there is none. A sum outside `min` and `max` is refused.

        Refused: ``kind-mismatch`` where there is another record, ``out-of-bounds``, ``precondition-failed``.
        """
        sent = {"add": amount, "min": min, "max": max, "ttl": None if ttl is None else milliseconds(ttl)}
        body = _json({name: given for name, given in sent.items() if given is not None})
        headers = {"content-type": "application/json", **_written_with(None, if_revision)}
        response = self._keyed("POST", "counters", key, query=_dated(timestamp) | _ack(ack), headers=headers, content=body)
        return _read(response, lambda text: _counted(json.loads(text)))

    def push(
        self,
        key: str,
        values: Iterable[str],
        *,
        end: str = "tail",
        ttl: Duration | None = None,
        if_revision: int | None = None,
        timestamp: Timestamp | None = None,
        ack: str = "quorum",
    ) -> ChangedList:
        """Adds elements to a list, one after the other, at its ``tail`` or ``head``, and makes the list where there is none.

        Refused: ``kind-mismatch`` where there is another record, ``value-too-large`` when the list is full.
        """
        return self._change_list(Operation.push(key, values, end=end, ttl=ttl, timestamp=timestamp), if_revision, ack)

    def pop(
        self,
        key: str,
        *,
        end: str = "tail",
        count: int = 1,
        ttl: Duration | None = None,
        if_revision: int | None = None,
        timestamp: Timestamp | None = None,
        ack: str = "quorum",
    ) -> ChangedList:
        """Takes up to `count` elements off a list, at most 1,000, one after the other. `values` of the answer has them: none of an empty list.

        Refused: ``key-not-found``, ``kind-mismatch``.
        """
        return self._change_list(Operation.pop(key, end=end, count=count, ttl=ttl, timestamp=timestamp), if_revision, ack)

    def _change_list(self, operation: Operation, if_revision: int | None, ack: str) -> ChangedList:
        body = dict(operation.body)
        query = _dated(body.pop("timestamp", None)) | _ack(ack)
        headers = {"content-type": "application/json", **_written_with(None, if_revision)}
        response = self._keyed("POST", "lists", body.pop("key"), query=query, headers=headers, content=_json(body))
        return _read(response, lambda text: _changed_list(json.loads(text)))

    # Many records

    def delete_range(self, prefix: str, *, dry_run: bool = False, all: bool = False, ack: str = "quorum") -> RangeDeletion:
        """Deletes all records whose keys begin with `prefix`; with `dry_run` it only counts them.

        They are absent when this returns, however many they were. The bytes of more than 1,000 are given back a little later:
        `left_to_delete`. An empty prefix is every record of the tenant, and needs ``all=True``.

        It is never repeated when its outcome is unknown: it would delete what was written since. Refused: ``invalid-parameter`` for an
        empty prefix.
        """
        query = {"prefix": prefix, **_ack(ack), **({"dry_run": "true"} if dry_run else {}), **({"all": "true"} if all else {})}
        response = self._send("DELETE", f"{self._endpoint}/keys", query=query, is_read=dry_run)
        sent: dict[str, Any] = _read(response, json.loads)
        return RangeDeletion(deleted=sent.get("deleted"), would_delete=sent.get("would_delete"), revision=sent.get("revision"))

    def left_to_delete(self, revision: int) -> RangeLeft:
        """How many records of a range delete still take room, by the revision that it took: 0 when it is finished."""
        sent: dict[str, Any] = _read(self._send("GET", f"{self._endpoint}/deletions/{revision}"), json.loads)
        return RangeLeft(left=sent["left"], more=sent.get("more", False))

    def get_many(
        self,
        keys: Sequence[str],
        *,
        consistency: str = "linearizable",
        max_staleness: Duration | None = None,
        min_revision: int | None = None,
    ) -> Several:
        """Reads up to 1,000 records, all as of one moment; those that are absent are left out. Refused: ``batch-too-large``."""
        query = _fresh(consistency, max_staleness, min_revision)
        return _read(self._post("batch/get", {"keys": arguments.keys(keys)}, query, is_read=True), envelopes.several)

    def batch(self, operations: Iterable[Operation]) -> BatchAnswer:
        """Does all operations, or none. Refused: as the first one that cannot be done; `Refused.pointer` names it (``/ops/3``)."""
        return self._batch(operations, atomic=True)

    def batch_of_each(self, operations: Iterable[Operation]) -> BatchAnswer:
        """Does each operation that can be done: `results` of the answer says which could not, and why."""
        return self._batch(operations, atomic=False)

    def _batch(self, operations: Iterable[Operation], *, atomic: bool) -> BatchAnswer:
        body = {"atomic": atomic, "ops": [operation.body for operation in operations]}
        sent: dict[str, Any] = _read(self._post("batch", body), json.loads)
        return BatchAnswer(revision=sent["revision"], results=_results(sent), updated=sent["updated"])

    def transaction(
        self,
        checks: Iterable[Check],
        then: Iterable[Operation] = (),
        otherwise: Iterable[Operation] = (),
    ) -> TransactionAnswer:
        """Does `then` if all `checks` hold, and else `otherwise`; either as a whole or not at all.

        Refused: as the first operation that cannot be done; `Refused.pointer` names it (``/then/0``).
        """
        body = {"if": [one.body for one in checks], "then": [one.body for one in then], "else": [one.body for one in otherwise]}
        sent: dict[str, Any] = _read(self._post("txn", body), json.loads)
        return TransactionAnswer(succeeded=sent["succeeded"], revision=sent["revision"], results=_results(sent))

    def scan(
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
        consistency: str = "linearizable",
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
        response = self._send("GET", f"{self._endpoint}/keys", query=given | _fresh(consistency, max_staleness, min_revision))
        return _read(response, envelopes.page)

    def pages(self, **options: Any) -> Iterator[Page]:
        """All pages of a `scan`, one after the other. Each is a read of its own: two of them may see different states."""
        while True:
            page = self.scan(**options)
            yield page
            if page.cursor is None:
                return
            options["cursor"] = page.cursor

    def count(self, *, prefix: str | None = None, start: str | None = None, end: str | None = None) -> int:
        """How many records a scan of these would find. Above 10,000 it takes several reads, which may see different states."""
        bounds = {"prefix": prefix, "start": start, "end": end}
        query = {name: bound for name, bound in bounds.items() if bound is not None} | {"count": "true"}
        number: int = 0
        while True:
            part: dict[str, Any] = _read(self._send("GET", f"{self._endpoint}/keys", query=query), json.loads)
            number += int(part["count"])
            if part.get("cursor") is None:
                return number
            query["cursor"] = part["cursor"]

    def changes(self, *, since: int | None = None, prefix: str | None = None, initial: bool = False) -> Changes:
        """Follows the changes of records whose keys begin with `prefix`: those after the revision `since`, or all from the first ``next`` on.

        With `initial`, first comes a ``put`` for each record as it is, in the order of their keys, and then what has changed since.

        ``next`` waits for a change, however long. After a broken connection it goes on where it was, at any member: no change is left out,
        and none comes twice. Refused: ``revision-compacted`` when the changes after `since` are no longer kept.
        """
        once = copy.copy(self)
        once._within = None
        return Changes(once._changes, once.scan, since=since, prefix=prefix, initial=initial, token=self._current_token)

    def _changes(self, query: dict[str, str]) -> tuple[list[Change], int]:
        return _read(self._send("GET", f"{self._endpoint}/changes", query=query, timeout=_WAIT), envelopes.changes)

    def export_records(
        self,
        *,
        prefix: str | None = None,
        start_after: str | None = None,
        consistency: str = "linearizable",
        max_staleness: Duration | None = None,
        min_revision: int | None = None,
    ) -> Export:
        """All records whose keys begin with `prefix`, in the order of their keys and one by one, however many there are.

        What is written meanwhile may or may not be among them: `changes` with `Export.revision` as `since` has all of it. When the rest does
        not come, a client that is `repeating` goes on behind the last record for so long, and ``next`` goes on there in any case. An export
        of another process goes on with `Export.reached` as `start_after`.
        """
        query = {} if prefix is None else {"prefix": prefix}
        query |= _fresh(consistency, max_staleness, min_revision)

        def ask(place: dict[str, str]) -> httpx.Response:
            return stream(self._http, self._request("GET", f"{self._endpoint}/export", query=query | place, timeout=_WAIT), self._auth)

        return Export(ask, start_after=start_after, within=self._within or 0)

    def import_records(self, records: Iterable[Record | Operation], *, on_conflict: str = "overwrite") -> Imported:
        """Writes records as they come: those of an export, or `Operation.put`. Up to 500 go in one request, all of them or none.

        `on_conflict` says what becomes of keys that are there: ``overwrite``, ``skip`` (they stay) or ``fail``. An import that has failed can
        be made again from its beginning; with ``skip``, what is in stays as it is. An `Export` is also set back to the last record that was
        written, so the same call with the same export continues the copy.

        Refused: ``key-exists``, ``invalid-body``, ``storage-quota-exceeded``; `Refused.pointer` names a record by its place in the request.
        """

        def write(chunk: Chunk) -> Imported:
            query = {"on_conflict": on_conflict} | ({} if chunk.upload is None else {"upload": chunk.upload})
            headers = {"content-type": "application/x-ndjson"}
            # Not by `_send`: an import refuses an `Idempotency-Key`.
            request = self._request("POST", f"{self._endpoint}/import", query=query, headers=headers, content=chunk.body())
            response = send(self._http, request, is_read=chunk.last_key is None, within=self._within, auth=self._auth)
            return _read(response, lambda text: _imported(json.loads(text)))

        return import_all(records, write)

    # The tenant

    def usage(self) -> Usage:
        """What the tenant uses, and its limits."""
        sent: dict[str, Any] = _read(self._send("GET", f"{self._endpoint}/usage"), json.loads)
        return Usage(
            storage=_gauge(sent["storage"]),
            keys=_gauge(sent["keys"]),
            history=Kept(used=sent["history"]["used"]),
            tombstones=Kept(used=sent["tombstones"]["used"]),
            limits=sent["limits"],
        )

    def whoami(self) -> Whoami:
        """Which cluster answers, and what the token is good for there. Refused: ``token-invalid``, ``token-expired``."""
        caller = self.caller()
        return Whoami(cluster=caller.cluster, tenant=caller.tenant, scope=caller.scope, expires_at=caller.expires_at)

    # The way there

    def _keyed(self, method: str, resource: str, key: str, query: dict[str, str], **request: Any) -> httpx.Response:
        """Sends a request about one key."""
        # A URL library resolves dot segments before it sends them; in the query they stay what they are.
        # A proxy may also merge slashes.
        if any(segment in (".", "..") for segment in arguments.text("the key", key).split("/")) or "//" in f"/{key}":
            return self._send(method, f"{self._endpoint}/{resource}", query=query | {"key": key}, **request)
        return self._send(method, f"{self._endpoint}/{resource}/{quote(key, safe='/-_.~')}", query=query, **request)

    def _post(self, resource: str, body: Any, query: dict[str, str] | None = None, *, is_read: bool = False) -> httpx.Response:
        headers = {"content-type": "application/json"}
        url = f"{self._endpoint}/{resource}"
        return self._send("POST", url, query=query, headers=headers, content=_json(body), is_read=is_read)

    def _send(self, method: str, url: str, *, is_read: bool = False, **parts: Any) -> httpx.Response:
        """Sends a request of these parts (those of :meth:`_request`), again where that is safe."""
        request = self._request(method, url, **parts)
        if method in ("POST", "PATCH") and not is_read and (self._key or self._within is not None):
            key = self._key or str(uuid.uuid4())
            escaped = key.replace("\\", "\\\\").replace('"', '\\"')
            request.headers["idempotency-key"] = f'"{escaped}"'
        try:
            return send(self._http, request, is_read=is_read or method == "GET", within=self._within, auth=self._auth)
        except Refused as error:
            # A member that does not know the header names it in lower case.
            if error.pointer != METADATA or METADATA not in request.headers:
                raise
        return self._send(method, url, is_read=is_read, **parts | {"headers": without_metadata_header(parts["headers"])})

    def _request(
        self,
        method: str,
        url: str,
        *,
        query: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        content: str | bytes | None = None,
        timeout: httpx.Timeout | None = None,
    ) -> httpx.Request:
        sent = [(b"authorization", f"Bearer {self._token}".encode())] if self._token else []
        # Text of metadata travels as UTF-8.
        sent += [(name.encode(), text.encode()) for name, text in (headers or {}).items()]
        for name, given in (query or {}).items():
            if isinstance(given, (bytes, bytearray)):
                arguments.text(name, given)
        request = self._http.build_request(method, url, params=dict(query) if query else None, headers=sent, content=content)
        if timeout is not None:
            request.extensions["timeout"] = timeout.as_dict()
        return request


def _json(value: Any) -> str:
    """JSON without spaces and escapes: a tenant's quota counts the bytes as they are sent."""
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"), allow_nan=False)


def _ttl(ttl: Duration | None) -> dict[str, str]:
    return {} if ttl is None else {"ttl": milliseconds(ttl)}


def _dated(timestamp: Timestamp | None) -> dict[str, str]:
    return {} if timestamp is None else {"timestamp": str(unix_milliseconds(timestamp))}


def _ack(ack: str) -> dict[str, str]:
    return {} if ack == "quorum" else {"ack": ack}


def _fresh(consistency: str, max_staleness: Duration | None, min_revision: int | None) -> dict[str, str]:
    query = {} if consistency == "linearizable" else {"consistency": consistency}
    if max_staleness is not None:
        query["max_staleness"] = milliseconds(max_staleness, "max_staleness")
    if min_revision is not None:
        query["min_revision"] = str(min_revision)
    return query


def _written_with(meta: Mapping[str, str] | None, if_revision: int | None) -> dict[str, str]:
    headers = metadata(meta or {})
    return headers if if_revision is None else {**headers, "kv-if-revision": str(if_revision)}


def _written(response: httpx.Response) -> Written:
    revision = _number(response, "kv-revision") or record_revision(response)
    return Written(revision=revision, created=response.status_code == 201)


def _results(sent: dict[str, Any]) -> list[Done]:
    # Later servers may say more.
    return [Done(**{name: one[name] for name in Done.__dataclass_fields__ if name in one}) for one in sent["results"]]


def _gauge(sent: dict[str, Any]) -> Gauge:
    return Gauge(used=sent["used"], provisioned=sent["provisioned"])


def _imported(sent: dict[str, Any]) -> Imported:
    if not sent.get("end_seen", True):
        raise Unexpected(200, "only a part of the import request arrived; import again")
    return Imported(imported=sent["imported"], skipped=sent["skipped"], revision=sent.get("revision"))


def _counted(sent: dict[str, Any]) -> Counted:
    return Counted(value=int(sent["value"]), revision=sent["revision"])


def _changed_list(sent: dict[str, Any]) -> ChangedList:
    return ChangedList(count=sent["count"], revision=sent["revision"], values=sent.get("values", []), meta=sent.get("meta", {}))


def _number(response: httpx.Response, name: str) -> int | None:
    text = response.headers.get(name, "").strip('"')
    return int(text) if text.isdecimal() else None


def _read(response: httpx.Response, reader: Callable[[str], _T]) -> _T:
    """The body as `reader` understands it."""
    try:
        return reader(response.content.decode())
    except (ValueError, LookupError, TypeError) as cause:
        raise Unexpected(response.status_code, response.text) from cause
