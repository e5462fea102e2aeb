"""What a member without Kubernetes protects with no setting: its files, and the traffic of clients that have its CA."""

import os
import ssl
import stat

import httpx
import pytest
from harness.group import Group


@pytest.fixture(autouse=True)
def usual_umask():
    previous = os.umask(0o022)
    yield
    os.umask(previous)


def mode(path):
    return stat.S_IMODE(path.stat().st_mode)


def test_new_data_directory_and_tokens_are_private(tmp_path):
    with Group(tmp_path) as group:
        assert group.request("PUT", "keys/key", content="secret").is_success
    for directory in (tmp_path / "a", tmp_path / "tokens"):
        assert mode(directory) == 0o700
        assert [path for path in directory.rglob("*") if mode(path) & 0o077] == []


@pytest.mark.parametrize(
    ("before", "after"),
    [(0o755, 0o700), (0o2775, 0o2770), (0o1777, 0o1777)],
    ids=["earlier_release", "fs_group", "shared"],
)
def test_existing_data_directory_becomes_private(tmp_path, before, after):
    with Group(tmp_path) as group:
        (member,), data = group.members, tmp_path / "a"
        assert group.request("PUT", "keys/key", content="secret").is_success
        member.kill()
        own = [data / name for name in ("raft", "sm", "history", "certs", "damaged-1", "removed-1")]
        for directory in (*own, data / "other"):
            directory.mkdir(exist_ok=True)
            directory.chmod(0o755)
        data.chmod(before)

        group.resume(member)
        assert mode(data) == after
        assert [path.name for path in own if mode(path) != 0o700] == [], "other users can read these directories"
        assert mode(data / "other") == 0o755
        assert group.request("GET", "keys/key").text == "secret"


def test_generated_certificates_serve_tls_and_plain_clients(tmp_path):
    with Group(tmp_path) as group:
        assert group.request("PUT", "keys/key", content="value").is_success
        url = f"{group.endpoint().replace('http:', 'https:')}/keys/key"
        trust = ssl.create_default_context(cafile=group.certs / "data-ca.crt")
        response = httpx.get(url, headers={"Authorization": f"Bearer {group.token()}"}, verify=trust, trust_env=False)
        assert response.text == "value"
