"""The Python client with responses whose headers a proxy has changed."""

import json

import httpx
import pytest

from kvfleet import Unexpected, Unreachable
from test_client import client_of, put


@pytest.mark.parametrize("tag", ['"6"', 'W/"6"', '"6-gzip"', 'W/"6-zstd"'])
def test_the_revision_is_read_from_a_tag_that_a_proxy_has_marked_as_compressed(tag):
    client, _ = client_of(httpx.Response(200, headers={"etag": tag, "kv-revision": "9"}))
    assert client.get("a").revision == 6


# The KV-Revision of a read is the member's revision, not the record's.
@pytest.mark.parametrize("headers", [{"kv-revision": "9"}, {"etag": '"5f3a-1c"'}, {"etag": '"6-17"'}, {"etag": '"0"'}], ids=str)
def test_a_read_without_the_records_revision_fails(headers):
    client, _ = client_of(httpx.Response(200, headers=headers))
    with pytest.raises(Unexpected, match="ETag"):
        client.get("a")


def test_a_write_whose_result_was_removed_fails_with_an_unknown_outcome():
    client, _ = client_of(httpx.Response(204))
    for call in (lambda: client.put("a", "1"), lambda: client.create("a", "1"), lambda: client.patch("a"), lambda: client.delete("a")):
        with pytest.raises(Unexpected) as raised:
            call()
        assert raised.value.outcome == "unknown"


def test_a_body_that_cannot_be_decompressed_is_retried():
    damaged = httpx.Response(200, headers={"content-encoding": "gzip"}, stream=httpx.ByteStream(b"no gzip"))
    client, _ = client_of(damaged, httpx.Response(200, headers={"etag": '"6"'}))
    assert client.repeating(10).get("a").revision == 6


def test_a_truncated_event_is_not_taken_for_complete():
    whole = json.dumps(put("a", 122))
    for length in (0, len(whole) // 2, len(whole)):
        client, _ = client_of(httpx.Response(200, text=whole[:length]))
        with pytest.raises(Unreachable):
            next(client.changes(since=1, give_up_after=0.05))
