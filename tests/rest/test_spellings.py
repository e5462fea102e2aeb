"""Durations, quantities, times, booleans and file encodings, as people and their tools write them."""

import re
import subprocess
from datetime import datetime, timedelta, timezone
from email.utils import parsedate_to_datetime

import pytest
from harness import member as members
from harness.group import Group
from harness.programs import TIMEOUT
from kvfleet import Client


@pytest.fixture(scope="module")
def http(tmp_path_factory):
    flags = ("--dev=True", "--history-retention=0.5d", "--disk-reserve=15.5Mi")
    with members.alone(tmp_path_factory.mktemp("spellings"), *flags) as member, member.http("demo") as client:
        yield client


def expiry(http, key):
    text = http.get(f"/keys/{key}").headers["KV-Expires"]
    return datetime.strptime(text if "." in text else text.replace("Z", ".0Z"), "%Y-%m-%dT%H:%M:%S.%f%z")


@pytest.mark.parametrize(("ttl", "hours"), [("7d", 168), ("1w", 168), ("1.5h", 1.5), ("1d12h", 36), (5400.5, 1.5)])
def test_a_ttl_has_days_weeks_and_fractions(http, ttl, hours):
    put = http.put(f"/keys/query?ttl={ttl}", content="x", headers={"KV-Timeout": "0.5m"}).raise_for_status()
    http.post("/batch", json={"ops": [{"op": "put", "key": "body", "value": "x", "ttl": ttl}]}).raise_for_status()
    for key in ("query", "body"):
        lifetime = expiry(http, key) - parsedate_to_datetime(put.headers["Date"])
        assert round(lifetime / timedelta(minutes=30)) == hours * 2


@pytest.mark.parametrize("form", ["%Y-%m-%dT%H:%M:%S+01:00", "%Y-%m-%d %H:%M:%S%z", "%Y-%m-%dT%H:%M+01"])
def test_a_time_has_an_unescaped_offset(http, form):
    wanted = (datetime.now(timezone(timedelta(hours=1))) + timedelta(days=1)).replace(second=0, microsecond=0)
    http.put(f"/keys/offset?expires_at={wanted.strftime(form)}", content="x").raise_for_status()
    assert expiry(http, "offset") == wanted


@pytest.mark.parametrize(("yes", "no"), [("True", "False"), ("TRUE", "FALSE"), (1, 0), ("yes", "no")])
def test_a_boolean_has_the_common_spellings(http, yes, no):
    http.put("/keys/flag", content="x").raise_for_status()
    for spelling, meaning in ((yes, True), (no, False)):
        (item,) = http.get(f"/keys?prefix=flag&keys_only={spelling}").raise_for_status().json()["items"]
        assert ("value" in item or "value_base64" in item) != meaning
        put = {"op": "put", "key": "flag", "value": "x", "if": {"exists": spelling}}
        assert http.post("/batch", json={"atomic": yes, "ops": [put]}).status_code == (200 if meaning else 412)


def test_an_empty_boolean_deletes_nothing(http):
    assert http.delete("/keys?all=").status_code == 400


def configured_by_file(directory):
    """Returns a group of one member that is not started, and the command that starts it from node.yaml."""
    group = Group(directory, grant=None, program=members.program(directory))
    group.certs = directory
    group.write_files()
    (directory / "tenants.yaml").write_text("# Zoë's\ntenants:\n- {name: acme, quota: {storage: 1.5Mi}, ttl: {default: 7d}}\n")
    settings = group.settings(group.members[0]) | {"bootstrap": "yes"}
    fields = {re.sub("-(.)", lambda found: found[1].upper(), flag): value for flag, value in settings.items()}
    (directory / "node.yaml").write_text("".join(f"{field}: {value}\n" for field, value in fields.items()))
    return group, [*group.program, f"--config={directory}/node.yaml"]


FILES = ("node.yaml", "tenants.yaml", "jwks.json", "jwt.pem", "ca.crt", "tls.crt", "tls.key")


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_member_starts_from_files_saved_on_windows(tmp_path, encoding):
    group, command = configured_by_file(tmp_path)
    for name in FILES:
        (tmp_path / name).write_text((tmp_path / name).read_text(), encoding=encoding, newline="\r\n")
    with group.members[0].running(command):
        group.wait_until_serving()
        for name, text in (("endpoint", group.endpoint()), ("token", group.token())):
            (tmp_path / "tokens" / name).write_text(f"{text}\r\n", encoding=encoding)
        with Client.from_secret(tmp_path / "tokens").repeating(TIMEOUT) as client:
            assert client.put("a", "1").revision > 0


@pytest.mark.parametrize(("name", "encoding"), [*((name, "utf-16-le") for name in FILES), (FILES[1], "cp1252"), (FILES[1], "utf-32")])
def test_another_encoding_is_rejected_with_its_file(tmp_path, name, encoding):
    _, command = configured_by_file(tmp_path)
    (tmp_path / name).write_text((tmp_path / name).read_text(), encoding=encoding)
    ended = subprocess.run(command, check=False, capture_output=True, text=True, timeout=TIMEOUT)
    message = ended.stderr.splitlines()[-1]
    assert ended.returncode != 0
    assert name in message
    assert "text in line 1: save it as UTF-8, or as UTF-16 with a byte order mark" in message
    assert "permissions" not in message
