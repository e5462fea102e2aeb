"""A flag that threads and asyncio tasks can wait for."""

from __future__ import annotations

from collections.abc import Callable

from .forks import PerProcess


class Signal:
    """A flag that is set once, from any thread. It takes no lock, so a signal handler may set it too."""

    def __init__(self) -> None:
        self.is_set = False
        #: The callbacks of a parent process would abort its connections.
        self._callbacks = PerProcess[set[Callable[[], object]]](set(), set)

    def set(self) -> None:
        self.is_set = True
        for callback in self._callbacks.get().copy():
            callback()

    def subscribe(self, callback: Callable[[], object]) -> None:
        """Calls `callback` at least once when the flag is set, or now if it already is."""
        self._callbacks.get().add(callback)
        if self.is_set:
            callback()

    def unsubscribe(self, callback: Callable[[], object]) -> None:
        self._callbacks.get().discard(callback)
