"""Checks of arguments whose wrong type would silently give a wrong request."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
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


def merge_patch(given: Any) -> Any:
    """Returns a merge patch. Raises TypeError for serialized JSON and for the steps of a JSON patch."""
    if isinstance(given, (bytes, bytearray)) or (isinstance(given, str) and given.lstrip().startswith(("{", "["))):
        raise TypeError("merge takes a dict, not JSON text: pass json.loads(text), or replace the whole document with value=")
    if isinstance(given, (list, tuple)) and given and all(isinstance(step, Mapping) and "op" in step and "path" in step for step in given):
        raise TypeError("merge takes a dict, not a JSON patch: pass that as steps=, or replace the whole document with value=")
    return given


def steps(given: Any) -> Any:
    """Returns the steps of a JSON patch. Raises TypeError for serialized JSON and for a single dict."""
    if isinstance(given, (str, bytes, bytearray, Mapping)):
        raise TypeError(f'steps takes a list of dicts, not {type(given).__name__}: [{{"op": "remove", "path": "/a"}}]')
    return given


def body(value: Any, content_type: str | None) -> tuple[Any, str | None]:
    """Returns a value as a request body, and its media type. A dict, list, number or bool is sent as JSON."""
    if value is None:
        raise TypeError('the value is None: write "" for an empty value, or delete the record')
    if isinstance(value, (bytearray, memoryview)):
        return bytes(value), content_type
    if isinstance(value, (dict, list, int, float)):
        return json.dumps(value, ensure_ascii=False, separators=(",", ":"), allow_nan=False), content_type or "application/json"
    if not isinstance(value, (str, bytes)):
        raise TypeError(f"the value is a str, bytes, dict, list or number, not {type(value).__name__}")
    return value, content_type
