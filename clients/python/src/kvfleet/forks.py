"""State that belongs to one process.

A forked child shares its parent's sockets, lacks its threads, and may inherit a mutex that one of them holds. So the child neither uses
nor closes such state. The process ID detects a fork, because a server that forks in C may skip the hooks of `os.register_at_fork`.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import NoReturn


class PerProcess[T]:
    """Holds `value` in this process. A forked child gets its own value from `create`, at the first use.

    It takes no mutex. It keeps the values of the child's ancestors, because their finalizers would close them.
    """

    def __init__(self, value: T, create: Callable[[], T]) -> None:
        self._values = {os.getpid(): value}
        self._create = create

    def get(self) -> T:
        pid = os.getpid()
        if pid not in self._values:
            # If two threads arrive here, both use the value of the first.
            self._values.setdefault(pid, self._create())
        return self._values[pid]

    def peek(self) -> T | None:
        """Returns the value of this process, or None if it has not used one."""
        return self._values.get(os.getpid())

    def set(self, value: T) -> None:
        self._values[os.getpid()] = value


def refuse_inherited_http() -> NoReturn:
    """The `create` of an HTTP client that the caller has passed. Its settings are unknown, so a child cannot create another one."""
    raise RuntimeError("the HTTP client in `http` belongs to the parent process: create it and the kvfleet client after the fork")
