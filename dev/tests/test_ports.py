"""The harness gives a test no port that another one uses."""

import socket
import subprocess
import sys
from pathlib import Path

from harness.ports import BLOCK_PORTS, MAX_BLOCKS, free_ports, reserve_port

COUNT = 250


def test_port_in_use_on_another_loopback_address_is_not_free():
    # The next port must be in the same block.
    while (used := reserve_port() + 1) % BLOCK_PORTS == 0:
        pass
    with socket.socket() as held:
        held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        held.bind(("127.2.0.1", used))
        assert used not in free_ports(COUNT)


def test_port_stays_reserved_before_its_server_starts():
    own = [*free_ports(COUNT), *free_ports(COUNT)]
    script = f"from harness.ports import free_ports; print(*free_ports({COUNT}))"
    others = map(int, subprocess.check_output([sys.executable, "-c", script]).split())
    assert len({*own, *others}) == 3 * COUNT


def test_no_port_is_ephemeral():
    """The kernel could give such a port to another process, and the firewall rule of a killed container could divert it."""
    lowest = int(Path("/proc/sys/net/ipv4/ip_local_port_range").read_text().split()[0])
    assert max(free_ports(2 * MAX_BLOCKS * BLOCK_PORTS)) < lowest
