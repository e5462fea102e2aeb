"""The accounts and backups that each release has written (tests/compat/make-data) work in this version, at the time of their recording."""

import json

import pytest
from compat import accounts
from compat.lone_member import Member
from compat.recording import as_recorded
from compat.release_group import FORMATION, PROVISIONING
from harness.programs import RELEASES, built

# Earlier releases have neither.
pytestmark = pytest.mark.parametrize("release", [version for version in RELEASES if version not in ("0.1.0", "0.2.0")])


def test_users_tokens_and_sessions_keep_their_rights(unpack, tmp_path):
    recorded = unpack("data")
    member = Member(built("kvnode"), tmp_path, "tenants: []", f"--cluster-id={recorded['cluster']}")
    (tmp_path / "certs/jwks.json").write_text(json.dumps(recorded["jwks"]))
    (tmp_path / "certs/token.key").write_text(recorded["tokenKey"])
    (tmp_path / "tokens").mkdir()
    (tmp_path / "tokens/kinds.admin.token").write_text(recorded["credentials"]["admin grant"])
    with member.started(without=FORMATION + PROVISIONING):
        found = accounts.read(member, recorded["credentials"])
    assert as_recorded(found, recorded["accounts"]) == recorded["accounts"]
    assert (found["rows live access_token"], found["log refreshed refresh_token"], found["log revoked token"]) == ([200, 403], 200, [401, 401])


@pytest.mark.parametrize(("repository", "point"), [("plain", 0), ("plain", 1), ("encrypted", 1)])
def test_backup_is_restored_into_a_new_cluster(unpack, tmp_path, repository, point):
    recorded = unpack("backup")["points"][point]
    member = Member(built("kvnode"), tmp_path, (tmp_path / "tenants.yaml").read_text())
    with member.started(without=PROVISIONING):
        member.kvbackup("restore", f"--repository={repository}", "--identity=identity.txt", f"--time={recorded['time']}")
    with member.started(without=FORMATION):
        for tenant, records in recorded["records"].items():
            assert records and as_recorded(member.records(tenant), records) == records
        assert accounts.login(member, "rows").status_code == 200
