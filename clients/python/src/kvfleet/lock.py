"""The lock protocol, which all clients share. docs/internals/adr/0075-the-client-lock.md gives its reasons."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import functools
import json
import logging
import math
import os
import secrets
import socket
import threading
import time
from abc import ABC, abstractmethod
from datetime import datetime, timedelta

from . import arguments
from .bulk import BulkCalls
from .connection import Connection
from .errors import NOT_APPLIED, Closed, Error, LockLost, Refused
from .forks import PerProcess
from .operations import Check
from .records import RecordCalls
from .retries import Retrier, log
from .runtime import Task
from .signals import Signal
from .transport import Backoff
from .types import Record
from .watch import KeyWatch

#: In seconds.
DEFAULT_TTL = 15.0
#: Fractions of the TTL after sending the last successful write: when to renew, and when the lock counts as lost.
_RENEW_AFTER = 1 / 3
_LOST_AFTER = 0.8
#: The fraction of the TTL after which a renewal that hangs is sent again.
_RENEWAL_TIMEOUT = 0.2
#: Maximum seconds for a release, and for each of its attempts.
_RELEASE_TIME = 5.0
_RELEASE_TIMEOUT = 2.0
#: Minimum seconds for which an acquisition with a timeout retries failed requests. That outlasts one silent connection.
_MIN_ACQUIRE_TIME = 10.0
#: Maximum seconds for which a cancelled acquisition waits for the removal of its record. The removal continues in the background.
_CANCEL_WAIT = 0.5
_MAX_TTL = timedelta(days=3650).total_seconds()
#: An acquisition keeps trying after these refusals, because other records may expire or be deleted.
_FULL = ("key-count-exceeded", "storage-quota-exceeded")

_RECORD_GONE = "its record is gone or belongs to another holder"
_TOO_LATE = "no renewal succeeded in time"
_INHERITED = "it belongs to the parent process"


@dataclasses.dataclass
class _Candidate:
    """The record of one acquisition."""

    id: str = dataclasses.field(default_factory=lambda: secrets.token_hex(16))
    #: When the earliest write was sent that may have created the record. None if no write can have.
    sent_at: float | None = None
    #: The last known revision of the record.
    revision: int | None = None
    #: Set when the latest attempt to create the record has ended.
    attempt: Signal | None = None
    #: Whether a deletion with an unknown outcome may have removed the record.
    may_be_deleted: bool = False
    #: Whether the removal found that something else had removed or replaced the record.
    was_gone: bool = False

    def owns(self, record: Record) -> bool:
        try:
            return bool(json.loads(record.value or b"")["id"] == self.id)
        except (ValueError, LookupError, TypeError):
            return False


class LockState[Event: (threading.Event, asyncio.Event)](ABC):
    """The state of `Lock` and `AsyncLock`."""

    _event_type: type[Event]

    def __init__(
        self,
        connection: Connection,
        key: str,
        *,
        holder: str | None,
        ttl: float | timedelta,
        give_up_after: float | None,
    ) -> None:
        seconds = ttl.total_seconds() if isinstance(ttl, timedelta) else ttl
        if isinstance(seconds, bool) or not isinstance(seconds, (int, float)) or not 1 <= seconds <= _MAX_TTL:
            raise ValueError(f"ttl={ttl!r} is no TTL of a lock: give seconds or a timedelta, from 1 second to 10 years")

        self._connection = dataclasses.replace(connection, within=0, idempotency_key=None)
        self._key = arguments.text("the key", key)
        self._holder = socket.gethostname() if holder is None else arguments.text("holder", holder)
        self._ttl = seconds
        self._give_up_after = give_up_after

        #: Set by a loss or a release. It stops every request on `_active`.
        self._ended = Signal()
        self._active = dataclasses.replace(self._connection, runtime=connection.runtime.stopped_by(self._ended))
        self._candidate = _Candidate()
        self._is_acquiring = False
        self._has_reported_quota = False
        self._fencing_number: int | None = None
        self._valid_until = -math.inf
        self._removal: Task[None] | None = None
        #: The reason for a loss. A release is no loss.
        self._loss: str | None = None
        #: Whether `held` has told the caller that the lock has ended.
        self._is_end_reported = False
        self._lost: PerProcess[Event] = PerProcess(self._event_type(), self._event_type)
        #: The process that acquires the lock.
        self._pid: int | None = None

    @abstractmethod
    def _notify_lost(self) -> None:
        """Sets the event `lost`. Any thread may call it."""

    @property
    def held(self) -> bool:
        """Whether this object holds the lock. It compares the clock itself, so it is also right immediately after a pause."""
        is_held = self._is_held()
        if not is_held and self._fencing_number is not None:
            self._is_end_reported = True
        return is_held

    def _is_held(self) -> bool:
        if self._fencing_number is None or self._is_inherited:
            return False
        self._check_for_loss()
        return not self._ended.is_set

    @property
    def lost(self) -> Event:
        """An event that is set when the lock is lost or released. A loss is reported before the record can have expired."""
        event = self._lost.get()
        if self._is_inherited:
            event.set()
        return event

    @property
    def _is_inherited(self) -> bool:
        return self._fencing_number is not None and self._pid != os.getpid()

    @property
    def fencing_number(self) -> int:
        """A 64-bit number that is higher for each later holder. Raises RuntimeError before the lock is acquired."""
        if self._fencing_number is None:
            raise RuntimeError("the lock has no fencing number yet: acquire it first")
        return self._fencing_number

    @property
    def check(self) -> Check:
        """The condition of a fenced batch or transaction. It holds until this holder's record is gone, so the store itself decides."""
        return Check.created(self._key, self.fencing_number)

    # Acquisition

    async def _acquire(self, timeout: float | None) -> bool:
        if self._is_acquiring or self._fencing_number is not None or self._ended.is_set:
            raise RuntimeError("a lock object is for one acquisition: call client.lock() again")

        deadline = math.inf if timeout is None else time.monotonic() + timeout
        limit = self._give_up_after
        if timeout is not None:
            limit = min(max(timeout, _MIN_ACQUIRE_TIME), math.inf if limit is None else limit)
        retrier = Retrier(self._active, limit, _FULL)

        # Forked processes may all have a copy of this object, and each of them needs its own id.
        self._candidate = _Candidate()
        self._pid = os.getpid()
        self._is_acquiring = True
        try:
            if await self._try_to_hold(retrier):
                return True
            with self._connection.waiters.join(self._key) as turn:
                await self._active.runtime.wait(turn, deadline=deadline)
                while time.monotonic() < deadline:
                    await self._wait_until_free(limit, deadline)
                    if await self._try_to_hold(retrier):
                        return True
            return False
        finally:
            self._is_acquiring = False
            if self._fencing_number is None:
                await self._withdraw()

    async def _try_to_hold(self, retrier: Retrier) -> bool:
        candidate = self._candidate
        revision = await retrier.call(functools.partial(self._create_to_the_end, candidate))
        if revision is None or candidate.sent_at is None:
            return False

        candidate.revision = revision
        sent_at = candidate.sent_at
        if time.monotonic() >= sent_at + self._ttl * _LOST_AFTER:
            # The response came so late that the lock would already count as lost.
            await retrier.call(functools.partial(self._remove, candidate))
            self._candidate = _Candidate()
            return False

        self._valid_until = sent_at + self._ttl * _LOST_AFTER
        self._fencing_number = revision
        if self._ended.is_set:
            # Another thread's `release` may have come too early to see the record.
            await self._release()
        self._active.runtime.ensure_open()

        self._active.runtime.start(functools.partial(self._keep, sent_at))
        return True

    async def _create_to_the_end(self, candidate: _Candidate) -> int | None:
        """Runs `_create` in a task that a cancellation does not abort, so that a removal can wait for its outcome."""
        task = self._active.runtime.start(functools.partial(self._create, candidate))
        candidate.attempt = task.done
        await self._active.runtime.wait(task.done)
        return task.result()

    async def _create(self, candidate: _Candidate) -> int | None:
        """Returns the revision of the candidate's record, or None if another record is there. It is safe to repeat."""
        earlier = candidate.sent_at
        now = time.monotonic()
        if earlier is None:
            candidate.sent_at = now

        try:
            value = {"holder": self._holder, "id": candidate.id}
            revision = (await RecordCalls(self._active).put(self._key, value, ttl=self._ttl, if_revision=0)).revision
            candidate.sent_at = now
            return revision
        except Error as error:
            if error.outcome == NOT_APPLIED:
                candidate.sent_at = earlier
            if error.code in _FULL and not self._has_reported_quota:
                log.warning("cannot create the lock %r, still retrying: %s", self._key, error)
                self._has_reported_quota = True
            if error.code != "precondition-failed":
                raise

        # An earlier write with an unknown outcome may have created the record.
        return None if earlier is None else await self._read_revision(candidate, self._active)

    async def _wait_until_free(self, give_up_after: float | None, deadline: float) -> None:
        """Returns when another attempt may succeed, or at the deadline."""
        watch = KeyWatch(self._active, self._key, give_up_after)
        expiry = math.inf
        try:
            with contextlib.suppress(TimeoutError):
                while (record := (await watch._next(min(expiry, deadline))).record) and not self._candidate.owns(record):
                    # The `expire` event may come late.
                    expiry = time.monotonic() + _lifetime(record)
        finally:
            watch._events.close()

    async def _withdraw(self) -> None:
        """Removes the record that a failed or cancelled acquisition may have written."""
        candidate = self._candidate
        if candidate.sent_at is not None or (candidate.attempt and not candidate.attempt.is_set):
            runtime = self._connection.runtime
            removal = runtime.start(functools.partial(self._remove_or_warn, candidate))
            with contextlib.suppress(Closed):
                await runtime.wait(removal.done, deadline=time.monotonic() + _CANCEL_WAIT)

    # Renewal

    async def _keep(self, sent_at: float) -> None:
        """Renews the lock until it is lost or released."""
        runtime = self._active.runtime
        reason = "its renewal was stopped"
        try:
            while True:
                await runtime.wait(deadline=sent_at + self._ttl * _RENEW_AFTER)
                renewed_at = await runtime.interruptible(self._renew, self._valid_until)
                if renewed_at is None:
                    reason = _RECORD_GONE
                    return
                # A late response must not revive the lock.
                if not self._is_held():
                    return
                sent_at = renewed_at
                self._valid_until = sent_at + self._ttl * _LOST_AFTER
        except TimeoutError:
            reason = _TOO_LATE
        except Closed as error:
            reason = str(error)
        except Exception as error:  # noqa: BLE001 (the loss reports it)
            reason = f"its renewal failed: {error!r}"
        finally:
            self._lose(reason)

    async def _renew(self) -> float | None:
        """Returns when the successful write was sent, or None if the record is no longer ours. It retries until the lock ends."""
        candidate = self._candidate
        timeout = self._ttl * _RENEWAL_TIMEOUT
        connection = dataclasses.replace(self._active, runtime=self._active.runtime.reserved(), max_silence=timeout)
        backoff = Backoff()
        level = logging.WARNING
        while self._is_held() and candidate.revision is not None:
            sent_at = time.monotonic()
            try:
                try:
                    # The server has a separate allowance for a request with only a TTL and a revision.
                    renewed = await RecordCalls(connection).patch(self._key, ttl=self._ttl, if_revision=candidate.revision)
                    candidate.revision = renewed.revision
                    return sent_at
                except Refused as error:
                    if error.code == "key-not-found" or error.current_revision == 0:
                        return None
                    if error.code != "precondition-failed":
                        raise
                # A renewal with an unknown outcome, or a restore, may have changed the revision. Only a write extends the lock.
                candidate.revision = await self._read_revision(candidate, connection)
            except Error as error:
                log.log(level, "renewing the lock %r failed, still retrying: %s", self._key, error)
                level = logging.INFO
                await connection.runtime.sleep(min(backoff.next_pause(error), timeout))
        return None

    def _check_for_loss(self) -> None:
        """Notices a loss that the renewal has not had time to report."""
        if time.monotonic() >= self._valid_until:
            self._lose(_TOO_LATE)
        try:
            self._connection.runtime.ensure_open()
        except Closed as error:
            self._lose(str(error))

    def _lose(self, reason: str) -> None:
        if not self._ended.is_set:
            self._loss = reason
            self._end()
            log.warning("lost the lock %r: %s", self._key, reason)

    def _end(self) -> None:
        self._ended.set()
        self._notify_lost()

    # Release

    async def _leave_block(self, error: BaseException | None) -> None:
        """Releases the lock at the end of a ``with`` block, and reports a loss that the block has not seen. `error` is the exception of the block."""
        await self._release()
        reason = self._loss or (_RECORD_GONE if self._candidate.was_gone else None)
        if reason is None:
            return

        message = f"lost the lock {self._key!r}: {reason}"
        if error is not None:
            error.add_note(message)
        elif not self._is_end_reported:
            raise LockLost(message)

    async def _release(self) -> None:
        if self._is_inherited:
            self._loss = _INHERITED
            return
        if self._fencing_number is None:
            self._end()
            return

        self._check_for_loss()
        self._end()
        runtime = self._connection.runtime
        if self._removal is None:
            # A task, so that a cancellation of the caller does not leave the record behind.
            self._removal = runtime.start(functools.partial(self._remove_or_warn, self._candidate))
        with contextlib.suppress(Closed):
            await runtime.wait(self._removal.done)

    async def _remove_or_warn(self, candidate: _Candidate) -> None:
        try:
            await Retrier(self._connection, _RELEASE_TIME).call(functools.partial(self._remove, candidate))
        except (Error, Closed) as error:
            log.warning("could not release the lock %r, which expires within %g s: %s", self._key, self._ttl, error)

    async def _remove(self, candidate: _Candidate) -> None:
        """Deletes the record if it is the candidate's. It is safe to repeat."""
        if candidate.attempt is not None:
            await self._connection.runtime.wait(candidate.attempt)

        connection = dataclasses.replace(self._connection, runtime=self._connection.runtime.reserved(), max_silence=_RELEASE_TIMEOUT)
        revision = candidate.revision or await self._read_revision(candidate, connection)
        while revision is not None:
            try:
                await RecordCalls(connection).delete(self._key, if_revision=revision)
                return
            except Error as error:
                if error.outcome != NOT_APPLIED:
                    candidate.may_be_deleted = True
                if error.code != "precondition-failed":
                    raise
            revision = await self._read_revision(candidate, connection)
        candidate.was_gone = not candidate.may_be_deleted

    async def _read_revision(self, candidate: _Candidate, connection: Connection) -> int | None:
        """Returns the revision of the record if it is the candidate's."""
        found = await BulkCalls(connection).get_many([self._key], consistency="linearizable")
        return next((record.revision for record in found.items if candidate.owns(record)), None)


def _lifetime(record: Record) -> float:
    """Returns the seconds from a record's last write to its expiry. Both times are the server's, so the local clock does not matter."""
    if record.expires_at is None:
        return math.inf
    # The minimum bounds the rate of attempts.
    return max(_seconds(record.expires_at) - _seconds(record.updated_at), 1)


def _seconds(rfc3339: str) -> float:
    return datetime.fromisoformat(rfc3339).timestamp()
