"""`python jobs.py JOB` uses one library as an application would, with the server in REDIS_URL."""

import asyncio
import itertools
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import celery
import django
import flask
import huey
import redis
from asgiref.testing import ApplicationCommunicator
from celery.contrib.testing.worker import start_worker
from channels.generic.websocket import AsyncWebsocketConsumer
from django.conf import settings
from django.contrib.sessions.backends.cache import SessionStore
from django.core.cache import cache
from flask_limiter import Limiter
from flask_session import Session
from redis.cache import CacheConfig

TIMEOUT = 90
HOUR = 3600


def url(database=0):
    return f"{os.environ['REDIS_URL']}/{database}?socket_timeout={TIMEOUT}&socket_connect_timeout={TIMEOUT}"


def concurrently(action, count):
    with ThreadPoolExecutor(4) as pool:
        return list(pool.map(lambda _: action(), range(count)))


def flask_session():
    app, client = flask.Flask(__name__), redis.from_url(url())
    app.config.update(SESSION_TYPE="redis", SESSION_REDIS=client)
    Session(app)

    @app.get("/")
    def visit():
        flask.session["visits"] = flask.session.get("visits", 0) + 1
        return str(flask.session["visits"])

    @app.get("/logout")
    def logout():
        flask.session.clear()
        return ""

    ann, bob = app.test_client(), app.test_client()
    assert [browser.get("/").text for browser in (ann, ann, bob, ann)] == ["1", "2", "1", "3"]
    ann.get("/logout")
    (key,) = client.scan_iter("session:*")
    assert client.ttl(key) > HOUR


def flask_limiter():
    for strategy in ("fixed-window", "moving-window", "sliding-window-counter"):
        app = flask.Flask(__name__)
        app.add_url_rule("/", "index", lambda: "")
        limiter = Limiter(lambda: "ann", app=app, default_limits=["10/day"], storage_uri=url(), strategy=strategy, headers_enabled=True)
        assert sorted(concurrently(lambda app=app: app.test_client().get("/").status_code, 25)) == [200] * 10 + [429] * 15, strategy
        limiter.reset()
        assert app.test_client().get("/").headers["X-RateLimit-Remaining"] == "9", strategy
        limiter.reset()


def django_cache(backend="django.core.cache.backends.redis.RedisCache"):
    settings.configure(SECRET_KEY="test", CACHES={"default": {"BACKEND": backend, "LOCATION": url(1), "TIMEOUT": HOUR}})
    django.setup()
    values = {"bytes": bytes(range(256)), "object": {"é": [1.5, None]}, "count": 1}
    cache.set_many(values)
    assert cache.get_many([*values, "missing"]) == values
    assert (cache.add("count", 9), cache.add("new", 9), cache.incr("count", 5), cache.decr("count")) == (False, True, 6, 5)
    assert (cache.touch("new", None), cache.touch("missing"), cache.delete("new"), cache.has_key("new")) == (True, False, True, False)
    cache.set("brief", 1, 1)
    while cache.get("brief"):
        time.sleep(0.05)

    session = SessionStore()
    session["user"] = "ann"
    session.save()
    old_key = session.session_key
    session.cycle_key()
    assert (SessionStore(session.session_key).get("user"), session.exists(old_key)) == ("ann", False)

    other_database = redis.from_url(url())
    other_database.set("kept", "1")
    cache.clear()
    assert (cache.get_many(values), other_database.keys()) == ({}, [b"kept"])


def django_redis():
    django_cache("django_redis.cache.RedisCache")
    pages = {f"page:{number}": number for number in range(150)}
    cache.set_many(pages | {"other": 1})
    assert set(cache.iter_keys("page:*")) == set(pages)
    assert (cache.delete_pattern("page:*"), cache.keys("*")) == (150, ["other"])
    assert 0 < cache.ttl("other") <= HOUR
    assert (cache.persist("other"), cache.ttl("other")) == (True, None)
    with cache.lock("lock"):
        assert not cache.lock("lock").acquire(blocking=False)


def redis_py_lock():
    client = redis.from_url(url())

    def increment():
        with client.lock("lock", timeout=HOUR, sleep=0.01) as lock:
            client.set("count", int(client.get("count") or 0) + 1)
            lock.extend(HOUR)
            assert client.ttl("lock") > HOUR

    concurrently(increment, 20)
    assert client.mget("count", "lock") == [b"20", None]
    abandoned = client.lock("lock", timeout=0.05)
    assert abandoned.acquire()
    with client.lock("lock"):
        assert not abandoned.owned()


def celery_tasks():
    app = celery.Celery(broker=os.environ["REDIS_URL"], backend=url(1))

    @app.task(name="add", acks_late=True)
    def add(a, b):
        return a + b

    @app.task(name="total")
    def total(numbers):
        return sum(numbers)

    @app.task(name="flaky", bind=True)
    def flaky(task):
        return task.request.retries or task.retry(countdown=0.1)

    backlog = [add.delay(number, 1) for number in range(30)]
    with start_worker(app, perform_ping_check=False, shutdown_timeout=TIMEOUT, without_heartbeat=False):
        assert [result.get(TIMEOUT) for result in backlog] == list(range(1, 31))
        assert (add.s(1, 2) | add.s(4))().get(TIMEOUT) == 7
        assert celery.chord(add.s(number, number) for number in range(10))(total.s()).get(TIMEOUT) == 90
        assert flaky.delay().get(TIMEOUT) == 1
        assert isinstance(add.delay(1, None).get(TIMEOUT, propagate=False), TypeError)
        assert len(app.control.ping(timeout=TIMEOUT, limit=1)) == 1


def huey_tasks():
    # The first has its queue in a list, and the second in a sorted set.
    for app in (huey.RedisHuey("plain", url=url()), huey.PriorityRedisHuey("priority", url=url())):

        @app.task()
        def double(number):
            return 2 * number

        results = [double(number) for number in range(200)] + [double.schedule((200,), delay=1)]
        revoked = double(1)
        revoked.revoke()
        double.schedule((1,), delay=HOUR)
        assert app.pending_count() == 203
        consumer = app.create_consumer(workers=3)
        consumer.start()
        assert [result.get(blocking=True, timeout=TIMEOUT) for result in results] == list(range(0, 402, 2))
        assert app.enqueue(double.s(1).then(double)).get(blocking=True, timeout=TIMEOUT) == [2, 4]
        consumer.stop(graceful=True)
        assert (app.pending_count(), app.scheduled_count(), revoked.get()) == (0, 1, None)
        with app.lock_task("lock"):
            assert app.is_locked("lock")
        assert not app.is_locked("lock")


async def join_chat(layer):
    class Chat(AsyncWebsocketConsumer):
        channel_layer_alias, groups = layer, ("room",)

        async def receive(self, text_data):
            await self.channel_layer.group_send("room", {"type": "chat.message", "text": text_data})

        async def chat_message(self, event):
            await self.send(event["text"])

    browser = ApplicationCommunicator(Chat.as_asgi(), {"type": "websocket"})
    await browser.send_input({"type": "websocket.connect"})
    assert (await browser.receive_output(TIMEOUT))["type"] == "websocket.accept"
    return browser


async def channels_chat():
    # With a socket timeout, the client can miss its cancellation, and the consumer then never ends.
    host = {"address": os.environ["REDIS_URL"], "socket_timeout": None, "socket_connect_timeout": TIMEOUT}
    # Each alias has its own connections, as each process of an application has.
    layer = {"BACKEND": "channels_redis.core.RedisChannelLayer", "CONFIG": {"hosts": [host]}}
    settings.configure(CHANNEL_LAYERS={"first": layer, "second": layer})
    ann, bob = await join_chat("first"), await join_chat("second")
    texts = [f"é{number}" for number in range(50)]
    for text in texts:
        await ann.send_input({"type": "websocket.receive", "text": text})
    for browser, remaining in ((ann, 1), (bob, 0)):
        assert [(await browser.receive_output(TIMEOUT))["text"] for _ in texts] == texts
        await browser.send_input({"type": "websocket.disconnect", "code": 1000})
        await browser.wait(TIMEOUT)
        assert redis.from_url(url()).zcard("asgi:group:room") == remaining


def write():
    client = redis.from_url(os.environ["REDIS_URL"])
    for number in itertools.count():
        try:
            client.set(number, number)
            print("ok", number, time.time() * 1000, flush=True)
        except redis.RedisError as error:
            print("error", error, flush=True)
        time.sleep(0.002)


def read_through_cache():
    """Implements the job `read`, which test_client_caches.py describes."""
    client = redis.from_url(os.environ["REDIS_URL"], protocol=3, cache_config=CacheConfig(), decode_responses=True)
    entries = client.get_cache().collection
    for line in sys.stdin:
        before = list(entries.values())
        try:
            # redis-py does not cache a GET of an absent key.
            (value,) = client.mget(line.strip())
        except redis.RedisError as error:
            print("error", error, flush=True)
            continue
        newest = next(reversed(entries.values()), None)
        print("hit" if any(entry is newest for entry in before) else "miss", value or "nil", flush=True)


JOBS = {
    "flask-session": flask_session,
    "flask-limiter": flask_limiter,
    "django": django_cache,
    "django-redis": django_redis,
    "redis-py-lock": redis_py_lock,
    "celery": celery_tasks,
    "huey": huey_tasks,
    "channels": lambda: asyncio.run(channels_chat()),
    "redis-py-read": read_through_cache,
    "write": write,
}
JOBS[sys.argv[1]]()
