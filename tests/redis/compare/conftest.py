import contextlib
from dataclasses import replace

import pytest
from harness.redis_server import redis_server

from .connection import Connection


@pytest.fixture
def servers(tenant, tmp_path, monkeypatch):
    """The tenant, and a Redis with the same password."""
    # Redis takes the order of SORT ALPHA from the locale.
    monkeypatch.setenv("LC_ALL", "C")
    with redis_server(tmp_path, "--requirepass", tenant.token) as server:
        yield tenant, replace(server, token=tenant.token)


@pytest.fixture
def table(tenant):
    """The names of kvnode's commands and subcommands, such as `XINFO` and `XINFO|GROUPS`."""
    with contextlib.closing(Connection(tenant, "2")) as connection:
        [(_, entries)] = connection.run([["COMMAND"]])
    return sorted(one.content[0].content.upper() for entry in entries for one in [entry, *entry.content[9].content])
