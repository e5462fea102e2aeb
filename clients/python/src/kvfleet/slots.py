"""The idempotency keys of a client. The server stores only the latest request of each, so retries take a bounded amount of its storage."""

from __future__ import annotations

import contextlib
import secrets
from collections.abc import Iterator
from dataclasses import dataclass, field

from .forks import PerProcess


@dataclass
class _Slot:
    key: str = field(default_factory=lambda: secrets.token_hex(16))
    sequence: int = 0


class Slots:
    """Has one slot for each write that was ever in flight at the same time. A forked child starts without any."""

    def __init__(self) -> None:
        self._free = PerProcess[list[_Slot]]([], list)

    @contextlib.contextmanager
    def take(self) -> Iterator[dict[str, str]]:
        """Yields the headers for all attempts of one write."""
        free = self._free.get()
        try:
            slot = free.pop()
        except IndexError:
            slot = _Slot()

        slot.sequence += 1
        try:
            yield {"idempotency-key": f'"{slot.key}"', "kv-sequence": str(slot.sequence)}
        finally:
            free.append(slot)
