"""`failover` checks the status, writes one request, and never leaves it behind."""

import json
import signal

import pytest
from harness.cli.operated import await_note, finish, shard
from harness.kubernetes import VIEW
from harness.programs import wait_for


def reported(request, phase, message):
    return {**shard(), "switchover": {"request": request, "phase": phase, "message": message, "requestedAt": "2026-01-01T00:00:00Z"}}


def test_obstacles_in_status_are_named_before_any_write(kv, status_reader, prod):
    prod.maintain(fencedMembers=["prod-s0-1"])
    prod.report(shards=[shard(m2={"ready": False}), shard(1, m1={"voter": False}), shard(2, size=1), shard(3, primary=None)])
    version = prod.get()["metadata"]["resourceVersion"]
    for arguments, code, message in [
        ([], 2, "choose one with --shard"),
        (["--shard=9"], 3, "no shard 9"),
        (["--shard=0", "--to=prod-1"], 3, "one of prod-s0-0, prod-s0-1, prod-s0-2"),
        (["--shard=0", "--to=prod-s1-2"], 2, "member of shard 1"),
        (["--to=prod-s0-1"], 4, "prod-s0-1 is fenced"),
        (["--to=prod-s0-2"], 4, "prod-s0-2 is not ready"),
        (["--shard=0"], 4, "fencedMembers; prod-s0-2 is not ready"),
        (["--to=prod-s1-1"], 4, "not a voter"),
        (["--shard=2"], 4, "only member"),
        (["--shard=3"], 4, "no primary"),
    ]:
        assert message in kv("failover", *arguments, code=code).stderr
    assert "already the primary" in status_reader("failover", "prod", "--to", "pod/prod-s1-0").text
    assert prod.get()["metadata"]["resourceVersion"] == version

    prod.maintain(fencedMembers=None, hibernated=True)
    assert "is hibernated" in kv("failover", "--shard=1", code=4).stderr
    prod.maintain(hibernated=False, paused=True)
    assert "is paused" in kv("failover", "--shard=1", code=4).stderr
    prod.maintain(paused=False)
    assert "reconcile generation" in kv("failover", "--to=prod-s1-0", "--timeout=3s", code=6).stderr
    assert "switchover" not in prod.maintenance()


def test_view_only_account_is_told_the_missing_right(kv_as, prod, namespace):
    viewer = kv_as(VIEW)
    assert f'patch kvclusters.kvfleet.dev in namespace "{namespace}"' in viewer("failover", code=5).stderr


@pytest.mark.parametrize(("winner", "code"), [(2, 0), (1, 4)])
def test_only_the_requested_primary_is_a_success(kv, prod, winner, code):
    prod.maintain(switchover={"term": 3, "to": "prod-s0-1"})
    prod.report()
    with kv.background("failover", "--to=prod-s0-2", "-o", "json") as process:
        wait_for("the request", lambda: prod.maintenance()["switchover"] == {"shard": 0, "term": 7, "to": "prod-s0-2"})
        prod.report(shards=[shard(primary=winner, term=8)])
        stdout, stderr = finish(process, code)
    if code == 0:
        assert json.loads(stdout) == {"shard": 0, "previousPrimary": "prod-s0-0", "primary": "prod-s0-2", "term": 8}
    else:
        assert "is prod-s0-1, not prod-s0-2" in json.loads(stderr)["detail"]
    assert "switchover" not in prod.maintenance()


def test_refusal_of_an_earlier_equal_request_is_not_reported_again(kv, prod):
    request = {"shard": 0, "term": 7}
    prod.maintain(switchover=request)
    prod.report(shards=[reported(request, "Accepted", "transferring")])
    assert "another switchover is pending" in kv("failover", code=4).stderr
    assert prod.maintenance()["switchover"] == request

    prod.report(shards=[reported(request, "Refused", "an earlier reason")])
    with kv.background("failover") as process:
        wait_for("the removal", lambda: "switchover" not in prod.maintenance())
        prod.report(shards=[shard()])
        assert prod.await_maintenance("switchover") == request
        prod.report(shards=[reported(request, "Refused", "prod-s0-1 is behind\x1b[2J")])
        _, stderr = finish(process, 4)
    assert "refused the switchover: prod-s0-1 is behind" in stderr
    assert "an earlier reason" not in stderr
    assert "\x1b" not in stderr
    assert "switchover" not in prod.maintenance()


def test_timeout_withdraws_the_request(kv, prod):
    # On a busy machine the time may be up before anything is requested, which is exit code 6.
    result = next(result for seconds in (3, 10, 30) if (result := kv("failover", f"--timeout={seconds}s", code=None)).code != 6)
    assert result.code == 7 and "the request is withdrawn" in result.stderr
    assert "switchover" not in prod.maintenance()


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_signal_withdraws_the_request(kv, prod, number):
    with kv.background("failover") as process:
        prod.await_maintenance("switchover")
        process.send_signal(number)
        assert "interrupted; the request is withdrawn" in finish(process, 7)[1]
    assert "switchover" not in prod.maintenance()


def test_request_of_someone_else_is_not_withdrawn(kv, prod):
    with kv.background("failover") as process:
        await_note(process, "waiting for the operator")
        prod.maintain(switchover={"to": "prod-s0-1"})
        process.send_signal(signal.SIGINT)
        finish(process, 7)
    assert prod.maintenance()["switchover"]["to"] == "prod-s0-1"


def test_crd_without_the_field_is_reported(kv, prod, api):
    path = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/maintenance/properties"

    def rename(old, new, is_in_effect):
        change = [{"op": "move", "from": f"{path}/{old}", "path": f"{path}/{new}"}]
        api.kubectl("patch", "crd", "kvclusters.kvfleet.dev", "--type=json", "-p", json.dumps(change))
        probe = json.dumps({"spec": {"maintenance": {"switchover": {"term": 1}}}})
        dry_run = ["patch", "-n", prod.namespace, "kvcluster/prod", "--type=merge", "--dry-run=server", "-o=jsonpath={.spec}", "-p", probe]
        wait_for("the new schema", lambda: is_in_effect(api.kubectl(*dry_run)))

    rename("switchover", "hidden", lambda spec: "switchover" not in spec)
    try:
        stderr = kv("failover", code=1).stderr
    finally:
        rename("hidden", "switchover", lambda spec: "switchover" in spec)
    assert 'has no field "spec.maintenance.switchover": upgrade the CRDs' in stderr
