"""The Python client reads the token file of a mounted Secret again after a 401."""

import pytest

from kvfleet import Client, Operation, Refused

CALLS = {
    "put": lambda client: client.put("rotated", "1"),
    "repeating": lambda client: client.repeating(10).add("rotated-counter", 1),
    "changes": lambda client: next(client.changes(initial=True)),
    "export": lambda client: list(client.export_records()),
    "import": lambda client: client.import_records([Operation.put("rotated", "2")]),
}


@pytest.fixture
def secret(member, tmp_path):
    (tmp_path / "endpoint").write_text(member.endpoint("acme"))
    (tmp_path / "token").write_text("revoked")
    with member.client("acme") as client:
        client.put("rotated", "0")
    return tmp_path


@pytest.mark.parametrize("call", CALLS)
def test_a_rotated_token_is_used(member, secret, call):
    with Client.from_secret(secret) as client:
        with pytest.raises(Refused, match="token-invalid"):
            CALLS[call](client)
        (secret / "token").write_text(member.tokens["acme"] + "\n")
        assert CALLS[call](client)


@pytest.mark.parametrize("damage", [lambda file: file.unlink(), lambda file: file.write_text("")], ids=["missing", "empty"])
def test_an_unusable_token_file_leaves_the_refusal(secret, damage):
    with Client.from_secret(secret) as client:
        damage(secret / "token")
        with pytest.raises(Refused, match="token-invalid"):
            client.get("rotated")
