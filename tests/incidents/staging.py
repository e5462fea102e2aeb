"""The incidents. Each is a context manager that takes the cluster, a tenant and a random generator, and yields the `Culprit`."""

import contextlib
import functools
import itertools
import random
import time
from dataclasses import dataclass

from incidents.cluster import FOLDERS, QUOTA_EXCEEDED, TENANTS, any_key, batch, text
from incidents.traffic import clients

#: Members report their last 20 to 30 seconds. After this many seconds, a report has nothing from before an incident.
WINDOW = 31
SCRIPT = """
local sum = #redis.call('GET', KEYS[1])
for i = 1, tonumber(ARGV[1]) do sum = (sum + i) % 1009 end
return sum
"""


@dataclass(frozen=True)
class Culprit:
    tenant: str | None = None
    member: str | None = None
    #: A key, or the prefix of several.
    key: str | None = None


@contextlib.contextmanager
def large_batches(cluster, tenant, rng):
    """Three clients send atomic batches of 3.6 MB."""
    folder = f"{rng.choice(FOLDERS)}/{rng.randrange(10, 100)}/"
    body = batch([f"{folder}{number:04}" for number in range(900)], 4000)
    with deleted_afterwards(cluster, tenant, folder), cluster.rest_connections(tenant, "worker", 3) as connections:
        senders = [functools.partial(rest, "POST", "batch", body, "application/json") for rest in connections]
        with clients(senders, rate=3):
            yield Culprit(tenant, key=folder)


@contextlib.contextmanager
def slow_scripts(cluster, tenant, rng):
    """One client runs scripts of 400 ms without a pause."""
    key = any_key(rng)
    redis = cluster.redis(tenant, "worker", rng.choice(cluster.members.members))

    def run(iterations):
        start = time.monotonic()
        reply = redis("EVAL", SCRIPT, 1, key, iterations)
        assert reply.startswith(":"), reply
        return time.monotonic() - start

    sample = 1_000_000
    iterations = int(sample * 0.4 / min(run(sample) for _ in range(5)))
    with clients([lambda: run(iterations)], rate=10):
        yield Culprit(tenant, key=key)


@contextlib.contextmanager
def hot_key(cluster, tenant, rng):
    """Twelve clients read one value of 64 KiB, and overwrite it in every fourth request."""
    key = any_key(rng)
    value = text(64 << 10)

    def client(rest):
        requests = itertools.cycle([("PUT", f"keys/{key}", value), *[("GET", f"keys/{key}")] * 3])
        return lambda: rest(*next(requests))

    with cluster.rest_connections(tenant, "worker", 12) as connections:
        with clients([client(rest) for rest in connections], rate=40):
            yield Culprit(tenant, key=key)
        connections[0]("PUT", f"keys/{key}", text(100))


@contextlib.contextmanager
def slow_disk(cluster, _tenant, _rng):
    """Each flush of the leader takes 80 ms longer."""
    leader = cluster.members.leader()
    with cluster.members.slow_disk(leader, milliseconds=80):
        yield Culprit(member=leader.name)


@contextlib.contextmanager
def cpu_limit(cluster, _tenant, _rng):
    """The leader may use 5% of a CPU."""
    leader = cluster.members.leader()
    with cluster.members.cpu_limit(leader, millicores=50):
        yield Culprit(member=leader.name)


@contextlib.contextmanager
def slow_link(cluster, _tenant, rng):
    """The round trips of one member, the leader or a follower, take 80 ms longer."""
    member = rng.choice(cluster.members.members)
    with cluster.members.slow_links(member, milliseconds=80):
        yield Culprit(member=member.name)


@contextlib.contextmanager
def full_quota(cluster, tenant, rng):
    """One client fills the storage quota with one folder, and keeps trying to write."""
    folder = f"{rng.choice(FOLDERS)}/{rng.randrange(10, 100)}/"
    value = text(256 << 10)
    numbers = itertools.count()
    with deleted_afterwards(cluster, tenant, folder), cluster.rest_connections(tenant, "worker", 1) as (rest,):

        def put():
            return rest("PUT", f"keys/{folder}{next(numbers):04}", value, tolerated=[QUOTA_EXCEEDED])

        while put() != QUOTA_EXCEEDED:
            pass
        with clients([put], rate=2):
            yield Culprit(tenant, key=folder)


@contextlib.contextmanager
def no_incident(_cluster, _tenant, _rng):
    yield Culprit()


INCIDENTS = {one.__name__: one for one in (large_batches, slow_scripts, hot_key, slow_disk, cpu_limit, slow_link, full_quota, no_incident)}


@contextlib.contextmanager
def deleted_afterwards(cluster, tenant, folder):
    yield
    with cluster.rest_connections(tenant, "worker", 1) as (rest,):
        assert rest("DELETE", f"keys?prefix={folder}") < 300


@contextlib.contextmanager
def staged(cluster, name, seed):
    """Starts an incident, and yields its `Culprit` once the members' reports cover nothing else."""
    # Each incident has its own tenant, so that the slow requests of an earlier one are no evidence.
    suspects = [tenant for tenant in TENANTS if tenant != cluster.busiest]
    random.Random(seed).shuffle(suspects)
    tenant = suspects[list(INCIDENTS).index(name)]

    with INCIDENTS[name](cluster, tenant, random.Random(f"{seed} {name}")) as culprit:
        time.sleep(WINDOW)
        cluster.publish_status()
        yield culprit
