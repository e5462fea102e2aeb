"""A tenant that is removed from `--tenants` loses its access, and keeps its data."""

from harness.programs import wait_for
from harness.redis_group import RedisGroup


def restart(group, member, without=()):
    member.kill()
    group.start(member, group.command(member, without))
    member.wait_for("readiness", lambda: group.readiness(member).is_success)


def read(group, tenant, member=None):
    """Repeats the request during an election."""
    response = wait_for("a leader", lambda: (found := group.request("GET", "keys/a", tenant, member)).status_code < 500 and found)
    return response.text if response.is_success else response.json()["code"]


def test_removed_tenant_is_suspended_until_it_is_declared_again(tmp_path):
    with RedisGroup(tmp_path, tenants=[{"name": "kept"}, {"name": "removed"}]) as group:
        by_admin = group.new_tenant().name
        names = ("kept", "removed", by_admin)
        for name in names:
            assert group.request("PUT", "keys/a", name, content=name).is_success
        first, second, _ = group.members
        old_token = group.token("removed", "admin")

        removed = group.tenants.pop()
        group.write_tenants()
        restart(group, first, without=("tenants", "signing-key", "credentials-dir"))
        assert [read(group, name) for name in names] == list(names), "a member without a file changes nothing"

        restart(group, second)
        for member in group.members:
            assert [read(group, name, member) for name in names] == ["kept", "tenant-suspended", by_admin]
        assert "suspended the tenant" in second.log.read_text()

        group.tenants.append(removed)
        group.write_tenants()
        restart(group, first)
        assert (read(group, "removed"), group.token("removed", "admin")) == ("removed", old_token)
