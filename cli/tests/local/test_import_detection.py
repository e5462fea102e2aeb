"""A file of another store is read, or refused with the name of its format."""

import base64
import json

import pytest
from harness.cli.imports import ndjson, run_import, values

pytestmark = pytest.mark.usefixtures("shared_group")
HEADER = {"cluster_id": 1, "revision": 4}
ITEM = {"id": {"S": "a"}}
SCAN = {"Items": [ITEM], "Count": 1, "ScannedCount": 1}
ENTRY = {"key": "L2E=", "mod_revision": 2, "value": "MQ=="}
REFUSED = {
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


@pytest.mark.parametrize("cause", REFUSED)
def test_output_of_another_store_is_named(kv, group, cause):
    content = REFUSED[cause] if isinstance(REFUSED[cause], str) else json.dumps(REFUSED[cause])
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
