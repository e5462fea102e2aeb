"""The passwords of grants, on members without Kubernetes."""

import hmac
import json
import secrets
import subprocess

import pytest
from access.cluster import mount
from access.load import both_clients
from harness.group import Group
from harness.programs import TIMEOUT, built, output
from kvfleet import Client

PREFIXED = f"acme_{secrets.token_hex(16)}"
#: Its prefix is no tenant, and its last character is a quote.
PLAIN = f"other_{secrets.token_hex(16)}'"
SHORTEST, LONGEST = "acme_" + "abcdefgh" * 3, "acme_" + "abcdefgh" * 32
FILES = {
    "bom": f"\ufeff{PREFIXED}\r\n".encode(),
    "wide": f"{PLAIN}\r\n".encode("utf-16"),
    "short": SHORTEST.encode(),
    "long": LONGEST.encode(),
}


def group_with(directory, files, source=lambda name: {"file": name}, **options):
    for name, content in files.items():
        (directory / name).write_bytes(content)
    return Group(
        directory, [{"name": "acme", "grants": [{"name": name, "passwordFrom": source(name), "admin": True} for name in files]}], **options
    )


def test_clients_take_a_password_as_their_token_and_nothing_prints_it(tmp_path):
    passwords = dict(zip(FILES, (PREFIXED, PLAIN, SHORTEST, LONGEST), strict=True))
    with group_with(tmp_path, FILES) as group:
        group.members[0].wait_for("the passwords", lambda: "passwordGrants" in group.admin("GET", "tenants/acme").text)
        for name, password in passwords.items():
            with Client(group.endpoint(), password) as client:
                assert client.caller().subject == f"grant:{name}"
            assert f"grant:{name}" in output(built("kubectl-kv"), "whoami", "--endpoint", group.endpoint(), "--token-file", tmp_path / name)
        mount(tmp_path / "secret", {"endpoint": group.endpoint(), "token": f"{PLAIN}\n"})
        with both_clients(tmp_path / "secret") as exchange:
            exchange()
        printed = group.request("GET", "audit").text + output(built("kubectl-kv"), "status", "-o", "json", *group.admin_flags())
    printed += group.members[0].log.read_text() + output(built("kvnode"), "dump-log", "--values", "--data-dir", tmp_path / "a")
    assert '{"op":"password","hash":"(hidden)"}' in printed
    for password in passwords.values():
        assert password not in printed
        assert hmac.digest(b"acme", password.encode(), "sha256").hex() not in printed


def failed_start(group):
    group.write_files()
    done = subprocess.run(group.command(group.members[0]), capture_output=True, text=True, timeout=TIMEOUT, check=False)
    assert done.returncode != 0
    return done.stdout + done.stderr


@pytest.mark.parametrize(
    "password", [SHORTEST[:-1], LONGEST + "a", "abcdefg" * 9, f"{SHORTEST} a", f"{SHORTEST}é", "eyJhbGciOiJub25lIn0.eyJhIjoxfQ.c2ln"]
)
def test_weak_password_stops_the_start(tmp_path, password):
    printed = failed_start(group_with(tmp_path, {"app": password.encode()}))
    assert ("grants[1].passwordFrom.file: must hold a password of 24 to 256" in printed, password in printed) == (True, False), printed


@pytest.mark.parametrize("source", [SHORTEST, None, {"file": SHORTEST}, {"name": "app", "key": "password"}], ids=json.dumps)
def test_misplaced_password_is_not_quoted(tmp_path, source):
    printed = failed_start(group_with(tmp_path, {"app": b""}, lambda _: source))
    assert ("grants[1].passwordFrom" in printed, SHORTEST in printed) == (True, False), printed
