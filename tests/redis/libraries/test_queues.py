"""Unchanged queue libraries work with more waiting and scheduled jobs than fit in one record."""

import time

import pytest
from harness.programs import wait_for

from .application import LIBRARIES, Application, Job, numbered, once_each

HOUR = 3600


def wait_for_report(app, **expected):
    def matches():
        report = app.call("inspect")
        assert {name: report[name] for name in expected} == expected
        return True

    wait_for("the inspection API", matches, retry_on=AssertionError)


@pytest.mark.parametrize("library", LIBRARIES)
def test_backlog_schedule_retries_and_inspection(server, library, tmp_path):
    # The waiting jobs and the later ones have 1.2 MB each.
    due, later = numbered("waiting", 120) + numbered("soon", 10, delay=2), numbered("later", 120, delay=HOUR)
    retried = [Job("flaky", failures=1), Job("broken", failures=2)]
    with Application(library, server, tmp_path, payload_bytes=10_000) as app:
        app.enqueue(jobs := retried + later + due)
        # Only a worker of Celery tells scheduled tasks from others.
        scheduled = 0 if library == "celery" else sum(job.delay > 0 for job in jobs)
        wait_for_report(app, waiting=len(jobs) - scheduled, scheduled=scheduled, failed=0)

        app.start_workers(server)
        app.wait_for_jobs(len(due + retried))
        expected = once_each(due + 2 * retried)
        wait_for("the retries", lambda: app.attempts() >= expected)
        wait_for_report(app, waiting=0, scheduled=len(later), failed=1, **{} if library == "dramatiq" else {"workers": 1})
        if library == "sidekiq7":
            # It writes its metrics with a heartbeat, and not when it stops.
            wait_for_report(app, completed=len(due) + 1)

        app.stop_workers()
        assert (app.attempts(), app.restarts) == (expected, 0)
        if library not in ("celery", "dramatiq"):
            wait_for_report(app, completed=len(due) + 1, workers=0)


def test_celery_keeps_large_tasks_with_a_countdown_across_a_restart(server, tmp_path):
    """A worker moves each scheduled task to one hash, and back to the queue when it stops."""
    later, soon = numbered("later", 35, delay=3000), numbered("soon", 35, delay=2)
    with Application("celery", server, tmp_path, payload_bytes=30_000) as app:
        for jobs in (later, soon):
            app.start_workers(server)
            app.enqueue(jobs, batch_size=1)
            app.wait_for_jobs(len(soon) if jobs is soon else 0)
            wait_for("the scheduled tasks", lambda: server.client().hlen("unacked") == len(later))
            app.stop_workers()
            assert app.call("pending") == len(later)
        assert (app.attempts(), app.restarts) == (once_each(soon), 0)


@pytest.mark.parametrize("library", ["bull", "bullmq", "rq"])
def test_thousand_jobs_become_due_at_once(server, library, tmp_path):
    """These libraries change the hashes of 1,000 due jobs in one script or transaction. Together, they exceed `maxBatchSize`."""
    schedule = "rq:scheduled:default" if library == "rq" else "bull:jobs:delayed"
    with Application(library, server, tmp_path, payload_bytes=5000) as app:
        app.enqueue(numbered("due", 1000, delay=1))
        assert server.client().zcard(schedule) == 1000
        time.sleep(2)
        app.start_workers(server)
        app.wait_for_jobs(10)
        assert server.client().zcard(schedule) == 0
