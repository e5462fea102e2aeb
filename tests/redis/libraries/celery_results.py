"""`python celery_results.py COUNT` asks for the result of each task while the worker stores it, with the server in REDIS_URL.

The worker sets and publishes a result in one transaction. `get` subscribes, reads the key once, and then waits for the message.
"""

import os
import queue
import random
import statistics
import sys
import time

import celery
from celery.contrib.testing.worker import start_worker
from celery.signals import task_postrun

TIMEOUT = 90
URL = os.environ["REDIS_URL"]

app = celery.Celery(broker=URL, backend=URL)
# A sender with a backend would subscribe before it sends the task.
sender = celery.Celery(broker=URL, set_as_current=False)
returned_at, stored_at = queue.Queue(), queue.Queue()


@app.task(name="echo")
def echo(number):
    returned_at.put(time.monotonic())
    return number


@task_postrun.connect
def on_stored(**_):
    stored_at.put(time.monotonic())


rng, store_durations = random.Random(0), [0]
with start_worker(app, perform_ping_check=False, shutdown_timeout=TIMEOUT):
    for number in range(int(sys.argv[1])):
        task_id = sender.send_task("echo", [number]).id
        started = returned_at.get(timeout=TIMEOUT)
        time.sleep(rng.uniform(0, statistics.median(store_durations[-9:])))
        try:
            assert app.AsyncResult(task_id).get(TIMEOUT) == number
        except celery.exceptions.TimeoutError:
            sys.exit(f"get() timed out for task {number}, whose state is {app.AsyncResult(task_id).state}")
        store_durations.append(stored_at.get(timeout=TIMEOUT) - started)
    # A set of results subscribes to each in turn, without waiting for the confirmations.
    for _ in range(5):
        returned_at = queue.Queue()
        task_ids = [sender.send_task("echo", [number], countdown=0.5).id for number in range(50)]
        returned_at.get(timeout=TIMEOUT)
        results = app.ResultSet([app.AsyncResult(task_id) for task_id in reversed(task_ids)])
        assert sorted(results.get(TIMEOUT)) == list(range(50))
