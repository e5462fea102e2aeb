"""Workers start and drain a backlog that has filled the tenant's storage quota."""

import json

import pytest
from harness.programs import wait_for

from .application import Application, Job, numbered, once_each

QUOTA_BYTES = 512 << 10
PAYLOAD_BYTES = 2000


def used_bytes(tenant):
    return tenant.client().info("memory")["used_memory"]


@pytest.mark.parametrize("library", ["celery", "bullmq", "rq"])
def test_workers_drain_a_full_tenant_without_losing_a_job(paging_group, library, tmp_path):
    tenant = paging_group.new_tenant(quotaStorage=QUOTA_BYTES)
    # By default BullMQ and RQ keep completed jobs, so that draining frees nothing.
    options = {"result_ttl": 0} if library == "rq" else {"removeOnComplete": True}
    with Application(library, tenant, tmp_path, PAYLOAD_BYTES, job_options=options) as app:
        accepted, errors = app.try_enqueue(numbered("waiting", 2 * QUOTA_BYTES // PAYLOAD_BYTES), batch_size=1)
        assert "used memory > 'maxmemory'" in errors
        assert used_bytes(tenant) > 0.98 * QUOTA_BYTES
        # This removes the gap that was too small for another job.
        paging_group.set_limits(tenant.name, quotaStorage=min(used_bytes(tenant), QUOTA_BYTES))

        if library == "rq":
            # A starting worker writes this only if another one has just taken a job.
            assert tenant.client().set("rq:queue:default:intermediate:first_seen:job", 1, nx=True, ex=60)
        app.start_workers(tenant, tenant)
        app.wait_for_jobs(len(accepted))
        app.enqueue([Job("afterwards")])
        assert app.drain(jobs := [*accepted, Job("afterwards")]) == []
        assert (app.attempts(), app.restarts) == (once_each(jobs), 0)
        assert used_bytes(tenant) < QUOTA_BYTES / 2


def stored_celery_tasks(client):
    waiting = [json.loads(message) for message in client.lrange("celery", 0, -1)]
    taken = [json.loads(entry)[0] for entry in client.hvals("unacked")]
    return sorted(message["headers"]["id"] for message in waiting + taken)


@pytest.mark.parametrize("target", ["reference", "member"])
def test_celery_keeps_scheduled_tasks_of_a_full_tenant_across_restarts(request, target, tmp_path):
    """A worker pops all scheduled tasks, records each with a later command, and returns them when it stops. Both steps add bytes."""
    if target == "reference":
        tenant = request.getfixturevalue("reference")
        tenant.client().config_set("maxmemory", used_bytes(tenant) + QUOTA_BYTES)
    else:
        tenant = request.getfixturevalue("single_member").new_tenant(quotaStorage=QUOTA_BYTES)
    client = tenant.client()
    with Application("celery", tenant, tmp_path) as app:
        accepted, errors = app.try_enqueue(numbered("later", QUOTA_BYTES // 500, delay=3000), batch_size=1)
        assert len(accepted) > 100 and "OutOfMemoryError" in errors
        if target == "reference":
            # Redis has freed the producer's buffers.
            client.config_set("maxmemory", used_bytes(tenant) - QUOTA_BYTES // 4)
        for restart in range(11):
            app.start_workers(tenant)
            (worker,) = app.workers
            wait_for("the worker", lambda worker=worker: worker.poll() is not None or client.hlen("unacked") == len(accepted))
            has_exited = worker.poll() is not None
            app.stop_workers()
            assert stored_celery_tasks(client) == sorted(once_each(accepted)), f"after {restart} restarts"
            # A worker cannot start on a full Redis.
            assert has_exited == (target == "reference")
