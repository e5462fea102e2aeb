"""A TCP proxy that injects the faults of faults.yaml. README.md describes them.

Usage: `fault_proxy.py MEMBER_PORT PORT DEAD_PORT`. It needs only the standard library, because the runners of all clients start it.
"""

import asyncio
import contextlib
import re
import sys
from dataclasses import dataclass, field

HOST = "127.0.0.1"
CONTROL = re.compile(rb"POST /fault/(none|slow|silence|lose-reply|hold-write) ")
WRITE = re.compile(rb"(PUT|POST|PATCH|DELETE) (?!\S*/batch/get)")
END_OF_EVENT = re.compile(rb"(?<=}\n)")
READ_BYTES = 65536
WRITE_DELAY_SECONDS = 0.1
RESPONSE_DELAY_SECONDS = 0.05
#: How long the member may work on a request whose client has gone.
LINGER_SECONDS = 1


@dataclass
class Connection:
    #: The number of `silence` faults before the connection was opened.
    generation: int
    loses_reply: bool = False
    is_held: bool = False


@dataclass
class Proxy:
    member_port: int
    fault: bytes = b"none"
    generation: int = 0
    #: The request that `hold-write` has kept from the member.
    held: bytearray = field(default_factory=bytearray)

    async def serve(self, from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        connection = Connection(self.generation)
        with contextlib.suppress(ConnectionError), contextlib.closing(to_client):
            chunk = await from_client.read(READ_BYTES)
            if control := CONTROL.match(chunk):
                await self.deliver_held()
                to_client.write(b"HTTP/1.1 %s\r\ncontent-length: 0\r\nconnection: close\r\n\r\n" % self.set_fault(control[1]))
                return

            from_member, to_member = await asyncio.open_connection(HOST, self.member_port)
            responses = asyncio.create_task(self.forward_responses(connection, from_member, to_client))
            with contextlib.closing(to_member):
                while chunk:
                    await self.forward_request(connection, chunk, to_member)
                    chunk = await from_client.read(READ_BYTES)
                await asyncio.wait([responses], timeout=LINGER_SECONDS)

    async def deliver_held(self) -> None:
        if self.held:
            from_member, to_member = await asyncio.open_connection(HOST, self.member_port)
            with contextlib.closing(to_member):
                to_member.write(bytes(self.held))
                self.held.clear()
                await from_member.readline()

    def set_fault(self, fault: bytes) -> bytes:
        """Returns the status of the response. A fault that met no write fails the scenario, which would otherwise prove nothing."""
        previous = self.fault
        self.fault = fault
        if fault == b"silence":
            self.generation += 1
        return b"409 No Write Was Sent" if previous in (b"lose-reply", b"hold-write") else b"200 OK"

    async def forward_request(self, connection: Connection, chunk: bytes, to_member: asyncio.StreamWriter) -> None:
        if connection.generation != self.generation:
            return

        if self.fault == b"hold-write" and WRITE.match(chunk):
            self.fault = b"none"
            connection.is_held = True
        if connection.is_held:
            self.held += chunk
            return

        if self.fault == b"slow" and WRITE.match(chunk):
            await asyncio.sleep(WRITE_DELAY_SECONDS)
        if self.fault == b"lose-reply" and WRITE.match(chunk):
            self.fault = b"none"
            connection.loses_reply = True
        to_member.write(chunk)
        await to_member.drain()

    async def forward_responses(self, connection: Connection, from_member: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        with contextlib.suppress(ConnectionError):
            while (chunk := await from_member.read(READ_BYTES)) and not connection.loses_reply:
                if connection.generation != self.generation:
                    return
                is_slow = self.fault == b"slow"
                for part in END_OF_EVENT.split(chunk) if is_slow else [chunk]:
                    await asyncio.sleep(RESPONSE_DELAY_SECONDS if is_slow else 0)
                    to_client.write(part)
                    await to_client.drain()

        if connection.generation == self.generation:
            to_client.close()


async def never_respond(from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
    with contextlib.suppress(ConnectionError), contextlib.closing(to_client):
        await from_client.read()


async def main(member_port: int, port: int, dead_port: int) -> None:
    async with await asyncio.start_server(never_respond, HOST, dead_port):
        server = await asyncio.start_server(Proxy(member_port).serve, HOST, port, backlog=1024)
        await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(main(*map(int, sys.argv[1:])))
