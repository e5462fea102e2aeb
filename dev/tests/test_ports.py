"""The harness gives a test no port that another one uses."""

import contextlib
import errno
import os
import socket

import pytest
from harness.programs import free_ports

# The kernel chooses among about 7,000 ports, so two independent sets of this size almost always overlap.
COUNT = 250


def test_port_in_use_on_another_loopback_address_is_not_free():
    with contextlib.ExitStack() as stack:
        held = [stack.enter_context(socket.socket()) for _ in range(COUNT)]
        for one in held:
            one.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            one.bind(("127.2.0.1", 0))
        assert not {one.getsockname()[1] for one in held} & set(free_ports(COUNT))


def test_port_stays_reserved_before_its_server_starts():
    assert len({*free_ports(COUNT), *free_ports(COUNT)}) == 2 * COUNT


@pytest.mark.parametrize("cause", [errno.ECONNREFUSED, errno.EHOSTUNREACH, errno.ETIMEDOUT])
def test_port_that_a_firewall_rule_diverts_is_not_free(monkeypatch, cause):
    """A real rule needs root, so the first connection fails as it does when the rule's target is gone."""
    connect = socket.create_connection
    diverted = []

    def divert_first(address, **options):
        if not diverted:
            diverted.append(address[1])
            raise OSError(cause, os.strerror(cause))
        return connect(address, **options)

    monkeypatch.setattr(socket, "create_connection", divert_first)
    [port] = free_ports(1)
    assert port != diverted[0]
