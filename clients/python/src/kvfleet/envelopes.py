"""Records as they travel in JSON.

In: the text of an answer. Out: records whose JSON values are the very text that was sent: a number is never parsed, so it loses no digit.
"""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Callable, Mapping
from typing import Any

from .types import Change, Page, Record, Several

#: Reads what begins at a place of a text; also says where it ends.
Reader = Callable[[str, int], "tuple[Any, int]"]

_plain: Reader = json.JSONDecoder().raw_decode
# Python refuses to convert integers of more than 4,300 digits.
_unconverted: Reader = json.JSONDecoder(parse_int=str).raw_decode
_space = re.compile(r"[ \t\r\n]*")


def _skip(text: str, at: int) -> int:
    found = _space.match(text, at)
    return found.end() if found else at


def _raw(text: str, at: int) -> tuple[str, int]:
    _, end = _unconverted(text, at)
    return text[at:end], end


def _object(text: str, at: int, readers: Mapping[str, Reader]) -> tuple[dict[str, Any], int]:
    members: dict[str, Any] = {}
    at = _skip(text, at + 1)
    while text[at] != "}":
        name, at = _plain(text, at)
        colon = _skip(text, at)
        members[name], at = readers.get(name, _plain)(text, _skip(text, colon + 1))
        at = _skip(text, at)
        if text[at] == ",":
            at = _skip(text, at + 1)
    return members, at + 1


def _list(reader: Reader) -> Reader:
    """Reads a list whose members `reader` reads."""

    def read(text: str, at: int) -> tuple[list[Any], int]:
        found = []
        at = _skip(text, at + 1)
        while text[at] != "]":
            one, at = reader(text, at)
            found.append(one)
            at = _skip(text, at)
            if text[at] == ",":
                at = _skip(text, at + 1)
        return found, at + 1

    return read


def _record(text: str, at: int) -> tuple[Record, int]:
    sent, end = _object(text, at, {"value": _raw})
    return record_of(sent), end


def members(text: str, *, raw: tuple[str, ...]) -> dict[str, Any]:
    """Returns the members of an object. Those named in `raw` stay JSON text."""
    return _object(text, _skip(text, 0), dict.fromkeys(raw, _raw))[0]


def record_of(sent: Mapping[str, Any]) -> Record:
    """Returns the record with these members. `value` is JSON text."""
    value = None
    if "value" in sent:
        is_text = sent["kind"] in ("string", "bytes", "counter")
        value = (json.loads(sent["value"]) if is_text else sent["value"]).encode()
    elif "value_base64" in sent:
        value = base64.b64decode(sent["value_base64"])
    return Record(
        key=sent["key"],
        kind=sent["kind"],
        value=value,
        content_type=sent.get("content_type"),
        revision=sent["revision"],
        create_revision=sent["create_revision"],
        created_at=sent["created_at"],
        updated_at=sent["updated_at"],
        expires_at=sent["expires_at"],
        meta=sent.get("meta", {}),
        count=sent.get("count"),
        timestamp=sent.get("timestamp"),
    )


def _change(text: str, at: int) -> tuple[Change, int]:
    sent, end = _object(text, at, {"item": _record})
    return Change(kind=sent["type"], key=sent["key"], revision=sent["revision"], time=sent["time"], item=sent.get("item")), end


def record(text: str) -> Record:
    """A record alone."""
    return _record(text, _skip(text, 0))[0]


def page(text: str) -> Page:
    """A page of a scan."""
    sent, _ = _object(text, _skip(text, 0), {"items": _list(_record)})
    prefixes = [one["prefix"] for one in sent.get("prefixes", [])]
    return Page(items=sent["items"], prefixes=prefixes, cursor=sent.get("cursor"), revision=sent["revision"])


def several(text: str) -> Several:
    """Records that were asked for by their keys."""
    sent, _ = _object(text, _skip(text, 0), {"items": _list(_record)})
    return Several(items=sent["items"], left=sent.get("left", []), revision=sent["revision"])


def changes(text: str) -> tuple[list[Change], int]:
    """Changes, and the revision up to which these are all."""
    sent, _ = _object(text, _skip(text, 0), {"changes": _list(_change)})
    return sent["changes"], sent["revision"]
