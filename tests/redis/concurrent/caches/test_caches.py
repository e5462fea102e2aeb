"""No cache is stale once its connection has answered a later PING. The runs on Redis 7.0 validate the clients and the check."""

import contextlib
import itertools

import pytest
from harness.leader_faults import FaultyGroup
from harness.redis_server import redis_server
from harness.redis_wire import Wire
from harness.sizes import seeds

from ..client import PAGE_ABOVE
from .cache import Cache
from .run import Run, Site

FAULTS = [FaultyGroup.transferred, FaultyGroup.paused, FaultyGroup.killed, FaultyGroup.cut_off]
#: The quota of a tenant that evicts.
QUOTA_KEYS = 12


def fault_of(seed):
    return FAULTS[seed % len(FAULTS)]


def evicts(seed):
    return seed % 3 == 1


class MixedGroup(FaultyGroup):
    """While the last member leads, every Redis write is a long one. So leader changes also interrupt long writes."""

    def command(self, member, without=()):
        variables = ["env", "KVFLEET_TEST_SLICE_ROWS=3"] if member is self.members[-1] else []
        return [*variables, *super().command(member, without)]


@pytest.fixture(scope="module")
def group(tmp_path_factory):
    with MixedGroup(tmp_path_factory.mktemp("caches"), flags=["--election-timeout=450ms", f"--redis-page-above={PAGE_ABOVE}"]) as started:
        yield started


@pytest.fixture(scope="module")
def servers(tmp_path_factory):
    """Two Redis servers stand for two tenants."""
    with redis_server(tmp_path_factory.mktemp("first")) as first, redis_server(tmp_path_factory.mktemp("second")) as second:
        yield first, second


def play(seed, run, change, directory):
    """After a failure, `directory` has the whole history."""
    try:
        with contextlib.closing(run):
            run.connect()
            run.check_isolation()
            run.mix()
            writer = run.writers[0]
            run.check_alone(writer.long_write if seed % 5 == 0 else run.rng.choice(list(dict.fromkeys(writer.actions()))))
            run.change_leader(change)
            run.mix()
            run.finish()
    except (AssertionError, TimeoutError) as error:
        file = directory / f"history-{seed}.txt"
        file.write_text("".join(f"{event}\n" for event in run.log.events))
        raise AssertionError(f"KVFLEET_SEED={seed}: {error}\nThe whole history: {file}") from error
    print(f"seed {seed}: {run.totals()}")


def fill_quota(word):
    return [f"SET filler:{word}:{number} x" for number in range(QUOTA_KEYS // 2)]


def tenant_site(group, members, **limits):
    """New requests go to those in `members`, which the caller may change."""
    tenant = group.new_tenant(**limits)

    def rest(rng, method, resource, content):
        return group.request(method, resource, tenant.name, member=rng.choice(list(members)), content=content)

    return Site(lambda: {member.name: tenant.through(member) for member in list(members)}, rest, fill_quota if limits else None)


@pytest.mark.parametrize("seed", seeds(quick=2, full=12), ids=lambda seed: f"{seed}-{fault_of(seed).__name__}")
def test_no_cache_is_stale_after_a_ping(group, seed, tmp_path):
    group.wait_until_serving()
    members = list(group.members)
    limits = {"eviction": "LeastRecentlyUsed", "quotaKeys": QUOTA_KEYS} if evicts(seed) else {}

    @contextlib.contextmanager
    def change():
        old = group.leader()
        members.remove(old)
        with fault_of(seed)(group, old):
            yield
        members.append(old)

    play(seed, Run(seed, tenant_site(group, members, **limits), tenant_site(group, members)), change(), tmp_path)


def lower_maxmemory(_):
    return ["CONFIG SET maxmemory-policy allkeys-random maxmemory 1", "CONFIG SET maxmemory 0"]


def play_on_redis(seed, first, second, directory, cache_type=Cache):
    for server in (first, second):
        assert Wire(server, login=False)("FLUSHALL") == "+OK"

    @contextlib.contextmanager
    def change():
        Wire(first, login=False).pipeline("CLIENT KILL TYPE normal", "CLIENT KILL TYPE pubsub")
        yield

    site = Site(lambda: {"Redis": first}, evict=lower_maxmemory if evicts(seed) else None)
    play(seed, Run(seed, site, Site(lambda: {"Redis": second}), cache_type), change(), directory)


@pytest.mark.interop
class TestOnRedis:
    def test_no_cache_is_stale_after_a_ping(self, servers, tmp_path):
        for seed in seeds(quick=2, full=12):
            play_on_redis(seed, *servers, tmp_path)

    def test_check_fails_if_a_client_ignores_some_invalidations(self, servers, tmp_path):
        numbers = itertools.count()

        class Careless(Cache):
            def invalidate(self, message):
                if next(numbers) % 10:
                    super().invalidate(message)

        with pytest.raises(AssertionError, match="was acknowledged .* before the PING"):
            for seed in range(20):
                play_on_redis(seed, *servers, tmp_path, Careless)

    def test_check_fails_if_tenants_share_their_keys(self, servers, tmp_path):
        with pytest.raises(AssertionError, match="another tenant's writes have invalidated"):
            play_on_redis(0, servers[0], servers[0], tmp_path)
