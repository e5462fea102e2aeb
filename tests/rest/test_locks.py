"""What the members offer to a lock: fenced writes, renewals beyond the rate limit, and rising numbers after a rebuild."""

import pytest
from harness.group import STABLE_LEADER, Group
from harness.programs import TIMEOUT, wait_for

TENANTS = [
    {"name": "acme", "grants": [{"name": "outsider", "rules": [{"scopes": ["read", "write"], "prefix": "work/"}]}]},
    {"name": "requests", "rateLimit": {"requestsPerSecond": 1, "burst": 1}},
    {"name": "bytes", "rateLimit": {"bytesPerSecond": "1Ki"}},
]


def wait_for_level(group):
    wait_for("level 11", lambda: all(group.admin("GET", "members", one).json().get("level") == 11 for one in group.members))


@pytest.fixture(scope="module")
def group(tmp_path_factory):
    with Group(tmp_path_factory.mktemp("group"), tenants=TENANTS, size=3, flags=[STABLE_LEADER]) as started:
        wait_for_level(started)
        yield started


def revision(response):
    return int(response.raise_for_status().headers["KV-Revision"])


def fenced(group, key, number, headers=None, **fields):
    body = {"if": [{"key": key, "create_revision": number}], "ops": [{"op": "add", "key": f"work/{key}", "add": 1}], **fields}
    return group.request("POST", "batch", json=body, headers=headers)


def test_fence_outlasts_renewals_but_not_its_record(group):
    first = revision(group.request("PUT", "keys/lock?ttl=1h", content="one"))
    group.request("PATCH", "keys/lock?ttl=1h").raise_for_status()
    group.request("PUT", "keys/lock?ttl=1h", content="one").raise_for_status()
    assert fenced(group, "lock", first).status_code == 200

    group.request("PATCH", "keys/lock?ttl=1s").raise_for_status()
    wait_for("the expiry", lambda: group.request("GET", "keys/lock").status_code == 404)
    assert fenced(group, "lock", first).status_code == 412
    assert fenced(group, "lock", 0).status_code == 200
    second = revision(group.request("PUT", "keys/lock", content="two"))
    for number, atomic in [(first, True), (first, False), (0, True)]:
        refused = fenced(group, "lock", number, atomic=atomic)
        assert (refused.status_code, refused.json()["code"], refused.json()["pointer"]) == (412, "precondition-failed", "/if/0")
    assert group.request("GET", "keys/work/lock").text == "2"

    for number, holds in [(first, False), (second, True)]:
        transaction = group.request("POST", "txn", json={"if": [{"key": "lock", "create_revision": number}]})
        assert transaction.json()["succeeded"] is holds
        release = group.request("POST", "batch", json={"ops": [{"op": "delete", "key": "lock", "if": {"create_revision": number}}]})
        assert release.status_code == (200 if holds else 412)


def test_fenced_update_is_checked_for_removed_fields(group):
    created = revision(group.request("PUT", "keys/document", json={"a": 1}))
    group.request("PUT", "keys/document", json={"a": 2}).raise_for_status()
    for value, number, status in [({"b": 1}, created, 400), ({"a": 3}, created + 1, 412), ({"a": 3}, created, 200)]:
        update = {"op": "update", "key": "document", "value": value, "if": {"create_revision": number}}
        assert group.request("POST", "batch", json={"ops": [update]}).status_code == status


def test_condition_needs_a_scope_on_its_key_and_exactly_one_field(group):
    denied = fenced(group, "secret", 1, {"Authorization": f"Bearer {group.token(grant='outsider')}"})
    assert (denied.status_code, denied.json()["pointer"]) == (403, "/if/0")
    both = group.request("POST", "batch", json={"if": [{"key": "a", "revision": 1, "create_revision": 1}], "ops": []})
    assert (both.status_code, both.json()["pointer"]) == (400, "/if/0")


@pytest.mark.parametrize("tenant", ["requests", "bytes"])
def test_renewal_passes_an_empty_bucket_on_every_member(group, tenant):
    leader, (follower, _) = group.leader(), group.followers()
    # This empties only the leader's buckets, so the leader rejects the follower's first renewal.
    current = revision(group.request("PUT", "keys/lock?ttl=1h", tenant, leader, content="x" * 200_000))
    statuses = []
    for member in [follower, leader] * 10:
        renewed = group.request("PATCH", "keys/lock?ttl=1h", tenant, member, {"KV-If-Revision": str(current)})
        current = revision(renewed)
        statuses.append((renewed.status_code, renewed.content))
    assert (204, b"") in statuses


def test_allowance_serves_only_renewals(tmp_path):
    with Group(tmp_path, tenants=[TENANTS[2]]) as alone:
        current = revision(alone.request("PUT", "keys/lock?ttl=1h", content="x" * 1_000_000))
        condition = {"KV-If-Revision": str(current)}
        for query, headers, body in [
            ("ttl=1h", {}, None),
            ("ttl=1h", {"If-Match": "*"}, None),
            ("ttl=0", condition, None),
            ("ttl=1h&timestamp=2025-01-01T00:00:00Z", condition, None),
            ("ttl=1h", condition, "value"),
            ("ttl=1h", condition, iter([b"chunked"])),
            ("ttl=1h", condition | {"Content-Type": "text/plain"}, None),
            ("ttl=1h", condition | {"KV-Meta-A": "1"}, None),
            ("ttl=1h", condition | {"Idempotency-Key": "k"}, None),
        ]:
            assert alone.request("PATCH", f"keys/lock?{query}", headers=headers, content=body).status_code == 429, (query, headers)
        renewed = alone.request("PATCH", "keys/lock?ttl=1h", headers={"If-Match": f'"{current}"', "Prefer": "return=representation"})
        assert (renewed.status_code, renewed.content) == (204, b"")


def test_rebuild_never_reuses_a_lost_revision(tmp_path):
    with Group(tmp_path, size=3) as trio:
        wait_for_level(trio)
        survivor, _ = trio.followers()
        kept = revision(trio.request("PUT", "keys/kept?ack=all", content="x"))
        survivor.kill()
        lost = revision(trio.request("PUT", "keys/lock", content="lost"))
        for member in trio.members:
            member.kill()

        trio.start(survivor)
        report = survivor.wait_for("the survivor", lambda: trio.admin("GET", "members", survivor).json())
        order = {"clusterId": trio.cluster_id, "survivor": report["id"], "term": 1_000_000_000}
        trio.admin("POST", "membership/rebuild", survivor, json=order).raise_for_status()
        survivor.process.wait(TIMEOUT)
        trio.start(survivor)
        survivor.wait_for("the new group", lambda: trio.serves(survivor))

        number = revision(trio.request("PUT", "keys/lock", content="new", headers={"If-None-Match": "*"}))
        assert number > lost + 900_000_000
        assert fenced(trio, "lock", lost).status_code == 412
        for resource in [f"changes?since={lost}", f"keys?key=kept&key=lock&revision={lost}"]:
            assert trio.request("GET", resource).json()["code"] == "revision-compacted", resource
        changes = trio.request("GET", f"changes?since={kept}").json()["changes"]
        assert [change["revision"] for change in changes] == [number]
