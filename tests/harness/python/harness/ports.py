"""Hands out TCP ports that no concurrent test gets, even while they are not bound. tests/harness/src/ports.rs claims the same blocks."""

import collections
import socket
import threading

#: Below the ephemeral ports, which the kernel gives to connections and to the published ports of containers.
PORTS = range(12_000, 30_000)
BLOCK_PORTS = 200
#: Blocks that one process holds. It then releases its oldest.
MAX_BLOCKS = 8


def _bind(kind, host, port):
    """Returns the bound socket, or None if the port is in use."""
    probe = socket.socket(type=kind)
    try:
        probe.bind((host, port))
    except OSError:
        probe.close()
        return None
    return probe


def _free_ports():
    claims = collections.deque()
    has_found = True
    while has_found:
        has_found = False
        for first in PORTS[::BLOCK_PORTS]:
            # A UDP socket on the first port of a block keeps the other processes out.
            if not (claim := _bind(socket.SOCK_DGRAM, "127.0.0.1", first)):
                continue
            claims.append(claim)
            if len(claims) > MAX_BLOCKS:
                claims.popleft().close()

            for port in range(first, first + BLOCK_PORTS):
                # On every address, because the members of a shard listen on their own.
                if probe := _bind(socket.SOCK_STREAM, "", port):
                    probe.close()
                    has_found = True
                    yield port
    raise OSError(f"no free port in {PORTS}")


_ports = _free_ports()
_lock = threading.Lock()


def reserve_port():
    with _lock:
        return next(_ports)


def free_ports(count):
    return [reserve_port() for _ in range(count)]
