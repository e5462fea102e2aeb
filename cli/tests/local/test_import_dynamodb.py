"""Imports DynamoDB JSON. The responses have the fields that version 2.36 of the AWS CLI prints."""

import gzip
import json
import time

import pytest
from harness.cli.imports import counts, ndjson, run_import, ttl, values

pytestmark = pytest.mark.usefixtures("shared_group")
KEY = "--key-attribute=id"
ITEMS = [{"id": {"S": "a"}, "Item": {"M": {"S": {"S": "Zürich"}}}}, {"id": {"S": "b"}, "Count": {"N": "2"}}]
EXPECTED = {"a": {"id": "a", "Item": {"S": "Zürich"}}, "b": {"id": "b", "Count": 2}}
WRAPPED = [{"Item": item} for item in ITEMS]
PUTS = [{"PutRequest": entry} for entry in WRAPPED]


def scan(items, **fields):
    return json.dumps({"Items": items, "Count": len(items), "ScannedCount": len(items), "ConsumedCapacity": None, **fields}, indent=4)


LAYOUTS = {
    "scan": scan(ITEMS),
    "powershell": scan(ITEMS).encode("utf-16"),
    "pages": scan(ITEMS[:1], Count=2, NextToken="x") + scan(ITEMS[1:], Count=2),
    "array-of-pages": f"[{scan([], LastEvaluatedKey=ITEMS[0])},{scan(ITEMS)}]",
    "statement": json.dumps({"Items": ITEMS}),
    "query-items": json.dumps(ITEMS),
    "bare-lines": ndjson(ITEMS),
    "data-pipeline": ndjson(ITEMS).replace('{"S": "', '{"s": "').replace('"N"', '"n"'),
    "export": gzip.compress(b"") + b"".join(gzip.compress(ndjson([entry]).encode()) for entry in WRAPPED),
    "get-item": "".join(json.dumps(entry, indent=4) for entry in WRAPPED),
    "batch-get": json.dumps({"Responses": {"shop": ITEMS}, "UnprocessedKeys": {}}),
    "transact-get": json.dumps({"Responses": WRAPPED}),
    "batch-write": json.dumps({"shop": PUTS}),
    "cli-input-json": json.dumps({"RequestItems": {"shop": PUTS}}),
    "transact-write": json.dumps([{"Put": {"TableName": "shop", **entry}} for entry in WRAPPED]),
}
PARTIAL = {
    "--max-items": scan(ITEMS, NextToken="x"),
    "--no-paginate": scan(ITEMS, LastEvaluatedKey=ITEMS[1]),
    "--starting-token": scan(ITEMS, Count=3),
    "UnprocessedKeys": json.dumps({"Responses": {"shop": ITEMS}, "UnprocessedKeys": {"shop": {"Keys": ITEMS}}}),
}
REJECTED = {
    "--select COUNT": '{"Count": 2, "ScannedCount": 2, "ConsumedCapacity": null}',
    'tables "shop" and "users"': json.dumps({"shop": PUTS[:1], "users": PUTS[1:]}),
    "remove deletes": json.dumps({"shop": [{"DeleteRequest": {"Key": ITEMS[0]}}, *PUTS]}),
    "convert plain items": scan([{"id": "a"}]),
    'pass --key-attribute with one of "ID"': scan([{"ID": {"S": "a"}}]),
    "not of type S, N or B": scan([{"id": {"BOOL": True}}]),
    "sort key": scan(ITEMS * 2),
    'attribute "n": N must be': scan([{**ITEMS[0], "n": {"N": "1,5"}}]),
    'attribute "b": B must be': scan([{**ITEMS[0], "b": {"BS": ["?"]}}]),
    'attribute "x": write it': scan([{**ITEMS[0], "x": {"N": 1}}]),
    "cut off": scan(ITEMS)[:-1],
    "is not read as DynamoDB": '[{"key": "a", "flags": 0, "value": ""}]',
}


@pytest.mark.parametrize("layout", LAYOUTS)
def test_every_layout_needs_a_key_and_gives_the_same_records(kv, group, layout):
    assert "--key-attribute" in run_import(kv, LAYOUTS[layout], f"--prefix={layout}/", code=2).stderr
    run_import(kv, LAYOUTS[layout], KEY, f"--prefix={layout}/")
    assert values(group, prefix=f"{layout}/") == EXPECTED


@pytest.mark.parametrize("cause", PARTIAL)
def test_partial_response_must_be_allowed(kv, cause):
    assert cause in run_import(kv, PARTIAL[cause], KEY, f"--prefix={cause}", code=2).stderr
    assert counts(run_import(kv, PARTIAL[cause], KEY, f"--prefix={cause}", "--allow-partial", "-ojson")) == (2, 0, 0)


@pytest.mark.parametrize("cause", REJECTED)
def test_rejection_names_the_cause(kv, group, cause):
    assert cause in run_import(kv, REJECTED[cause], KEY, "--prefix=rejected/", code=2).stderr
    assert values(group, prefix="rejected/") == {}


def test_types_become_plain_json_with_all_digits(kv, group):
    digits = "1234567890123456789.0123456789012345678"
    numbers = {"NS": [digits, "+1", "007", "-.5", "5.", "0", "1E+125"]}
    item = {"id": {"N": "7"}, "l": {"L": [{"NULL": True}, {"BOOL": False}, {"SS": [""]}, {"BS": ["/wA="]}, {"M": {}}]}, "n": numbers}
    assert "a set becomes an array" in run_import(kv, scan([item]), KEY, "--prefix=types/").stderr
    expected = f'{{"id":7,"l":[null,false,[""],["/wA="],{{}}],"n":[{digits},1,7,-0.5,5,0,1E+125]}}'
    assert group.request("GET", "keys/types/7").text == expected


def test_sort_key_and_value_attribute(kv, group):
    contents = [{"S": "text"}, {"B": "/wA="}, {"N": "5"}]
    items = [{"key": {"S": "a"}, "n": {"N": str(number)}, "value": value} for number, value in enumerate(contents)]
    flags = ["--key-attribute=key", "--key-attribute=n", "--value-attribute=value"]
    assert run_import(kv, json.dumps(items), *flags, "--prefix=sort/").stderr == ""
    result = run_import(kv, scan([{**items[0], **ITEMS[0]}]), *flags, "--prefix=sort/", "--key-separator=#")
    assert "other attributes" in result.stderr
    assert values(group, prefix="sort/") == {"a/0": "text", "a/1": b"\xff\x00", "a/2": 5, "a#0": "text"}


def test_items_expire_as_in_dynamodb(kv, group):
    now, year = int(time.time()), 365 * 86400
    times = {"live": now + 3600, "expired": now - 4 * year, "ancient": now - 6 * year, "zero": 0, "milliseconds": now * 1000}
    items = [{"id": {"S": key}, "until": {"N": str(at)}} for key, at in times.items()]
    result = run_import(kv, scan([*items, ITEMS[0]]), KEY, "--ttl-attribute=until", "--prefix=ttl/", "--skip-invalid", "-ojson", code=8)
    assert counts(result) == (4, 1, 1)
    assert 0 < ttl(group, "ttl/live") <= 3600
    assert [ttl(group, f"ttl/{key}") for key in ("ancient", "zero", "a")] == [None] * 3


def test_filter_and_projection_cause_a_warning(kv):
    warnings = run_import(kv, scan([{"id": {"S": "a"}}], ScannedCount=5), KEY, "--dry-run").stderr
    assert "filter left out 4" in warnings
    assert "has only its key" in warnings


@pytest.mark.parametrize("length", [*range(65_470, 65_520, 2), 300_000])
def test_detection_may_end_anywhere_in_the_first_item(kv, length):
    content = json.dumps({"Items": [{"text": {"S": "x" * length + "ü"}, "l": {"L": [{"BOOL": True}]}, "id": {"S": "a"}}]})
    assert 'The first item has "id", "l", "text"' in run_import(kv, content, "--dry-run", code=2).stderr
