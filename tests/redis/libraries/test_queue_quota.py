"""Workers start and drain a backlog that has filled the tenant's storage quota."""

import pytest

from .application import Application, Job, numbered, once_each

QUOTA_BYTES = 512 << 10
PAYLOAD_BYTES = 2000


def used_bytes(tenant):
    return tenant.client().info("memory")["used_memory"]


@pytest.mark.parametrize("library", ["celery", "bullmq"])
def test_workers_drain_a_full_tenant_without_losing_a_job(paging_group, library, tmp_path):
    tenant = paging_group.new_tenant(quotaStorage=QUOTA_BYTES)
    # By default BullMQ keeps completed jobs, so that draining frees nothing.
    with Application(library, tenant, tmp_path, PAYLOAD_BYTES, job_options={"removeOnComplete": True}) as app:
        accepted, errors = app.try_enqueue(numbered("waiting", 2 * QUOTA_BYTES // PAYLOAD_BYTES), batch_size=1)
        assert "quota" in errors
        assert used_bytes(tenant) > 0.98 * QUOTA_BYTES
        # This removes the gap that was too small for another job.
        paging_group.set_limits(tenant.name, quotaStorage=min(used_bytes(tenant), QUOTA_BYTES))

        app.start_workers(tenant, tenant)
        app.wait_for_jobs(len(accepted))
        app.enqueue([Job("afterwards")])
        assert app.drain(jobs := [*accepted, Job("afterwards")]) == []
        assert (app.attempts(), app.restarts) == (once_each(jobs), 0)
        assert used_bytes(tenant) < QUOTA_BYTES / 2
