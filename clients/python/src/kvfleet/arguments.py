"""Checks of arguments whose wrong type would silently give a wrong request."""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Any


def text(name: str, given: object) -> str:
    """Returns a key or a part of one. Raises TypeError for bytes, which would be sent as ``b'…'``, and for other types."""
    if not isinstance(given, str):
        raise TypeError(f"{name} is a str, not {type(given).__name__}")
    return given


def keys(given: Iterable[str]) -> list[str]:
    """Returns keys as a list. Raises TypeError for a single key, which would be read letter by letter."""
    if isinstance(given, (str, bytes)):
        raise TypeError("keys are given as a list: [key]")
    return [text("a key", key) for key in given]


def body(value: Any, content_type: str | None) -> tuple[Any, str | None]:
    """Returns a value as a request body, and its media type. A dict, list, number or bool is sent as JSON."""
    if value is None:
        raise TypeError('the value is None: write "" for an empty value, or delete the record')
    if isinstance(value, (bytearray, memoryview)):
        return bytes(value), content_type
    if isinstance(value, (dict, list, int, float)):
        return json.dumps(value, ensure_ascii=False, separators=(",", ":"), allow_nan=False), content_type or "application/json"
    return value, content_type
