"""The token of a mounted Secret, which the kubelet replaces when it is rotated."""

from __future__ import annotations

import json
from collections.abc import Generator
from pathlib import Path

import httpx


def read_text(path: Path) -> str:
    """Reads a file in UTF-8, UTF-16 or UTF-32, with or without a byte order mark."""
    data = path.read_bytes()
    return data.decode(json.detect_encoding(data))


class TokenFile(httpx.Auth):
    """Sends the token in a file. After a 401 it reads the file again, and repeats the request once if the token has changed."""

    def __init__(self, path: Path) -> None:
        # The program may change its working directory. The path is not resolved, because the kubelet replaces a symbolic link in it.
        self._path = path.absolute()
        self._token = read_text(self._path).strip()

    def auth_flow(self, request: httpx.Request) -> Generator[httpx.Request, httpx.Response, None]:
        sent = self._token
        request.headers["authorization"] = f"Bearer {sent}"
        response = yield request
        if response.status_code != 401:
            return
        try:
            current = read_text(self._path).strip()
        except (OSError, UnicodeError):
            return
        if current and current != sent:
            self._token = current
            request.headers["authorization"] = f"Bearer {current}"
            yield request
