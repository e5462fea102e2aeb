"""`restart` asks, sets `restartedAt`, and reports only what the pods and a current status show."""

import pytest
from harness.cli.operated import AVAILABLE, OperatedCluster, await_note, condition, finish
from harness.cli.statuses import ready_pod
from harness.kubernetes import VIEW, core


def recreate_pods(prod, *ordinals):
    names = [f"prod-s0-{ordinal}" for ordinal in ordinals]
    prod.api.kubectl("delete", "pod", "-n", prod.namespace, "--ignore-not-found", *names)
    prod.api.apply(prod.namespace, core("ServiceAccount", "default"), *(ready_pod(name, "prod") for name in names))


def test_nothing_restarts_without_consent_or_the_right(kv_as, kv, prod, namespace):
    assert f"restart 3 members of KvCluster {namespace}/prod" in kv("restart", code=2).stderr
    with kv.on_terminal("restart") as terminal:
        terminal.expect_exact("[y/N]")
        terminal.sendline("")
        terminal.expect("nothing was changed")
    viewer = kv_as(VIEW)
    assert f'patch kvclusters.kvfleet.dev in namespace "{namespace}"' in viewer("restart", code=5).stderr
    for fields, message in [({"fencedMembers": ["prod-s0-1"]}, "fenced prod-s0-1"), ({"paused": True}, "is paused")]:
        prod.maintain(**fields)
        assert message in kv("restart", "--yes", code=4).stderr
    assert "restartedAt" not in prod.maintenance()


def test_request_is_not_left_waiting_in_a_cluster_below_the_floor(kv, prod):
    prod.report(conditions=[AVAILABLE, condition("Degraded", True, "StopRequired", "set spec.maintenance.hibernated to true")])
    for command in (["restart", "--yes", "--no-wait"], ["failover"]):
        assert "must be upgraded first: set spec.maintenance.hibernated" in kv(*command, code=4).stderr
    assert "restartedAt" not in prod.maintenance()


def test_only_copy_in_memory_is_not_restarted(kv, api, namespace):
    OperatedCluster(api, namespace, replicas=1, storage={"engine": "memory", "size": "1Gi"})
    assert "only copy" in kv("restart", "--yes", code=4).stderr


def test_each_restart_is_later_than_the_last_and_than_a_new_pod(kv, prod):
    recreate_pods(prod, 0)
    created = prod.api.get(prod.namespace, "pod", "prod-s0-0")["metadata"]["creationTimestamp"]
    first, second = (kv("restart", "--yes", "--no-wait", "-o", "json").json() for _ in range(2))
    assert created < first["restartedAt"] < second["restartedAt"] == prod.maintenance()["restartedAt"]
    assert not second["completed"]


def test_success_needs_new_pods_and_a_current_status(kv, prod):
    recreate_pods(prod, 0, 1, 2)
    with kv.background("restart", "--yes", "--timeout=90s", bufsize=0) as process:
        await_note(process, "reconcile generation 2")
        prod.report()
        await_note(process, "0 of 3 members restarted")
        recreate_pods(prod, 2)
        await_note(process, "1 of 3 members restarted")
        prod.report(observedGeneration=1)
        recreate_pods(prod, 0, 1)
        prod.report(conditions=[AVAILABLE, condition("Progressing", True, "RollingOut", "prod-s0-0 is restarting")])
        await_note(process, "3 of 3 members restarted; prod-s0-0 is restarting")
        prod.report(conditions=[AVAILABLE])
        assert "have restarted and are ready" in finish(process, 0)[0]


STUCK = condition("Degraded", True, "RolloutStuck", "the rollout stopped at prod-s0-2")


@pytest.mark.parametrize(
    ("event", "code", "message"),
    [
        (lambda prod: prod.report(conditions=[AVAILABLE, STUCK]), 1, "RolloutStuck: the rollout stopped at prod-s0-2"),
        (lambda prod: prod.maintain(paused=True), 4, "is paused"),
        (lambda prod: prod.maintain(restartedAt=None), 4, "was reverted"),
    ],
)
def test_rollout_that_cannot_continue_is_an_error(kv, prod, event, code, message):
    with kv.background("restart", "--yes") as process:
        prod.await_maintenance("restartedAt")
        event(prod)
        assert message in finish(process, code)[1]


def test_stuck_rollout_of_an_earlier_generation_is_not_reported(kv, prod):
    prod.report(conditions=[AVAILABLE, STUCK])
    stderr = kv("restart", "--yes", "--timeout=1s", code=7).stderr
    assert "stays requested" in stderr
    assert "RolloutStuck" not in stderr


def test_closed_window_is_shown_in_the_question_and_ends_the_wait(kv, prod):
    prod.maintain(window={"schedule": "0 2 * * SAT", "duration": "4h"})
    prod.report(maintenanceWindow={"open": False, "nextOpening": "2999-01-05T02:00:00Z"})
    assert "opens at 2999-01-05T02:00:00Z" in kv("restart", code=2).stderr
    with kv.background("restart", "--yes") as process:
        prod.await_maintenance("restartedAt")
        prod.report()
        assert "opens at 2999-01-05T02:00:00Z" in finish(process, 4)[1]
