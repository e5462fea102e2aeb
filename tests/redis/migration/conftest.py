"""A source with a key of each type."""

import contextlib

import pytest
from harness.redis_migration import Migration, connect, send
from harness.redis_server import redis_server

ALL_TYPES = (
    "SET string 1 EX 9000; RPUSH list a b; HSET hash a 1; SADD set 1; ZADD zset 0.1 a 1e17 b inf c; PFADD hll a; GEOADD geo 8 47 a; "
    "XADD s 1 a 1; XADD s 2 a 2; XGROUP CREATE s g 0; XREADGROUP GROUP g c STREAMS s >; XDEL s 2; XGROUP CREATE empty g 0 MKSTREAM"
)


@pytest.fixture
def start(tmp_path, tenant):
    """Starts a source with a key of each type. Returns the migration and a client of the source."""
    with contextlib.ExitStack() as stack:

        def started(*flags, target=tenant, program="redis-7.0"):
            flags = ("--requirepass", "any", "--notify-keyspace-events", "EA", *flags)
            source = stack.enter_context(redis_server(tmp_path, *flags, program=program))
            send(connect(source), *ALL_TYPES.split("; "))
            return Migration(tmp_path, source, target), connect(source)

        yield started


def pytest_itemcollected(item):
    item.add_marker("apps")
