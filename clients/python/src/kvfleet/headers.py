"""Headers that a proxy may change or drop: revisions in responses, and metadata in requests."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping

from .errors import Unexpected
from .pools import Response

#: A proxy that compresses a response makes its tag weak (nginx) or appends the coding (Apache, Caddy).
_TAG = re.compile(r'(?:W/)?"([1-9][0-9]*)(?:-(?:gzip|zstd|br|deflate))?"')
#: Entries that travel unchanged as a header of their own. nginx drops names with other characters.
_PLAIN_NAME = re.compile(r"[a-z0-9-]+")
_PLAIN_TEXT = re.compile(r"(?! )[^\x00-\x1f\x7f]*(?<! )")
#: A request may have 100 headers. The rest is left for the client's other headers and those that a proxy adds.
_MAX_SINGLE_HEADERS = 80


def required(response: Response, name: str, form: str) -> str:
    """Returns a header that matches the pattern `form`. Raises `Unexpected` otherwise."""
    text = response.headers.get(name.lower(), "")
    if not re.fullmatch(form, text):
        raise _changed(response, name)
    return text


def record_revision(response: Response) -> int:
    """Returns the revision in ``ETag``. The ``KV-Revision`` of a read is no substitute: it is the member's revision."""
    tag = _TAG.fullmatch(response.headers.get("etag", ""))
    if tag is None:
        raise _changed(response, "ETag")
    return int(tag[1])


def stated_revision(response: Response) -> int:
    """Returns the revision in ``KV-Revision``."""
    return int(required(response, "KV-Revision", "[0-9]+"))


def _changed(response: Response, name: str) -> Unexpected:
    text = response.headers.get(name.lower())
    found = "missing" if text is None else repr(text[:60])
    return Unexpected(response.status, f"the header {name} is {found}; a proxy must pass it on unchanged")


def metadata(meta: Mapping[str, str]) -> dict[str, str]:
    """Returns the request headers for metadata: one for each entry, or ``KV-Metadata`` if there are many or one could be lost."""
    if not all(isinstance(part, str) for entry in meta.items() for part in entry):
        raise TypeError("the names and values of meta are str: convert other values with str()")
    entries = {name.lower(): text for name, text in meta.items()}
    if len(entries) < len(meta):
        raise ValueError("two names of meta differ only in case: write names in lower case")
    is_plain = all(_PLAIN_NAME.fullmatch(name) and _PLAIN_TEXT.fullmatch(text) for name, text in entries.items())
    if is_plain and len(entries) <= _MAX_SINGLE_HEADERS:
        return {f"kv-meta-{name}": text for name, text in entries.items()}
    return {"kv-metadata": json.dumps(entries, ensure_ascii=False, separators=(",", ":")).replace("\x7f", "\\u007f")}
