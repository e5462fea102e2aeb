"""Sources of tokens that can be renewed, and the one that reads a file."""

from __future__ import annotations

import contextlib
import json
import time
from abc import ABC, abstractmethod
from pathlib import Path

#: Minimum seconds between two reads of a token file, unless the server rejects the token.
_POLL_INTERVAL = 1.0


def read_text(path: Path) -> str:
    """Reads a file in UTF-8, UTF-16 or UTF-32, with or without a byte order mark."""
    data = path.read_bytes()
    return data.decode(json.detect_encoding(data))


def clean_token(text: str) -> str:
    """Strips white space. Rejects text that is invalid in a header, because the HTTP library would quote it in its error."""
    token = text.strip()
    if any(character < " " for character in token):
        raise ValueError("the token contains a line break or another control character: give it as one line")
    return token


class TokenSource(ABC):
    """A token that can be renewed."""

    #: The latest known token.
    token: str

    @abstractmethod
    async def renew(self, stale: str) -> None:
        """Replaces the token `stale`, if the source has a newer one."""

    @abstractmethod
    async def renew_if_due(self) -> None:
        """Renews the token before a request, so that the server does not have to reject it."""


class TokenFile(TokenSource):
    """The token in a file that is replaced when the token rotates: a mounted Secret, or a projected ServiceAccount token."""

    def __init__(self, path: Path) -> None:
        # The program may change its working directory. The path is not resolved, because the kubelet replaces a symbolic link in it.
        self._path = path.absolute()
        self.token = clean_token(read_text(self._path))
        self._next_poll = time.monotonic() + _POLL_INTERVAL

    async def renew(self, stale: str) -> None:
        self._next_poll = time.monotonic() + _POLL_INTERVAL
        # The last token applies while the file is missing, empty or invalid.
        with contextlib.suppress(OSError, ValueError):
            self.token = clean_token(read_text(self._path)) or self.token

    async def renew_if_due(self) -> None:
        if time.monotonic() >= self._next_poll:
            await self.renew(self.token)
