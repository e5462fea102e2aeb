"""The queues of a client's callers that wait for a lock. Only the first of a queue sends requests, so a release wakes one caller."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Iterator

from .errors import Error
from .forks import PerProcess
from .signals import Signal


class Waiters:
    def __init__(self) -> None:
        self._queues = PerProcess[dict[str, list[Signal]]]({}, dict)
        self._mutex = PerProcess(threading.Lock(), threading.Lock)

    @contextlib.contextmanager
    def join(self, key: str) -> Iterator[Signal]:
        """Yields a signal that is set when the caller's turn has come."""
        queues = self._queues.get()
        turn = Signal()
        with self._mutex.get():
            queue = queues.setdefault(key, [])
            queue.append(turn)
            queue[0].set()

        try:
            yield turn
        except Error:
            # In an outage, the callers would otherwise give up one after the other, each after its whole limit.
            for other in queue.copy():
                other.set()
            raise
        finally:
            with self._mutex.get():
                queue.remove(turn)
                if queue:
                    queue[0].set()
                else:
                    del queues[key]
