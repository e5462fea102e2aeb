"""The password of a grant works on both ports of every shard, and only for its tenant."""

import hmac
import secrets
from dataclasses import replace

from harness.redis_wire import Wire, kinds
from harness.shards import ACCESS, checked


def hashed(tenant, password):
    return hmac.digest(tenant.name.encode(), password.encode(), "sha256").hex()


def put_hashes(shard, tenant, *hashes, **fields):
    rules = [{"scopes": ["read", "write"], "prefix": "k"}]
    grants = [{"name": f"app{index}", "holder": {"password": one}, "rules": rules, **fields} for index, one in enumerate(hashes)]
    body = shard.report(tenant.name)["config"] | {"access": ACCESS | {"passwordGrants": grants}}
    return shard.admin("PUT", f"tenants/{tenant.name}", json=body)


def with_password(shard, tenant, **fields):
    """Returns the tenant with a new password in place of its tokens."""
    password = f"{tenant.name}_{secrets.token_hex(16)}"
    checked(put_hashes(shard, tenant, hashed(tenant, password), **fields))
    return replace(tenant, token=password, admin_token=password)


def test_password_works_through_every_shard_before_and_after_a_move(shards, tenant):
    app = with_password(shards[0], tenant)
    # Passwords are reported in a field of their own.
    assert shards[0].report(app.name)["access"]["grants"] == ACCESS["grants"]
    for target in (None, 1):
        if target:
            shards.move(app.name, target)
        for caller in map(app.through, shards.shards):
            caller.put(k="1")
            assert caller.request("GET", "/api/v1/tenants/@me/keys/k").text == "1"
            assert checked(caller.request("GET", "/api/v1/whoami"))["subject"] == "grant:app0"
            assert caller.request("GET", "keys/outside").status_code == 403
            for login in ("AUTH", "AUTH default", f"AUTH {app.name}", "HELLO 2 AUTH default"):
                assert kinds(Wire(caller, login=False).pipeline(f"{login} {app.token}", "GET k", "GET outside"))[1:] == [b"1", "-NOPERM"]


def test_password_opens_no_other_tenant_and_reveals_none(shards, tenant):
    app, other, expired = with_password(shards[0], tenant), shards.new_tenant(), with_password(shards[0], shards.new_tenant(), expiresAt=1)
    checked(put_hashes(shards[0], other, hashed(app, app.token)))
    attempts = [(other.name, app.token), ("absent", app.token), (app.name, app.token + "0"), (expired.name, expired.token)]
    attempts += [("@me", f"absent_{secrets.token_hex(16)}"), ("@me", secrets.token_hex(16))]
    refusals = set()
    for caller in map(app.through, shards.shards[:2]):
        for name, password in attempts:
            # The connection remembers this request's password.
            caller.put(k="1")
            response = caller.request("GET", f"/api/v1/tenants/{name}/keys/k", password)
            reply = Wire(caller, login=False)("AUTH", name.replace("@me", "default"), password)
            assert (response.status_code, kinds([reply])) == (401, ["-WRONGPASS"]), name
            refusals.add((response.json()["detail"], reply))
    assert len(refusals) == 1
    assert Wire(app)("AUTH", shards.new_tenant(1).name, app.token) == reply


def test_reused_password_reaches_the_tenant_that_is_named(shards, tenant):
    app, other = with_password(shards[0], tenant), shards.new_tenant()
    checked(put_hashes(shards[0], other, hashed(other, app.token)))
    app.put(k="own")
    other.put(k="other")
    assert [app.request("GET", f"/api/v1/tenants/{name}/keys/k").text for name in ("@me", other.name, "@me")] == ["own", "other", "own"]
    assert Wire(app, login=False).pipeline(f"AUTH {other.name} {app.token}", "GET k") == ["+OK", b"other"]


def test_removed_password_loses_its_connections(shards, tenant):
    callers = list(map(with_password(shards[0], tenant).through, shards.shards[:2]))
    wires = list(map(Wire, callers))
    for caller in callers:
        caller.put(k="1")
    checked(put_hashes(shards[0], tenant))
    assert kinds(wire("GET k") for wire in wires) == ["-WRONGPASS"] * 2
    assert [caller.request("GET", "keys/k").status_code for caller in callers] == [401] * 2


def test_malformed_hash_is_refused_and_not_quoted(shards, tenant):
    for text in (secrets.token_hex(31), secrets.token_hex(32) + "0", "g" + secrets.token_hex(32)[1:]):
        response = put_hashes(shards[0], tenant, text)
        assert (response.status_code, "64 hexadecimal digits" in response.text, text in response.text) == (400, True, False)


def test_wrong_password_needs_no_quorum(new_shards):
    shards = new_shards(count=1, size=3)
    app = with_password(shards[0], shards.new_tenant())
    # A linearizable read shows that this member has the tenant.
    assert shards[0].report(app.name)
    for member in shards[0].members[1:]:
        member.kill()
    assert app.request("GET", "keys/k", app.token + "0", {"KV-Timeout": "1s"}).status_code == 401


def test_backup_omits_passwords_and_a_restore_keeps_those_in_force(site):
    app = with_password(site.shards[1], site.acme)
    app.put(k="1")
    site.back_up()
    printed = site.run("manifests", "--cluster=prod")
    assert ("admin" in printed.stdout, "app0" in printed.stdout + printed.stderr) == (True, False)
    app.put(k="2")
    site.run("restore")
    assert app.call("GET", "keys/k").text == "1"
