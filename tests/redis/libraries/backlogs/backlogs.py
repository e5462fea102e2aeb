"""`python backlogs.py CASE` works off a backlog. ../test_backlogs.py describes the variables."""

import os
import sys
import time
import uuid
from datetime import datetime, timedelta

import celery
import dramatiq
import flask
import huey
import redis
import rq
from django.conf import settings
from django.core.cache import caches
from dramatiq.brokers.redis import MAINTENANCE_SCALE, RedisBroker
from flask_limiter import Limiter
from rq.registry import clean_registries
from rq.scheduler import RQScheduler

URL = f"{os.environ['REDIS_URL']}/0?socket_timeout=90&socket_connect_timeout=90"
BACKLOG = int(os.environ["BACKLOG"])
BATCH = 1000
HOUR = 3600
PAYLOAD = "x" * 100
IDS = [str(uuid.uuid5(uuid.NAMESPACE_OID, str(number))) for number in range(BACKLOG)]
BATCHES = [IDS[start : start + BATCH] for start in range(0, BACKLOG, BATCH)]
client = redis.from_url(URL)


def copy_rq_job(job):
    """Replaces a real job with copies that are in no queue or registry."""
    for ids in BATCHES:
        pipeline = client.pipeline(transaction=False)
        for one in ids:
            pipeline.copy(job.key, job.key_for(one))
        assert all(pipeline.execute())
    job.delete()


def rq_empty():
    queue = rq.Queue(connection=client)
    copy_rq_job(queue.enqueue(len, PAYLOAD))
    for ids in BATCHES:
        client.rpush(queue.key, *ids)
    assert (queue.empty(), queue.count, client.keys("rq:job:*")) == (BACKLOG, 0, [])
    job = queue.enqueue(len, PAYLOAD)
    rq.SimpleWorker([queue], connection=client).work(burst=True, logging_level="WARNING")
    assert job.return_value() == len(PAYLOAD)


def rq_registries():
    queue = rq.Queue(connection=client)
    copy_rq_job(queue.enqueue_in(timedelta(0), len, PAYLOAD))
    registries = scheduled, failed, _ = queue.scheduled_job_registry, queue.failed_job_registry, queue.finished_job_registry
    for ids in BATCHES:
        for registry in registries:
            client.zadd(registry.key, dict.fromkeys(ids, time.time() - HOUR))
    for one in IDS[-100:]:
        failed.requeue(one)
    clean_registries(queue)
    assert [client.zcard(registry.key) for registry in registries] == [BACKLOG, 0, 0]
    # Each pass of the scheduler takes 1,000 jobs.
    scheduler = RQScheduler([queue], client, logging_level="WARNING")
    scheduler.acquire_locks()
    for _ in range(2):
        scheduler.enqueue_scheduled_jobs()
    assert (queue.count, scheduled.count) == (2100, BACKLOG - 2000)


def celery_purge():
    app = celery.Celery(broker=os.environ["REDIS_URL"])
    task = app.send_task("job", [PAYLOAD])
    message = client.rpop("celery").decode()
    for ids in BATCHES:
        client.lpush("celery", *(message.replace(task.id, one) for one in ids))
    assert app.control.purge() == BACKLOG
    app.send_task("job", [PAYLOAD])
    assert client.llen("celery") == 1


def dramatiq_maintenance():
    """One script requeues the messages of a dead worker, and deletes all old dead letters."""
    broker = RedisBroker(url=URL, maintenance_chance=MAINTENANCE_SCALE)
    actor = dramatiq.actor(len, broker=broker)
    message = actor.message(PAYLOAD)
    client.zadd("dramatiq:__heartbeats__", {"dead": 1})
    for ids in BATCHES:
        messages = {one: message.copy(options={"redis_message_id": one}).encode() for one in ids}
        client.hset("dramatiq:default.msgs", mapping=messages)
        client.sadd("dramatiq:__acks__.dead.default", *ids)
        client.hset("dramatiq:default.XQ.msgs", mapping=messages)
        client.zadd("dramatiq:default.XQ", dict.fromkeys(ids, 1))
    actor.send(PAYLOAD)
    assert sorted(map(bytes.decode, client.lrange("dramatiq:default", 0, -2))) == sorted(IDS)
    assert client.keys("*.XQ*") + client.keys("*__acks__*") == []
    broker.flush_all()
    assert client.keys() == [b"dramatiq:__heartbeats__"]


def huey_schedule():
    app = huey.RedisHuey(url=URL, utc=False)

    @app.task()
    def job(payload):
        return payload

    for ids in BATCHES:
        for prefix, delay in (("", -HOUR), ("later-", 24 * HOUR)):
            tasks = [app.serialize_task(job.task_class((PAYLOAD,), id=prefix + one)) for one in ids]
            client.zadd(app.storage.schedule_key, dict.fromkeys(tasks, time.time() + delay))
    assert sorted(task.id for task in app.read_schedule(datetime.now().astimezone())) == sorted(IDS)
    assert app.scheduled_count() == BACKLOG
    app.flush()
    assert client.keys() == []


def django_caches():
    backends = {"default": "django.core.cache.backends.redis.RedisCache", "django-redis": "django_redis.cache.RedisCache"}
    settings.configure(CACHES={name: {"BACKEND": backend, "LOCATION": URL} for name, backend in backends.items()})
    cache = caches["default"]
    for purge in (lambda: cache.delete_many(IDS), lambda: caches["django-redis"].delete_pattern("*"), cache.clear):
        for ids in BATCHES:
            cache.set_many(dict.fromkeys(ids, PAYLOAD), None)
        assert client.dbsize() == BACKLOG
        purge()
        assert client.dbsize() == 0


def limiter_reset():
    app = flask.Flask(__name__)
    app.add_url_rule("/", "index", lambda: "")
    limiter = Limiter(lambda: IDS[0], app=app, default_limits=["1/day"], storage_uri=URL)
    assert [app.test_client().get("/").status_code for _ in range(2)] == [200, 429]
    (key,) = map(bytes.decode, client.keys())
    for ids in BATCHES:
        pipeline = client.pipeline(transaction=False)
        for one in ids:
            pipeline.set(key.replace(IDS[0], one), 2, ex=HOUR)
        pipeline.execute()
    limiter.reset()
    assert (client.dbsize(), app.test_client().get("/").status_code) == (0, 200)


CASES = [rq_empty, rq_registries, celery_purge, dramatiq_maintenance, huey_schedule, django_caches, limiter_reset]
{case.__name__: case for case in CASES}[sys.argv[1]]()
