"""Bitmaps, HyperLogLogs and positions, which are stored in the formats of Redis."""

import pytest
from harness.redis_server import redis_server
from harness.redis_wire import Wire


@pytest.fixture
def wires(tenant, tmp_path):
    """A connection to the tenant, and one to Redis."""
    with redis_server(tmp_path) as server:
        yield Wire(tenant), Wire(server, login=False)


@pytest.fixture
def same(wires):
    """A function that sends commands to both servers, asserts that the replies are equal, and returns the last."""

    def run(*commands):
        for start in range(0, len(commands), 200):
            part = commands[start : start + 200]
            for command, ours, theirs in zip(part, *(wire.pipeline(*part) for wire in wires), strict=True):
                assert ours == theirs, f"{command!a:.300}"
        return ours

    return run
