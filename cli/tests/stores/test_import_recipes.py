"""The jq command in the message about a refused file converts that file."""

import json
import re
import shlex
import subprocess

from harness.cli.imports import run_import, values

DOCUMENTS = [
    ({"action": "get", "node": {"dir": True, "nodes": [{"key": "d", "dir": True, "nodes": [{"key": "a", "value": "1"}]}]}}, 0, "1"),
    ({"key": "a", "flags": 0, "value": "MQ=="}, 0, "1"),
    ({"Items": [{"id": "a", "n": 1}], "Count": 1, "ScannedCount": 1}, 0, {"id": "a", "n": 1}),
    ({"Item": {"id": "a"}}, 0, {"id": "a"}),
    ({"Parameters": [{"Name": "a", "Type": "String", "Value": "1"}]}, 0, "1"),
    ({"ARN": "arn", "Name": "a", "SecretString": "1"}, 0, "1"),
    ({"lease_duration": 0, "renewable": False, "data": {"data": {"a": "1"}}}, 0, "1"),
    ({"apiVersion": "v1", "data": {"a": "1"}, "kind": "ConfigMap"}, 0, "1"),
    ({"apiVersion": "v1", "data": {"a": "/w=="}, "kind": "Secret"}, 1, b"\xff"),
]


def test_suggested_command_converts_the_file(kv, group):
    for number, (document, choice, expected) in enumerate(DOCUMENTS):
        recipe = re.findall(r"`(jq .*?)`", run_import(kv, json.dumps(document), code=2).stderr)[choice]
        run_import(kv, subprocess.check_output([*shlex.split(recipe), kv.home / "source"]), f"--prefix={number}/")
        assert values(group, prefix=f"{number}/") == {"a": expected}
