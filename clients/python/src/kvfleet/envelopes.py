"""Records as they travel in JSON.

In: the text of an answer. Out: records whose JSON values are the very text that was sent: a number is never parsed, so it loses no digit.
"""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Mapping
from typing import Any

from .types import Change, Page, Record, Several

#: A member named `value`, unless it is a string without escapes, whose text is known anyway. A quote inside a string has a backslash.
_VALUE = re.compile(r'"value"(?<!\\"value")\s*+:\s*+(?!"[^"\\]*+")')
# Python refuses to convert integers of more than 4,300 digits.
_unconverted = json.JSONDecoder(parse_int=str).raw_decode


def parse(text: str, member: re.Pattern[str] = _VALUE) -> tuple[Any, list[str]]:
    """Parses a document, but keeps the text of each outermost value that follows a match of `member`.

    The document has the index of the text instead: ``{"value":[1.0]}`` gives ``{"value": 0}`` and ``["[1.0]"]``.
    """
    kept: list[str] = []
    texts: list[str] = []
    end = 0
    while found := member.search(text, end):
        start = found.end()
        kept.append(f"{text[end:start]}{len(texts)}")
        _, end = _unconverted(text, start)
        texts.append(text[start:end])
    kept.append(text[end:])
    return json.loads("".join(kept)), texts


def record_of(sent: Mapping[str, Any], texts: list[str]) -> Record:
    """Returns the record with these members, which are from `parse`."""
    given = sent.get("value")
    is_text = sent["kind"] in ("string", "bytes", "counter")
    value: bytes | None
    if isinstance(given, str):
        value = (given if is_text else f'"{given}"').encode()
    elif given is not None:
        value = (json.loads(texts[given]) if is_text else texts[given]).encode()
    else:
        value = base64.b64decode(sent["value_base64"]) if "value_base64" in sent else None

    meta = sent.get("meta", {})
    if isinstance(meta.get("value"), int):
        meta["value"] = json.loads(texts[meta["value"]])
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
        meta=meta,
        count=sent.get("count"),
        timestamp=sent.get("timestamp"),
    )


def change_of(sent: Mapping[str, Any], texts: list[str]) -> Change:
    """Returns the change with these members, which are from `parse`."""
    item = record_of(sent["item"], texts) if "item" in sent else None
    return Change(sent["type"], sent["key"], sent["revision"], sent["time"], item, value_omitted=item is not None and item.value is None)


def record(text: str) -> Record:
    """A record alone."""
    return record_of(*parse(text))


def page(text: str) -> Page:
    """A page of a scan."""
    sent, texts = parse(text)
    prefixes = [one["prefix"] for one in sent.get("prefixes", [])]
    items = [record_of(one, texts) for one in sent["items"]]
    return Page(items=items, prefixes=prefixes, cursor=sent.get("cursor"), revision=sent["revision"])


def several(text: str) -> Several:
    """Records that were asked for by their keys."""
    sent, texts = parse(text)
    return Several(items=[record_of(one, texts) for one in sent["items"]], left=sent.get("left", []), revision=sent["revision"])
