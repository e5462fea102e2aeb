"""Files as people or other stores save them give the same records as clean ones, or a message that names the cause or the format."""

import base64
import gzip
import io
import json
import zipfile

import pytest
from harness.cli.imports import counts, ndjson, run_import, stored, ttl, values

pytestmark = pytest.mark.usefixtures("shared_group")
EXPECTED = {"city": "Zürich 🙂", "note": 'a, "b"; c', "zip": "007"}
CSV = 'key,value\ncity,Zürich 🙂\nnote,"a, ""b""; c"\nzip,007\n'
CLEAN = {
    "csv": CSV,
    "json": '{\n "city": "Zürich 🙂",\n "note": "a, \\"b\\"; c",\n "zip": "007"\n}\n',
    "array": '[{"Key": "city", "Value": "Zürich 🙂"},\n{"key": "note", "value": "a, \\"b\\"; c"},\n{"key": "zip", "value": "007"}]\n',
    "ndjson": '{"key":"city","value":"Zürich 🙂"}\n\n{"key":"note","value":"a, \\"b\\"; c"}\n{"key":"zip","value":"007"}',
}
ENCODINGS = {
    "plain": str.encode,
    "bom": lambda text: text.encode("utf-8-sig"),
    "powershell": lambda text: ("\ufeff" + text.replace("\n", "\r\n")).encode("utf-16-le"),
    "utf-16-be": lambda text: ("\ufeff" + text).encode("utf-16-be"),
    "cr": lambda text: text.replace("\n", "\r").encode(),
    "gzip": lambda text: gzip.compress(text.encode("utf-16")),
}
TABLES = {
    "semicolons": 'key;value\ncity;Zürich 🙂\nnote;"a, ""b""; c"\nzip;007\n',
    "tabs": 'key\tvalue\ncity\tZürich 🙂\nnote\ta, "b"; c\nzip\t007\n',
    "sep": 'sep=:\nkey:value\ncity:Zürich 🙂\nnote:a, "b"; c\nzip:007\n',
    "title": '"Settings; 2026,\n,\n' + CSV,
    "empty-rows": CSV.replace("\n", "\n,\n\n"),
    "header": CSV.replace("key,value", '" Key ", VALUE\u00a0'),
    "order": 'TTL,value,key,\n,Zürich 🙂,city,\n,"a, ""b""; c",note,\n,007,zip\n',
}
HEADER = {"cluster_id": 1, "revision": 4}
ITEM = {"id": {"S": "a"}}
SCAN = {"Items": [ITEM], "Count": 1, "ScannedCount": 1}
ENTRY = {"key": "L2E=", "mod_revision": 2, "value": "MQ=="}
OTHER_STORES = {
    "a watch": {"Header": HEADER, "Events": [{"kv": ENTRY}]},
    "stream of etcd": {"result": {"header": HEADER, "created": True}},
    "another request than a get": {"header": HEADER, "succeeded": True},
    "a part of a response of etcd": [ENTRY],
    "keys and values are base64": {"key": "Zm9v", "value": "YmFy"},
    "--count-only": {"count": "3", "header": HEADER},
    "--keys-only": {"header": HEADER, "kvs": [{**ENTRY, "value": ""}], "count": "1"},
    "--min-mod-rev": {"header": HEADER, "kvs": [ENTRY], "count": 2},
    "v2 API": {"action": "get", "node": {"dir": True, "nodes": [{"key": "/a", "value": "1"}]}},
    "HTTP gateway": {"message": "etcdserver: key is not provided", "code": 3},
    "-w fields": '"ClusterID" : 1\n"Count" : 0\n',
    "-w protobuf": "\n\x02\x08\x01",
    "--hex": "\\x2f\\x61\n\\x31\n",
    "consul kv export": "app/a:1\napp/b:2\n",
    "-detailed": "CreateIndex      12\nKey              a\n",
    "Consul transaction": {"Results": [{"KV": {"Key": "a", "Flags": 0, "Value": "MQ=="}}], "Errors": None},
    "Consul entry": {"key": "a", "flags": 0, "value": "MQ=="},
    "Consul's ?keys": ["a", "b"],
    "this is DynamoDB JSON": {"Item": ITEM},
    "a DynamoDB item": ITEM,
    "without types": {"Items": [{"id": "a" * 70_000}], "Count": 1, "ScannedCount": 1},
    'the field "data" holds data of DynamoDB': {"data": SCAN},
    'the field "Attributes"': {"Attributes": ITEM},
    "manifest": {"itemCount": 1, "dataFileS3Key": "data/a.json.gz"},
    "incremental": {"Metadata": {"WriteTimestampMicros": {"N": "1"}}, "Keys": ITEM, "NewImage": ITEM},
    "DynamoDB Streams": {"Records": [{"dynamodb": {"Keys": ITEM}}]},
    "description": {"Table": {"KeySchema": []}},
    "Amazon Ion": '$ion_1_0 {Item:{id:"a"}}\n',
    "YAML": "- Count: 1\n  Items:\n  - id:\n      S: a\n",
    "--output text": "None\t1\t1\nKEY\tvalue\nVALUE\t1\n",
    "a table of the AWS CLI": "--------\n| Scan |\n",
    "append-only": "*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n",
    "output of redis-cli": '1) "name"\n2) "Ann"\n',
    "--quoted-json": {"city": "Z\\xc3\\xbcrich"},
    "dump of Redis": {"a": {"type": "string", "value": "1"}},
    "Parameter Store": {"Parameters": [{"Name": "/a", "Type": "String", "Value": "1"}]},
    "Secrets Manager": {"ARN": "arn", "Name": "a", "SecretString": "1"},
    "Vault": {"lease_duration": 0, "renewable": False, "data": {"data": {"a": "1"}}},
    "Kubernetes": {"apiVersion": "v1", "data": {"a": "MQ=="}, "kind": "Secret"},
}


def workbook():
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w") as archive:
        archive.writestr("xl/workbook.xml", "<workbook/>")
    return buffer.getvalue()


REJECTED = {
    "line 2: the text is not UTF-8": "key,value\ncity,Zürich\n".encode("cp1252"),
    "line 1: the text is not UTF-8": '{"key":"city","value":"Zürich"}'.encode("cp1252"),
    "save the file as UTF-8": '{"city":"Zürich"}'.encode("cp1252"),
    "xlsx": workbook(),
    "the text is not UTF-8": CSV.encode("utf-32"),
    "damaged UTF-16": CSV.encode("utf-16")[:-1],
    "gzip data is truncated": gzip.compress(CSV.encode())[:-6],
    "the format is unknown": "a,1\nb,2\n",
    'the column "tll" is unknown': "key,value,tll\na,1,5\n",
    'the column "value" occurs twice': "key,value,Value\na,1,5\n",
    "line 3: a quotation mark is not closed": 'key,value\na,1\nb,"2\nc,3\n',
    "column 3 has no name in the header; quote a value": "key,value\na,1,5\n",
    "line 3: the row has no cell": "key,value\na,1\nb\n",
    "line 3: the row repeats the header": "key,value\na,1\nkey,value\n",
    "row of totals": "key,value,ttl\na,1,60\nb,2,60\nTotal,,120\n",
    "Markdown code block": '```json\n{"a":1}\n```\n',
    "white space": "key,value\na ,1\n",
    "may separate thousands": "key;value;ttl\na;1;3.600\n",
    'entry 2, key "a": the key occurs earlier': '{"a":1,"a":2}',
    "the JSON is cut off": '{"a":1,"b":',
    "text follows the JSON document": '{\n"a":1}\n{"b":2}',
    "is ambiguous": '{\n"key":"a",\n"value":1\n}',
}


@pytest.mark.parametrize("encoding", ENCODINGS)
@pytest.mark.parametrize("form", CLEAN)
def test_encoding_does_not_change_the_records(kv, group, form, encoding):
    prefix = f"{form}/{encoding}/"
    run_import(kv, ENCODINGS[encoding](CLEAN[form]), "--prefix", prefix)
    assert values(group, prefix=prefix) == EXPECTED


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be"])
@pytest.mark.parametrize("form", CLEAN)
def test_utf16_without_a_mark_is_rejected(kv, group, form, encoding):
    result = run_import(kv, CLEAN[form].encode(encoding), "--prefix=unmarked/", code=2)
    assert "UTF-16 with a byte order mark" in result.stderr
    assert values(group, prefix="unmarked/") == {}


@pytest.mark.parametrize("layout", TABLES)
def test_layout_of_a_table_does_not_change_the_records(kv, group, layout):
    result = run_import(kv, TABLES[layout], "--prefix", f"{layout}/")
    assert values(group, prefix=f"{layout}/") == EXPECTED
    assert ("above the header is not imported: Settings; 2026" in result.stderr) == (layout == "title")


@pytest.mark.parametrize("cause", REJECTED)
def test_rejection_names_the_cause(kv, group, cause):
    assert cause in run_import(kv, REJECTED[cause], "--prefix=rejected/", code=2).stderr
    assert values(group, prefix="rejected/") == {}


def test_table_has_ttls_line_breaks_and_ignored_columns(kv, group):
    table = 'key,Comment,value,ttl\r\na,x,"1\r\n2",3600\r\nb,,,2h\r\nc,, 3,\r\n'
    result = run_import(kv, table, "--prefix=ttl/", "--ignore-column=comment", "-ojson")
    assert (counts(result), values(group, prefix="ttl/")) == ((3, 0, 0), {"a": "1\r\n2", "b": "", "c": " 3"})
    assert 3300 < ttl(group, "ttl/a") <= 3600 < ttl(group, "ttl/b")
    assert ttl(group, "ttl/c") is None


def test_whole_numbers_may_have_an_exponent(kv, group):
    valid = ["1.800E+03", "1,80E+03", "18e2", "0.18E4", "180000E-02"]
    invalid = ["1.8005E+03", "-1.8E+03", "1E+30", "1E+99999", "1E-400", "E3", "1E", "1,800", "1,000", "1.000", "1.8.0E3"]
    table = "key;value;ttl\n" + "".join(f"{number};b;{text}\n" for number, text in enumerate(valid + invalid)) + "never;b;0.00E+00\n"
    assert counts(run_import(kv, table, "--prefix=exponent/", "--skip-invalid", "-ojson", code=8)) == (len(valid) + 1, 0, len(invalid))
    lines = '{"key":"a","value":"b","ttl":1.8e3,"timestamp":1.7E12}\n{"key":"old","value":"b","expires_at":1.7e+12}\n'
    assert counts(run_import(kv, lines, "--prefix=exponent/", "-ojson")) == (1, 1, 0)
    assert all(1500 < ttl(group, f"exponent/{key}") <= 1800 for key in ["a", *range(len(valid))])
    assert ttl(group, "exponent/never") is None
    assert "not seconds" in run_import(kv, '{"key":"a","value":"b","expires_at":9e9}', code=2).stderr
    consul = '[{"key":"flags","flags":1e3,"value":"MQ=="},{"key":"rounded","flags":9.007199254740993e15,"value":"MQ=="}]'
    assert counts(run_import(kv, consul, "--prefix=exponent/", "--skip-invalid", "-ojson", code=8)) == (1, 0, 1)
    assert group.item("exponent/flags")["meta"] == {"consul-flags": "1000"}


def test_json_dump_of_redis_is_named_in_each_layout(kv, group):
    entries = [
        {"key": "a", "ttl": -1, "value": "b", "type": "STRING"},
        {"key": "a", "event": "scan", "type": "json", "value": "{}"},
        {"db": 0, "key": "a", "type": "set", "members": ["b"]},
        {"key": "a", "value": "b " * 40_000, "type": "STRING"},
    ]
    sources = [[write([entry, entry])] for entry in entries for write in (ndjson, json.dumps)]
    sources += [[json.dumps(entries), "--from=json"], [json.dumps({"a": {"type": "HASH", "ttl": -1, "value": {}}})]]
    for source in sources:
        message = run_import(kv, *source, "--prefix=dump/", code=2).stderr
        assert "a JSON dump of Redis" in message
        assert "redis://" in message
    assert values(group, prefix="dump/") == {}


def test_spaces_after_delimiters_follow_the_header(kv, group):
    result = run_import(kv, 'key, value\na, 1\nb, "2"\n', "--prefix=spaced/", "--skip-invalid", code=8)
    assert values(group, prefix="spaced/") == {"a": "1"}
    assert "line 3: a space precedes a quoted cell" in result.stderr


def test_json_keeps_its_digits(kv, group):
    run_import(kv, '{"n": [12345678901234567890.10, 1e400], "list": ["a"], "null": null, "text": "1"}', "--prefix=digits/")
    assert group.request("GET", "keys/digits/n").text == "[12345678901234567890.10,1e400]"
    assert [record["kind"] for record in stored(group, prefix="digits/").values()] == ["json", "json", "json", "string"]


@pytest.mark.parametrize("cause", OTHER_STORES)
def test_output_of_another_store_is_named(kv, group, cause):
    content = OTHER_STORES[cause] if isinstance(OTHER_STORES[cause], str) else json.dumps(OTHER_STORES[cause])
    assert cause in run_import(kv, content, "--skip-invalid", f"--prefix={cause}/", code=2).stderr
    assert values(group, prefix=f"{cause}/") == {}


@pytest.mark.parametrize("encode", [base64.b64encode, base64.encodebytes])
@pytest.mark.parametrize("repeats", [1, 20_000])
def test_array_of_base64_values_needs_a_format(kv, group, encode, repeats):
    encoded, prefix = encode(b"hello" * repeats).decode(), f"{encode.__name__}/{repeats}/"
    content = json.dumps([{"value": encoded, "key": "a"}, {"key": "b", "value": ""}])
    message = run_import(kv, content, "--dry-run", code=2).stderr
    for form, value in [("consul", "hello" * repeats), ("json", encoded)]:
        assert f"--from {form}" in message
        run_import(kv, content, "--from", form, "--prefix", prefix + form)
        assert values(group, prefix=prefix + form) == {"a": value, "b": ""}


def test_flags_of_a_later_entry_identify_consul(kv, group):
    run_import(kv, '[{"key":"a","value":"MQ=="},{"key":"b","flags":1,"value":"Mg=="}]', "--prefix=flags/", "--skip-invalid")
    assert values(group, prefix="flags/") == {"a": "1", "b": "2"}


def test_from_overrides_only_an_uncertain_format(kv, group):
    assert "--from dynamodb" in run_import(kv, json.dumps(SCAN), "--from=json", code=2).stderr
    assert "--from etcd" in run_import(kv, json.dumps({"header": HEADER, "kvs": [ENTRY]}), "--from=json", code=2).stderr
    assert "response of etcd" in run_import(kv, json.dumps([ENTRY]), "--from=consul", code=2).stderr
    run_import(kv, json.dumps(ITEM), "--from=json", "--prefix=from/")
    assert values(group, prefix="from/") == ITEM


def test_similar_data_is_not_taken_for_a_store(kv, group):
    objects = [{"items": [{"id": 1}], "count": 1}, {"Item": "a", "Count": 2}, {"a": {"n": "1"}}, {"path": "C:\\xdata"}, {"kvs": "a"}]
    objects += [{"a": {"type": "String", "value": "b"}}, {"key": "a", "type": "string"}]
    cases = [(json.dumps(records), records) for records in objects]
    for value in [SCAN, ITEM, [ITEM], [{"Item": ITEM}], {"S": "a"}, {"S": "a" * 70_000}, "Z\\xc3\\xbc", ""]:
        cases += [(write([{"value": value, "key": "a"}]), {"a": value}) for write in (ndjson, json.dumps)]
    cases.append(('{"key":"user","value":"test"}', {"user": "test"}))
    cases.append(('[{"key":"a","value":"test"},{"key":"b","value":"x"}]', {"a": "test", "b": "x"}))
    for number, (content, expected) in enumerate(cases):
        run_import(kv, content, f"--prefix=similar/{number}/")
        assert values(group, prefix=f"similar/{number}/") == expected


def test_flag_of_another_format_is_rejected(kv):
    assert "redis://" in run_import(kv, '{"a":1}', "--match=a*", code=2).stderr
    assert "for DynamoDB" in run_import(kv, '{"a":1}', "--from=json", "--key-attribute=a", code=2).stderr
