"""The accounts and backups that each release has written (tests/compat/make-data) work in this version, at the time of their recording."""

import json
import subprocess
import sys
import time
from pathlib import Path

import pytest
from member import ROOT, program
from test_surface import RELEASES

sys.path.append(str(ROOT / "tests/compat"))

import accounts
from lone_member import Member

# Earlier releases have neither.
pytestmark = pytest.mark.parametrize("release", RELEASES[RELEASES.index("0.3.0") :])


@pytest.fixture
def unpack(release, tmp_path, monkeypatch):
    def unpack(name):
        recorded = json.loads((ROOT / "tests/compat" / release / f"{name}.json").read_text())
        subprocess.run(["tar", "-xzf", ROOT / "tests/compat" / release / f"{name}.tar.gz"], cwd=tmp_path, check=True)
        subprocess.run(["cc", "-shared", "-fPIC", "-o", tmp_path / "clock.so", Path(__file__).with_name("shifted_clock.c")], check=True)
        monkeypatch.setenv("KVFLEET_CLOCK_SHIFT", str(recorded["recordedAt"] + 1 - int(time.time())))
        monkeypatch.setenv("LD_PRELOAD", str(tmp_path / "clock.so"))
        return recorded

    return unpack


def as_recorded(found, recorded):
    """Drops the fields that later versions have added."""
    if isinstance(recorded, dict):
        return {name: as_recorded(found[name], value) for name, value in recorded.items()}
    if isinstance(recorded, list):
        return [as_recorded(*pair) for pair in zip(found, recorded, strict=True)]
    return found


def test_users_tokens_and_sessions_keep_their_rights(unpack, tmp_path):
    recorded = unpack("data")
    member = Member(Path(program(tmp_path)[0]), tmp_path, f"--cluster-id={recorded['cluster']}")
    (tmp_path / "certs/jwks.json").write_text(json.dumps(recorded["jwks"]))
    (tmp_path / "certs/token.key").write_text(recorded["tokenKey"])
    (tmp_path / "tokens").mkdir()
    (tmp_path / "tokens/kinds.admin.token").write_text(recorded["credentials"]["admin grant"])
    with member.running():
        found = accounts.read(member, recorded["credentials"])
    assert as_recorded(found, recorded["accounts"]) == recorded["accounts"]
    assert (found["rows live access_token"], found["log refreshed refresh_token"], found["log revoked token"]) == ([200, 403], 200, [401, 401])


@pytest.mark.parametrize(("repository", "point"), [("plain", 0), ("plain", 1), ("encrypted", 1)])
def test_backup_is_restored_into_a_new_cluster(unpack, tmp_path, repository, point):
    recorded = unpack("backup")["points"][point]
    member = Member(Path(program(tmp_path)[0]), tmp_path)
    with member.running(*member.bootstrap_flags()):
        member.wait_for_highest_level()
        member.kvbackup("restore", "transfer", f"--repository={repository}", "--identity=identity.txt", f"--time={recorded['time']}")
    with member.running(*member.tenant_flags()):
        member.wait_for_tokens()
        for tenant, records in recorded["records"].items():
            assert records and as_recorded(member.records(tenant), records) == records
        assert accounts.login(member, "rows")[0] == 200
