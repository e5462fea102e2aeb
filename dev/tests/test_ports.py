"""The harness gives a test no port that another one uses."""

import contextlib
import socket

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
