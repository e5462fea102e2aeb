"""The examples of the Python client's README work with the client of this checkout."""

import re

import pytest
from harness.member import with_tenants


@pytest.fixture
def fresh_member():
    with with_tenants() as started:
        yield started


def test_readme_works_as_printed(manual, fresh_member, monkeypatch, capsys):
    blocks = re.findall(r"^```python\n(.*?)^```", (manual / "clients/python/README.md").read_text(), re.MULTILINE | re.DOTALL)
    assert blocks
    monkeypatch.setenv("KVFLEET_ENDPOINT", fresh_member.endpoint("acme"))
    monkeypatch.setenv("KVFLEET_TOKEN", fresh_member.tokens["acme"])
    monkeypatch.setenv("ADMIN_ENDPOINT", fresh_member.endpoint("team"))
    monkeypatch.setenv("ADMIN_TOKEN", fresh_member.tokens["team.admin"])

    for block in blocks:
        exec(compile(block, "README.md", "exec"), {})  # noqa: S102 (the README is the program under test)

    printed = capsys.readouterr().out
    for expected in ["key-exists 409", "took the lock: True", "0 0 acme\n", "user:ada\n['user.delete'"]:
        assert expected in printed, printed
