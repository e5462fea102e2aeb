"""The changes of a tenant's records, each once and in order, over broken connections and changing members.

In: a call for the changes after a revision, and one for a page of records. Out: a change for each ``next``.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Iterator

from .errors import Error
from .types import Change, Page

#: Between an attempt and the next one, in seconds; doubled each time, up to the longest.
_FIRST_PAUSE = 0.05
_LONGEST_PAUSE = 1.0


class Changes(Iterator[Change]):
    """Follows changes; see `Client.changes`. It holds no connection while no caller waits for the next one. One thread at a time may use it."""

    #: All changes up to this revision were handed out: give it as `since` to go on from here later. None before the first answer, and with
    #: `initial` until all records have come.
    revision: int | None

    def __init__(
        self,
        ask: Callable[[dict[str, str]], tuple[list[Change], int]],
        scan: Callable[..., Page],
        *,
        since: int | None,
        prefix: str | None,
        initial: bool,
        token: Callable[[], str] = str,
    ) -> None:
        if initial and since is not None:
            raise ValueError("`initial` begins with the records as they are: leave `since` out")
        self.revision = since
        self._ask = ask
        self._scan = scan
        self._token = token
        self._prefix = prefix
        #: What has come and was not handed out yet, each with the revision that is reached then.
        self._waiting: deque[tuple[Change, int | None]] = deque()
        #: Up to where changes have come.
        self._through = since
        #: Whether records come before changes, and where their next page begins.
        self._has_records = initial
        self._cursor: str | None = None
        #: The revisions of records that were written while they came, and the highest one: up to it, changes may be older than a record.
        self._newer: dict[str, int] = {}
        self._newest = 0

    def __next__(self) -> Change:
        """Waits for the next change. Raises an `Error` only when it does not help to ask again."""
        pause = _FIRST_PAUSE
        while not self._waiting:
            token = self._token()
            try:
                self._fetch()
                pause = _FIRST_PAUSE
            except Error as error:
                # A renewed token may expire during its long poll too. Give up only if there was no renewal.
                was_renewed = error.status == 401 and self._token() != token
                if not error.ends_a_read_for_now() and not was_renewed:
                    raise
                time.sleep(max(pause, error.retry_after or 0))
                pause = min(pause * 2, _LONGEST_PAUSE)
        change, self.revision = self._waiting.popleft()
        return change

    def _fetch(self) -> None:
        """Makes one request."""
        if self._through is None:
            # Where it is now, at once: what comes while a connection breaks must not be missed.
            changes, through = self._ask({"timeout": "0s", **self._keys()})
            self._take([] if self._has_records else changes, through)
        elif self._has_records:
            self._take_records(self._through)
        else:
            self._take(*self._ask({"since": str(self._through), **self._keys()}))

    def _keys(self) -> dict[str, str]:
        return {} if self._prefix is None else {"prefix": self._prefix}

    def _take(self, changes: list[Change], through: int) -> None:
        news = [change for change in changes if change.revision > self._newer.get(change.key, 0)]
        reached = [*(change.revision for change in news[:-1]), through]
        self._waiting.extend((change, self._known(revision)) for change, revision in zip(news, reached, strict=False))
        self._through = through
        if not news:
            self.revision = self._known(through)
        if through >= self._newest:
            self._newer.clear()

    def _known(self, revision: int) -> int | None:
        return None if self._has_records or revision < self._newest else revision

    def _take_records(self, begun: int) -> None:
        # Any member will do that has all changes up to where the feed goes on.
        page = self._scan(prefix=self._prefix, cursor=self._cursor, consistency="any", min_revision=begun)
        self._cursor, self._has_records = page.cursor, page.cursor is not None
        for record in page.items:
            if record.revision > begun:
                self._newer[record.key] = record.revision
                self._newest = max(self._newest, record.revision)
            self._waiting.append((Change("put", record.key, record.revision, record.updated_at, record), None))
        if self._has_records:
            return
        if self._waiting:
            self._waiting[-1] = (self._waiting[-1][0], self._known(begun))
        else:
            self.revision = self._known(begun)
