"""An RQ application."""

import time
from datetime import timedelta

import redis
import rq
from protocol import PAYLOAD, SETTINGS, TIMEOUT, URL, attempt, main
from rq.scheduler import RQScheduler

connection = redis.from_url(URL, socket_timeout=TIMEOUT, socket_connect_timeout=TIMEOUT)
queue = rq.Queue(connection=connection)


def job(name, failures, payload):
    attempt(name, payload, failures - (1 - rq.get_current_job().retries_left))
    return name


def enqueue(jobs):
    with connection.pipeline() as pipeline:
        waiting = []
        for name, delay, failures in jobs:
            options = {"args": (name, failures, PAYLOAD), "job_id": name, "retry": rq.Retry(1, interval=1)}
            options |= SETTINGS.get("job_options", {})
            if delay:
                queue.enqueue_in(timedelta(seconds=delay), "rq_app.job", pipeline=pipeline, **options)
            else:
                waiting.append(queue.prepare_data("rq_app.job", **options))
        queue.enqueue_many(waiting, pipeline=pipeline)
        pipeline.execute()


class RareHeartbeatWorker(rq.SimpleWorker):
    """Sends one heartbeat per second. RQ sends five for each job, which are most of its writes."""

    next_heartbeat = 0

    def heartbeat(self, *arguments, **options):
        if time.monotonic() >= self.next_heartbeat:
            self.next_heartbeat = time.monotonic() + 1
            super().heartbeat(*arguments, **options)


def work():
    worker_class = RareHeartbeatWorker if SETTINGS.get("rare_heartbeats") else rq.SimpleWorker
    worker = worker_class([queue.name, *SETTINGS.get("other_queues", [])], connection=connection)
    worker.work(with_scheduler=True, logging_level="WARNING")


def pending():
    return queue.count


def inspect():
    finished = queue.finished_job_registry.get_job_ids()
    for one in map(queue.fetch_job, finished[:5]):
        assert [result.return_value for result in (one.results()[0], one.latest_result(timeout=1))] == [one.id] * 2
    failed = map(queue.fetch_job, queue.failed_job_registry.get_job_ids())
    waiting = queue.get_job_ids()
    if waiting and not SETTINGS["workers"]:
        assert queue.get_job_position(waiting[-1]) == len(waiting) - 1
    return {
        "waiting": len(waiting),
        "scheduled": len(queue.scheduled_job_registry.get_job_ids()),
        "failed": sum("planned failure" in one.latest_result().exc_string for one in failed),
        "completed": len(finished),
        "workers": len(rq.Worker.all(queue=queue)),
    }


def recover():
    """Requeues the jobs of lost replies and exited workers, and replaces an exited scheduler. RQ does that every ten minutes."""
    started, scheduler = queue.started_job_registry, RQScheduler([queue], connection, logging_level="WARNING")
    connection.delete(started.cleanup_lock_key, scheduler.get_locking_key(queue.name))
    started.cleanup(time.time() + 3600)
    for name in queue.intermediate_queue.get_job_ids():
        queue.intermediate_queue.remove(name)
        queue.enqueue_job(queue.fetch_job(name))
    scheduler.acquire_locks()
    while queue.scheduled_job_registry.count:
        scheduler.enqueue_scheduled_jobs()
        time.sleep(0.1)
    scheduler.release_locks()


if __name__ == "__main__":
    main(enqueue, work, pending, inspect, recover)
