"""Arguments as people write them work in the Python client, or raise an error that says what to write."""

import json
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
    [
        ("a", "b", b"b"),
        ("a", "", b""),
        (b"a", "", b""),
        (b"a", bytearray(b"\xff"), b"\xff"),
        ({"n": 1, "old": 1}, {"n": 2}, b'{"n":2}'),
        ({"n": 1}, ["a"], b'["a"]'),
    ],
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


@pytest.mark.parametrize(
    ("call", "remedy"),
    [
        (lambda client: client.patch("doc", merge=json.dumps({"b": 1})), r"merge .* json\.loads"),
        (lambda client: client.patch("doc", merge=" {'b': 1}"), r"merge .* dict"),
        (lambda client: client.patch("doc", merge=b'{"b":1}'), r"merge .* json\.loads"),
        (lambda client: client.patch("doc", merge=[{"op": "remove", "path": "/a"}]), r"merge .* steps="),
        (lambda client: client.patch("doc", steps='[{"op":"remove","path":"/a"}]'), r"steps .* list"),
        (lambda client: client.patch("doc", steps={"op": "remove", "path": "/a"}), r"steps .* list"),
        (lambda client: client.push("q", {"job": "1"}), r"values .* \[json\.dumps"),
        (lambda client: client.push("q", b"job"), r"values .* list"),
        (lambda client: client.batch([Operation.push("q", {"job": "1"})]), r"values .* \[json\.dumps"),
        (lambda client: client.put("k", "v", ttl=True), r"ttl=True .* seconds"),
        (lambda client: client.patch("doc", ttl=True), r"ttl=True .* seconds"),
        (lambda client: client.create("k", "v", ttl=True), r"ttl=True .* seconds"),
        (lambda client: client.add("k", 1, ttl=True), r"ttl=True .* seconds"),
        (lambda client: client.get("doc", consistency="bounded", max_staleness=True), r"max_staleness=True .* seconds"),
    ],
)
def test_a_mistaken_argument_is_named_and_writes_nothing(client, call, remedy):
    client.create("doc", {"a": 1})
    before = client.scan().items
    with pytest.raises((TypeError, ValueError), match=remedy):
        call(client)
    assert client.scan().items == before


@pytest.mark.parametrize("document", ["paid", 5, None, [], [{"op": "x"}]], ids=repr)
def test_a_merge_patch_that_is_no_object_is_refused(client, document):
    client.create("doc", {"a": 1}, ttl=60)
    with pytest.raises(Refused, match="unsupported-patch"):
        client.patch("doc", merge=document)
    record = client.patch("doc", merge={}, ttl=False).record
    assert (json.loads(record.value), record.expires_at) == ({"a": 1}, None)


@pytest.mark.parametrize("count", [80, 95, 150])
def test_many_metadata_entries_are_written(client, count):
    def entries(text):
        return {f"m{number}": text for number in range(count)}

    written = client.put("k", "x", meta=entries("a"))
    assert client.get_many(["k"]).items[0].meta == entries("a")
    assert client.repeating(1).update("k", "", meta=entries("b"), if_revision=written.revision).record.meta == entries("b")
    assert client.patch("k", meta=entries("")).record.meta == {}


def test_update_sets_a_counter_to_an_int(client):
    client.add("c", 1)
    assert len({client.once("set-counter").update("c", 5).revision for _ in range(2)}) == 1
    assert client.add("c", 1).value == 6
    client.create("doc", 1)
    assert client.update("doc", 5).record.kind == "json"
    client.create("text", "a")
    for key, value in (("c", 1.5), ("c", True), ("text", 5)):
        with pytest.raises(Refused, match="kind-mismatch"):
            client.update(key, value)


def test_lists_and_counters_are_created_by_naming_their_kind(client):
    client.create("doc", ["a"])
    client.create("l", ["a"], kind="list")
    client.create("c", 5, kind="counter")
    assert [record.kind for record in client.scan().items] == ["counter", "json", "list"]
    client.batch([Operation.update("c", value=7, kind="counter")])
    assert (client.push("l", ["b"]).count, client.add("c", 1).value) == (2, 8)
