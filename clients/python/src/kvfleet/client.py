"""The blocking client. It runs the calls of `AsyncClient` on a runtime that blocks."""

from __future__ import annotations

import functools
import ssl
import threading
from collections.abc import Callable, Coroutine, Iterable, Iterator
from datetime import timedelta
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, TypeVar

from .accounts import AccountCalls
from .base import BaseClient
from .blocking_runtime import AsAsync, BlockingRuntime, run
from .bulk import BulkCalls, ScanOptions
from .changes import Changes
from .importing import import_all
from .lock import DEFAULT_TTL, LockState
from .mirror import Mirror
from .operations import Duration, Operation
from .parameters import read_query
from .pools import Pool
from .pools.blocking import BlockingPool
from .records import RecordCalls
from .retries import GIVE_UP_AFTER
from .transfer import Export
from .types import Imported, Page, Record
from .watch import Watch

if TYPE_CHECKING:
    from typing import Self, Unpack

    import httpx

_T = TypeVar("_T")
_P = ParamSpec("_P")


class _AllCalls(RecordCalls, BulkCalls, AccountCalls):
    pass


def _blocking(call: Callable[Concatenate[_AllCalls, _P], Coroutine[Any, Any, _T]]) -> Callable[Concatenate[Client, _P], _T]:
    """Returns a blocking method with the signature and the documentation of `call`."""

    @functools.wraps(call)
    def method(self: Client, /, *arguments: _P.args, **options: _P.kwargs) -> _T:
        return run(call(_AllCalls(self._connection), *arguments, **options))

    method.__qualname__ = f"Client.{call.__name__}"
    return method


class Client(BaseClient["httpx.Client"]):
    """A client for one tenant. Threads may share it. Close it, or use it in a ``with``.

    Every method raises `Refused` with the server's problem, `Unreachable` when the connection fails, and `Unexpected` for an answer that
    is no kvfleet answer; all of them are an `Error`. What a method says under *Refused* are the codes to expect there.

    Arguments that many methods have:

    - ``ttl``: how long the record lives, in seconds, as a timedelta or as text (``"1h"``). 0 = no expiry. None = the tenant's default,
      and when a record is changed: as before.
    - ``meta``: metadata, by names in lower case.
    - ``if_revision``: only if the record has this revision; 0 = only if it is absent.
    - ``if_exists``: only if the record exists (True), or is absent (False).
    - ``timestamp``: when the write happened, a datetime or Unix milliseconds. It is refused (``stale-timestamp``) if something later is there.
    - ``ack``: ``quorum`` = answered when a majority has the write on disk; ``all`` = when every voting member has also applied it.
    - ``consistency``: ``linearizable`` = everything that was acknowledged; ``leader``, ``bounded`` (with ``max_staleness``, seconds or a
      timedelta) and ``any`` cost less, and say what they may miss in docs/api/consistency.md. Default: the tenant's level.
    - ``min_revision``: not before this revision, that of a write of one's own, say.
    """

    _runtime_type = BlockingRuntime

    put = _blocking(RecordCalls.put)
    create = _blocking(RecordCalls.create)
    update = _blocking(RecordCalls.update)
    patch = _blocking(RecordCalls.patch)
    get = _blocking(RecordCalls.get)
    delete = _blocking(RecordCalls.delete)
    add = _blocking(RecordCalls.add)
    push = _blocking(RecordCalls.push)
    pop = _blocking(RecordCalls.pop)

    delete_range = _blocking(BulkCalls.delete_range)
    left_to_delete = _blocking(BulkCalls.left_to_delete)
    get_many = _blocking(BulkCalls.get_many)
    batch = _blocking(BulkCalls.batch)
    batch_of_each = _blocking(BulkCalls.batch_of_each)
    transaction = _blocking(BulkCalls.transaction)
    scan = _blocking(BulkCalls.scan)
    count = _blocking(BulkCalls.count)

    usage = _blocking(AccountCalls.usage)
    whoami = _blocking(AccountCalls.whoami)
    caller = _blocking(AccountCalls.caller)
    create_token = _blocking(AccountCalls.create_token)
    list_tokens = _blocking(AccountCalls.list_tokens)
    revoke_token = _blocking(AccountCalls.revoke_token)
    revoke_all_tokens = _blocking(AccountCalls.revoke_all_tokens)
    register_user = _blocking(AccountCalls.register_user)
    list_users = _blocking(AccountCalls.list_users)
    update_user = _blocking(AccountCalls.update_user)
    delete_user = _blocking(AccountCalls.delete_user)
    audit = _blocking(AccountCalls.audit)
    renew_token = _blocking(AccountCalls.renew_token)
    logout = _blocking(AccountCalls.logout)

    def pages(self, **options: Unpack[ScanOptions]) -> Iterator[Page]:
        """All pages of a `scan`, one after the other. Each is a read of its own: two of them may see different states."""
        while True:
            page = self.scan(**options)
            yield page
            if page.cursor is None:
                return
            options["cursor"] = page.cursor

    def changes(
        self,
        *,
        since: int | None = None,
        prefix: str | None = None,
        key: str | None = None,
        initial: bool = False,
        give_up_after: float | None = None,
    ) -> Changes:
        """Follows the changes of one `key`, or of the keys that begin with `prefix`.

        It starts after the revision `since`, or else at the first ``next``. With `initial`, it starts with a ``put`` for each existing
        record, in the order of their keys. It holds these records in memory until they are complete.

        After a broken connection it resumes at any member, without gaps or duplicates. If requests fail for `give_up_after` seconds,
        ``next`` raises the last error. Without that limit, it logs a warning after 30 seconds and keeps retrying.
        Refused: ``revision-compacted`` if the changes after `since` are no longer kept.
        """
        return Changes(self._connection, since=since, prefix=prefix, key=key, initial=initial, give_up_after=give_up_after)

    def watch(self, key: str, *, give_up_after: float | None = GIVE_UP_AFTER) -> Watch:
        """Follows one key: its current state, and then its state after every change.

        After a broken connection, and if the history lacks a change or its value, the watch reads the key again and continues from there.
        If requests fail for `give_up_after` seconds, ``next`` raises the last error. None means no limit.
        """
        return Watch(self._connection, key, give_up_after)

    def mirror(self, prefix: str = "", *, give_up_after: float | None = GIVE_UP_AFTER) -> Mirror:
        """Returns a local copy of the records whose keys begin with `prefix`. Entering its ``with``, or the first ``next``, loads it.

        If requests fail for `give_up_after` seconds, the load raises the last error. None means no limit. A loaded mirror follows the
        store in the background until it is closed. If that fails, it logs a warning and keeps its state, and `Mirror.age` grows.
        """
        return Mirror(self._connection, prefix, give_up_after)

    def lock(
        self, key: str, *, holder: str | None = None, ttl: float | timedelta = DEFAULT_TTL, give_up_after: float | None = GIVE_UP_AFTER
    ) -> Lock:
        """Returns a lock that is not acquired yet. Use it in a ``with``, or call `Lock.acquire`.

        `holder` is the name that others see in the record, by default the host name. If the holder dies, the lock is free within `ttl`
        seconds. If requests fail for `give_up_after` seconds, the acquisition raises the last error. None means no limit.

        If the lock is lost during a ``with`` block, the end of the block raises `LockLost`.
        It does not if `held` has reported the loss, or if the block raises an exception itself.
        """
        return Lock(self._connection, key, holder=holder, ttl=ttl, give_up_after=give_up_after)

    def export_records(
        self,
        *,
        prefix: str | None = None,
        start_after: str | None = None,
        consistency: str | None = None,
        max_staleness: Duration | None = None,
        min_revision: int | None = None,
    ) -> Export:
        """All records whose keys begin with `prefix`, in the order of their keys and one by one, however many there are.

        What is written meanwhile may or may not be among them: `changes` with `Export.revision` as `since` has all of it. When the rest does
        not come, the client goes on behind the last record within its retry window, and ``next`` goes on there in any case. An export
        of another process goes on with `Export.reached` as `start_after`.
        """
        return Export(self._connection, prefix, start_after, read_query(consistency, max_staleness, min_revision))

    def import_records(self, records: Iterable[Record | Operation], *, on_conflict: str = "overwrite") -> Imported:
        """Writes records as they come: those of an export, or `Operation.put`. Up to 500 go in one request, all of them or none.

        `on_conflict` says what becomes of keys that are there: ``overwrite``, ``skip`` (they stay) or ``fail``. An import that has failed can
        be made again from its beginning; with ``skip``, what is in stays as it is. An `Export` is also set back to the last record that was
        written, so the same call with the same export continues the copy.

        Refused: ``key-exists``, ``invalid-body``, ``storage-quota-exceeded``; `Refused.pointer` names a record by its place in the request.
        """
        return run(import_all(self._connection, records, AsAsync(iter(records)), on_conflict))

    def login(self, username: str, password: str) -> Self:
        """Logs in to the endpoint's tenant, which must be named rather than ``@me``. Returns a client for the new session.

        It shares this client's connections, and refreshes the session before its access token expires and after a 401. It does not keep
        the password: once the session has ended, requests fail with 401. A forked child does not refresh the session, so it must log in
        itself. Refused: ``login-failed``, ``rate-limited``.
        """
        return self._with(run(AccountCalls(self._connection)._login(username, password)))

    def close(self) -> None:
        """Closes the connections of this client and its copies, and ends their feeds, watches, mirrors and locks. Any thread may call it."""
        run(self._connection.runtime.close())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @staticmethod
    def _new_pool(tls: ssl.SSLContext) -> Pool:
        return BlockingPool(tls)


class Lock(LockState[threading.Event]):
    """One acquisition of a lock; see `Client.lock`. A background thread renews it."""

    _event_type = threading.Event

    def _notify_lost(self) -> None:
        self.lost.set()

    def acquire(self, timeout: float | None = None) -> bool:
        """Waits for the lock. Returns False if another holder still has it after `timeout` seconds.

        Raises `Closed` if another thread calls `release` or closes the client meanwhile.
        """
        return run(self._acquire(timeout))

    def try_acquire(self) -> bool:
        """Acquires the lock if it is free, and returns whether it did. It retries failed requests for up to 10 seconds."""
        return self.acquire(timeout=0)

    def release(self) -> None:
        """Stops the renewal, and deletes the record if it is still this holder's. It may be called again, and from any thread.

        If the deletion fails for 5 seconds, it logs a warning and leaves the record to expire.
        """
        run(self._release())

    def __enter__(self) -> Self:
        self.acquire()
        return self

    def __exit__(self, _type: object, error: BaseException | None, _traceback: object) -> None:
        run(self._leave_block(error))
