"""A forced promotion serves the tenants that it has. One that it may have missed is never served empty."""

import shutil
import subprocess

import pytest
from backups.site import REFUSED, Site, flip
from harness.group import Group
from harness.programs import TIMEOUT, built

TENANTS = [{"name": "acme"}, {"name": "other"}]


@pytest.fixture
def primary(tmp_path):
    with Site(tmp_path / "primary", tmp_path / "repository", TENANTS) as site:
        site.put("acme", key="of acme")
        site.put("other", key="of other")
        site.back_up()
        yield site


@pytest.fixture
def standby(tmp_path):
    with Group(tmp_path / "standby", tenants=(), grant=None) as group:
        yield group


def kvbackup(standby, *arguments):
    command = [built("kvbackup"), *arguments, *standby.backup_flags("restore")]
    return subprocess.run(command, env={}, capture_output=True, text=True, timeout=4 * TIMEOUT, check=False)


def restore(primary, standby, *flags):
    return kvbackup(standby, "restore", f"--repository={primary.repository}", f"--cluster-id={primary.cluster_id}", *flags)


def served_after_restart(standby):
    """Declares both tenants. Returns the response to a read of each one that has a token."""
    (member,) = standby.members
    member.kill()
    standby.tenants = TENANTS
    standby.write_tenants()
    standby.start(member)
    member.wait_for("readiness", lambda: standby.readiness(member).is_success)
    names = [tenant["name"] for tenant in TENANTS if standby.token_file(tenant["name"]).exists()]
    responses = {name: standby.request("GET", "keys/key", name) for name in names}
    return {name: response.text if response.is_success else response.status_code for name, response in responses.items()}


def damage_the_copy(directory):
    flip(*directory.glob("full/*/000000.*"))


def remove_the_manifest(directory):
    (manifest,) = directory.glob("full/*/manifest_*")
    manifest.unlink()


@pytest.mark.parametrize(
    ("fault", "remedy"),
    [(damage_the_copy, "restore"), (remove_the_manifest, "promote"), (shutil.rmtree, "abort")],
    ids=["damaged", "incomplete", "unnamed"],
)
def test_tenant_that_is_not_promoted_is_not_created_until_it_is_restored_or_given_up(primary, standby, tmp_path, fault, remedy):
    intact = shutil.copytree(primary.repository, tmp_path / "intact")
    fault(*primary.repository.glob("*/0/*/tenants/acme.*"))
    done = restore(primary, standby, "--standby=force")
    assert served_after_restart(standby) == {"other": "of other"}
    assert (done.returncode, "not promoted" in done.stderr) == (REFUSED, True), done.stderr
    assert "kvbackup abort" in standby.members[0].log.read_text()

    primary.repository = intact
    if remedy == "abort":
        done = kvbackup(standby, "abort", "standby")
    else:
        done = restore(primary, standby, "--tenant=acme" if remedy == "restore" else "--standby=force")
    assert done.returncode == 0, done.stderr
    assert served_after_restart(standby) == {"acme": 404 if remedy == "abort" else "of acme", "other": "of other"}
