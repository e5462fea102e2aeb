"""REST and Redis clients that write to one tenant, and remember which writes were acknowledged."""

import contextlib
import itertools
import random
import threading

import httpx
import redis
from harness.programs import repeatedly, wait_for

ACCOUNTS = [f"account/{number}" for number in range(8)]


def filler(number):
    return f"filler-{number:06}".ljust(250, ".")


class Workload:
    """Each numbered write is a transaction over keys that are far apart. Other writes expire, delete and rename keys."""

    def __init__(self, tenant, seed, elements):
        """Creates a collection of each type with this many elements of 250 bytes."""
        self.tenant, self.seed, self.elements, self.numbers = tenant, seed, elements, itertools.count()
        self.acknowledged, self.refused = {"rest": [], "redis": []}, {"rest": threading.Event(), "redis": threading.Event()}
        with tenant.client() as client:
            for start in range(0, elements, 100):
                words = [filler(number) for number in range(start, start + 100)]
                pipeline = client.pipeline(transaction=False).rpush("list", *words).sadd("set", *words)
                pipeline.hset("hash", mapping=dict.fromkeys(words, "")).zadd("zset", dict.fromkeys(words, start))
                for word in words:
                    pipeline.xadd("stream", {"id": word})
                pipeline.execute()
            client.xgroup_create("stream", "workers", "0")

    @contextlib.contextmanager
    def running(self, cluster, interval=0.05):
        """Writes through all members, and tolerates their failures."""

        def writer(port, write):
            rng = random.Random(f"{self.seed} {self.tenant.name} {port} {next(self.numbers)}")
            self.refused[port].clear()
            return repeatedly(lambda: write(self.tenant.through(rng.choice(cluster.members)), rng, next(self.numbers)), interval)

        with writer("rest", self.write_rest), writer("redis", self.write_redis):
            yield

    def wait_for_writes(self, count):
        for port, numbers in self.acknowledged.items():
            target = len(numbers) + count
            wait_for(f"{port} writes", lambda numbers=numbers, target=target: len(numbers) >= target)

    def write_rest(self, tenant, rng, number):
        def send(method, resource, **options):
            response = tenant.request(method, resource, **options)
            if "tenant-read-only" in response.text:
                self.refused["rest"].set()
            else:
                assert response.is_success or response.status_code in (404, 503, 504), response.text
            return response.is_success

        (payer, payee), key = rng.sample(ACCOUNTS, 2), f"scratch/{rng.randrange(100)}"
        transfer = [{"op": "add", "key": payer, "add": -number}, {"op": "add", "key": payee, "add": number}]
        receipt = [{"op": "put", "key": f"receipt/{number}", "value": str(number)}, {"op": "add", "key": "transfers", "add": 1}]
        others = [
            lambda: send("PUT", f"keys/{key}", content=rng.randbytes(rng.choice([10, 20_000]))),
            lambda: send("PUT", f"keys/{key}", params={"ttl": rng.choice(["1s", "2s", "1h"])}, content="expiring"),
            lambda: send("DELETE", f"keys/{key}"),
            lambda: send("DELETE", "keys", params={"prefix": key[:9]}),
        ]
        with contextlib.suppress(httpx.TransportError):
            if send("POST", "txn", json={"if": [{"key": f"receipt/{number}", "exists": False}], "then": transfer + receipt}):
                self.acknowledged["rest"].append(number)
            rng.choices(others, [4, 4, 2, 1])[0]()

    def write_redis(self, tenant, rng, number):
        word, old, paged = f"write-{number}", filler(rng.randrange(self.elements)), f"paged:{rng.randrange(3)}"
        try:
            with tenant.client() as client:
                transaction = client.pipeline().hset("hash", word, number).rpush("list", word).sadd("set", word)
                transaction.zadd("zset", {word: rng.randrange(self.elements)}).xadd("stream", {"id": word}).execute()
                self.acknowledged["redis"].append(word.encode())
                others = [
                    lambda: client.pipeline().hdel("hash", old).srem("set", old).zrem("zset", old).execute(),
                    lambda: client.xreadgroup("workers", "worker", {"stream": ">"}, count=2),
                    lambda: client.pipeline().rpush("draft", *map(filler, range(100))).rename("draft", paged).execute(),
                    lambda: client.pexpire(paged, rng.randrange(1, 2_000)),
                    lambda: client.persist(paged),
                ]
                rng.choice(others)()
        except redis.RedisError as error:
            # After any other error, the outcome is unknown.
            if "read-only" in str(error):
                self.refused["redis"].set()

    def stored_writes(self, tenant):
        """Returns the numbered writes that a tenant has, and checks that it has none in part."""
        records = tenant.records()
        receipts = {int(value) for key, value in records.items() if key.startswith("receipt/")}
        assert (sum(int(records.get(key, 0)) for key in ACCOUNTS), int(records.get("transfers", 0))) == (0, len(receipts))
        with tenant.client() as client:
            entries = [fields[b"id"] for _, fields in client.xrange("stream")]
            collections = [client.hkeys("hash"), client.lrange("list", 0, -1), client.smembers("set"), client.zrange("zset", 0, -1)]
        words = [sorted(word for word in collection if word.startswith(b"write-")) for collection in [*collections, entries]]
        assert all(found == words[0] for found in words), "a Redis transaction is incomplete"
        return {"rest": receipts, "redis": set(words[0])}

    def lost_writes(self, tenant):
        stored = self.stored_writes(tenant)
        return [write for port, writes in self.acknowledged.items() for write in writes if write not in stored[port]]
