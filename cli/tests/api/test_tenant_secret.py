"""`-t` with `--endpoint`: the Tenant and its Secrets are on a real API server, and the member is a local process."""

import pytest
from harness.cli.statuses import ready_pod
from harness.kubernetes import core, resource

PASSWORD = "correct horse battery"


def tenant(name):
    status = {
        "tenantName": "acme",
        "endpoint": "http://demo.invalid:8080/api/v1/tenants/acme",
        "credentialsSecret": "acme-token",
        "grants": [{"name": "admin", "state": "Active", "secretName": "acme-admin"}],
    }
    return resource("Tenant", name, {"clusterRef": {"name": "demo"}}, status)


def rule(verb, plural, *names):
    rule = {"apiGroups": ["kvfleet.dev" if plural == "tenants" else ""], "resources": [plural], "verbs": [verb]}
    return {**rule, "resourceNames": names} if names else rule


@pytest.fixture
def account(kv_as, api, namespace, group):
    """Returns kubectl-kv as an account with the given rules, or as the administrator."""
    secrets = [
        core("Secret", name, stringData={"token": group.token(grant=grant)})
        for name, grant in [("acme-token", None), ("acme-admin", "admin")]
    ]
    api.apply(namespace, tenant("shop"), *secrets)
    return lambda rules=None: kv_as(rules).with_env(KVFLEET_ENDPOINT=group.members[0].url)


def test_credential_is_the_grant_then_a_token_then_the_session_then_the_secret(account, group):
    kv = account()
    kv("put", "a", "x", "-t", "shop")
    assert group.request("GET", "keys/a").text == "x"
    assert kv.subject("-t", "tenant.kvfleet.dev/shop") == "tenant"
    for arguments in [("whoami",), ("get", "a"), ("del", "a", "--dry-run", "--ignore-not-found")]:
        assert "the only one is admin" in kv(*arguments, "--grant", "absent", code=3).stderr
    kv("user", "add", "ada", "--allow", "r", "--password-stdin", "--grant", "admin", stdin=PASSWORD)
    kv("login", "ada", "--password-stdin", "-t", "shop", stdin=PASSWORD)
    assert kv.subject("-t", "shop") == "user:ada"
    assert account([rule("get", "tenants")]).subject("-t", "shop") == "user:ada"
    assert kv.with_env(KVFLEET_TOKEN=group.token()).subject("--grant", "admin") == "grant:admin"
    kv("user", "rm", "ada", "--yes", "--grant", "admin")
    assert "session has ended" in kv("put", "a", "y", "-t", "shop", code=5).stderr
    kv("logout", "-t", "shop")
    assert kv.subject("-t", "shop") == "tenant"


def test_only_tenant_is_the_default(api, namespace, account):
    kv = account()
    assert kv.subject("--grant", "admin") == "grant:admin"
    forwarded = kv.with_env(KVFLEET_ENDPOINT=None)
    assert "KvCluster demo has no ready member" in forwarded("get", "a", code=6).stderr
    api.apply(namespace, resource("Tenant", "new", {"clusterRef": {"name": "demo"}}))
    assert "2 Tenants (new, shop); choose one with -t NAME" in forwarded("get", "a", code=2).stderr
    assert "Tenant new is not ready" in kv("get", "a", "-t", "new", code=6).stderr
    assert namespace in kv("get", "a", "-t", "absent", code=3).stderr
    with api.namespace() as empty:
        assert "has no Tenant" in forwarded("get", "a", "-n", empty, code=3).stderr


def test_each_missing_right_is_named(api, namespace, account):
    api.apply(namespace, core("ServiceAccount", "default"), ready_pod("demo-s0-0", "demo"))
    get_tenant, get_secret = rule("get", "tenants", "shop"), rule("get", "secrets", "acme-token")
    kv = account([get_tenant, get_secret])
    kv("put", "a", "x", "-t", "shop")
    for command, arguments, right in [
        (account([get_secret]), ("-t", "shop"), "get tenants.kvfleet.dev"),
        (account([get_tenant]), ("-t", "shop"), "get secrets"),
        (kv, ("-t", "shop", "--grant", "admin"), "get secrets"),
        (kv.with_env(KVFLEET_ENDPOINT=None), (), "list tenants.kvfleet.dev"),
        (kv.with_env(KVFLEET_ENDPOINT=None), ("-t", "shop"), "list pods"),
        (
            account([get_tenant, get_secret, rule("list", "pods")]).with_env(KVFLEET_ENDPOINT=None),
            ("-t", "shop"),
            "get and create pods/portforward",
        ),
    ]:
        assert f'permission to {right} in namespace "{namespace}"' in command("get", "a", *arguments, code=5).stderr
