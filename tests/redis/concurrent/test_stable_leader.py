"""Concurrent commands behave as if they ran one after another. Each test also runs on Redis 7.0, which validates the model."""

import time

import pytest
from harness.redis_server import redis_server
from harness.sizes import seeds

from .client import PAGE_ABOVE
from .episode import checked_episode
from .workloads import WORKLOADS


@pytest.fixture(scope="module", params=["kvnode", pytest.param("reference", marks=pytest.mark.interop)])
def routes(request, tmp_path_factory):
    if request.param == "kvnode":
        group = request.getfixturevalue("group")
        # A scan returns a larger collection in parts.
        tenant = group.new_tenant(maxValueSize=PAGE_ABOVE)
        yield {"leader": tenant.through(group.leader()), "follower": tenant}
    else:
        with redis_server(tmp_path_factory.mktemp("reference")) as server:
            yield {"Redis": server}


@pytest.mark.parametrize("workload", WORKLOADS)
def test_one_order_explains_every_reply_and_message(routes, workload, tmp_path):
    for seed in seeds(quick=1, full=40):
        with checked_episode(seed, routes, tmp_path) as episode:
            WORKLOADS[workload](episode)
            episode.finish()
            assert not episode.failures()


@pytest.mark.parametrize("change", ["SET {0} text", "EVAL RPUSH {0} lost ; SET {0} text", "EVAL SET {2} text ; RENAME {2} {0}"])
def test_pop_keeps_waiting_when_one_of_its_keys_becomes_a_string(routes, change, tmp_path):
    """The checker accepts WRONGTYPE here, because the pop may have arrived late. So the pause grows until the pop arrives first."""
    for attempt in range(9):
        with checked_episode(attempt, routes, tmp_path) as episode:
            worker, producer = episode.connect(), episode.connect()
            changed, queue, _ = episode.keys
            worker.send(f"BLPOP {changed} {queue} 0")
            time.sleep(0.01 * 2**attempt)
            producer.call(change.format(*episode.keys))
            producer.call(f"RPUSH {queue} job", f"LPOP {queue}", f"RPUSH {queue} next")
            reply = worker.wait()
            episode.finish()
        if reply != "-WRONGTYPE":
            break
    assert reply == [queue, "job"]
