"""peer_proxy.py LISTEN:TARGET...: forwards loopback ports to the members' peer ports, and can delay the connections of one member.

Each line `PID PORT SECONDS` on stdin delays both directions of the connections from that process or to that target port. It replaces the
previous line. The proxy exits at the end of stdin.
"""

import asyncio
import collections
import contextlib
import functools
import os
import sys
from dataclasses import dataclass
from pathlib import Path


@dataclass
class Fault:
    pid: int = 0
    port: int = 0
    seconds: float = 0

    def delay_of(self, source_port, target_port):
        if self.seconds and (target_port == self.port or source_port in local_ports(self.pid)):
            return self.seconds
        return 0


def local_ports(pid):
    """Returns the local ports of a process's TCP sockets."""
    sockets = set()
    for descriptor in Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            sockets.add(os.readlink(descriptor))
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    return {int(row[1].partition(":")[2], 16) for row in rows if f"socket:[{row[9]}]" in sockets}


class Proxy:
    def __init__(self):
        self.fault = Fault()
        #: The delay of each open connection, by its source port and its target port.
        self.delays = {}

    def set_fault(self, fault):
        self.fault = fault
        self.delays = {ports: fault.delay_of(*ports) for ports in self.delays}

    async def serve(self, target_port, client_reader, client_writer):
        ports = (client_writer.get_extra_info("peername")[1], target_port)
        self.delays[ports] = self.fault.delay_of(*ports)
        with contextlib.closing(client_writer), contextlib.suppress(OSError):
            reader, writer = await asyncio.open_connection("127.0.0.1", target_port)
            await asyncio.gather(self.copy(ports, client_reader, writer), self.copy(ports, reader, client_writer))
        del self.delays[ports]

    async def copy(self, ports, reader, writer):
        """Keeps reading while earlier data waits, so that the delay does not limit the bandwidth."""
        loop = asyncio.get_running_loop()
        delayed = collections.deque()
        with contextlib.closing(writer), contextlib.suppress(OSError):
            while data := await reader.read(1 << 20):
                # After the fault has ended, new data must not overtake delayed data.
                if self.delays[ports] or delayed:
                    delayed.append(data)
                    loop.call_later(self.delays[ports], lambda: writer.write(delayed.popleft()))
                else:
                    writer.write(data)
                await writer.drain()


async def main():
    proxy = Proxy()
    for pair in sys.argv[1:]:
        listen, target = map(int, pair.split(":"))
        await asyncio.start_server(functools.partial(proxy.serve, target), "127.0.0.1", listen)

    while line := await asyncio.to_thread(sys.stdin.readline):
        pid, port, seconds = line.split()
        proxy.set_fault(Fault(int(pid), int(port), float(seconds)))


if __name__ == "__main__":
    asyncio.run(main())
