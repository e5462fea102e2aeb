"""Arguments as people write them work in the Python client, or raise an error that says what to write."""

from datetime import timedelta

import pytest

from kvfleet import Operation, Refused


@pytest.fixture
def client(member):
    with member.client("acme") as client:
        client.delete_range("", all=True)
        yield client


@pytest.mark.parametrize(
    ("first", "second", "stored"),
    [("a", "b", b"b"), ("a", "", b""), (b"a", "", b""), (b"a", bytearray(b"\xff"), b"\xff"), ({"n": 1}, {"n": 2}, b'{"n":2}')],
)
def test_update_takes_the_values_that_create_takes(client, first, second, stored):
    client.create("k", first)
    assert client.update("k", second).record.value == stored


def test_an_empty_update_can_be_sent_again_with_its_key(client):
    client.create("k", "a")
    assert len({client.once("empty-update").update("k", "").revision for _ in range(2)}) == 1


def test_put_stores_a_dict_as_json(client):
    client.put("k", {"n": 1})
    assert [(record.kind, record.value) for record in client.scan().items] == [("json", b'{"n":1}')]


@pytest.mark.parametrize("ttl", [0.0001, -0.0001, timedelta(microseconds=1), "soon", ""], ids=repr)
def test_an_unusable_ttl_is_refused_instead_of_meaning_no_expiry(client, ttl):
    for call in (lambda: client.put("k", "v", ttl=ttl), lambda: client.create("k", "v", ttl=ttl), lambda: client.add("k", 1, ttl=ttl)):
        with pytest.raises(Refused, match="invalid-ttl"):
            call()


def test_a_duration_may_be_text(client):
    client.put("a", "v", ttl="1h")
    client.batch([Operation.put("b", "v", ttl="90")])
    assert [record.expires_at is not None for record in client.scan(consistency="bounded", max_staleness="5s").items] == [True, True]


@pytest.mark.parametrize(
    ("call", "remedy"),
    [
        (lambda client: client.get_many("doc"), r"keys .* list"),
        (lambda client: client.get_many(b"doc"), r"keys .* list"),
        (lambda client: client.get(17), "key is a str"),
        (lambda client: client.put("k", None), "value is None"),
        (lambda client: client.put("k", "v", meta={"n": 1}), "meta"),
        (lambda client: client.put("k", "v", ttl=[1]), "seconds"),
        (lambda client: client.put("k", "v", ttl=float("inf")), "seconds"),
        (lambda client: client.scan(prefix=b"a"), "prefix is a str"),
        (lambda client: client.delete_range(b"a"), "prefix is a str"),
        (lambda client: client.import_records("records.ndjson"), "Record"),
        (lambda client: client.import_records([{"key": "a", "value": "b"}]), "Record"),
    ],
)
def test_a_wrong_type_is_named(client, call, remedy):
    with pytest.raises((TypeError, ValueError), match=remedy):
        call(client)


def test_metadata_with_a_line_break_is_refused_by_name(member):
    with member.client("acme").repeating(1) as client, pytest.raises(Refused, match="note"):
        client.put("k", "v", meta={"note": "two\nlines"})
