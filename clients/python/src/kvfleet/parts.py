"""Splits the JSON of a large collection into parts for an import, and joins those of an export. Every element keeps its text."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator

from . import envelopes
from .types import Record

#: The largest collection that an import accepts on one line.
_MAX_WHOLE_BYTES = 12 << 20
#: With four bytes for each character, and in base64, a part still fits a request of 1 MiB.
_PART_CHARACTERS = 128 << 10

_STREAM = '{"entries":{%s},"state":{%s}}'
_TEMPLATES = {
    "application/vnd.kv.set+json": "[%s%s]",
    "application/vnd.kv.hash+json": "{%s%s}",
    "application/vnd.kv.zset+json": "{%s%s}",
    "application/vnd.kv.stream+json": _STREAM,
}
_SECTION = re.compile(r'"(?:entries|state)"\s*:\s*')
_decode = json.JSONDecoder(parse_int=str).raw_decode
_separator = re.compile(r"\s*([,:]?)\s*")


def join(record: Record, parts: list[str]) -> bytes:
    """Returns the value of `record`. Raises `ValueError` or `LookupError` if the parts do not have its type."""
    template = _template(record)
    if template is None:
        raise ValueError("only a collection has parts")
    sections = [_sections(template, part) for part in parts]
    return (template % tuple(",".join(pair[index] for pair in sections if pair[index]) for index in (0, 1))).encode()


def split(record: Record) -> Iterator[bytes]:
    """Yields the parts of a collection that is too large for one line, and nothing for any other record."""
    template = _template(record)
    if template is not None and record.value is not None and len(record.value) > _MAX_WHOLE_BYTES:
        first, second = _sections(template, record.value.decode())
        yield from ((template % (run, "")).encode() for run in _runs(first))
        yield from ((template % ("", run)).encode() for run in _runs(second))


def _template(record: Record) -> str | None:
    media_type = (record.content_type or "").partition(";")[0].strip().lower()
    return {"list": "[%s%s]", "json": _TEMPLATES.get(media_type)}.get(record.kind)


def _sections(template: str, text: str) -> tuple[str, str]:
    """Returns the elements without their brackets. Only a stream has a second section."""
    if template != _STREAM:
        return text.strip()[1:-1].strip(), ""
    members, texts = envelopes.parse(text, _SECTION)
    return texts[members["entries"]][1:-1].strip(), texts[members["state"]][1:-1].strip()


def _runs(elements: str) -> Iterator[str]:
    """Cuts comma-separated elements into runs of at most `_PART_CHARACTERS`, or of one element."""
    start = end = next_start = position = 0
    while position < len(elements):
        _, value_end = _decode(elements, position)
        separator = _separator.match(elements, value_end)
        position = separator.end() if separator else value_end
        if separator and separator[1] == ":":
            continue
        if end > start and value_end - start > _PART_CHARACTERS:
            yield elements[start:end]
            start = next_start
        end, next_start = value_end, position
    if elements:
        yield elements[start:]
