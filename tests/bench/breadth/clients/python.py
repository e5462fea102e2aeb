"""Calls the Python client, or the standard library, for `Driver` in channels.py. The arguments are an endpoint and a token per tenant."""

import asyncio
import http.client
import io
import json
import sys
from urllib.parse import urlsplit

from kvfleet import AsyncClient, Client


class Tenant:
    def __init__(self, endpoint, token):
        self.token, self.url = token, urlsplit(endpoint)
        self.connection = http.client.HTTPConnection(self.url.netloc)
        self.blocking = Client(endpoint, token).repeating(0)
        self.concurrent = AsyncClient(endpoint, token).repeating(0)
        self.streams = []

    def client(self, operation, size):
        if operation == "get":
            assert self.blocking.get(f"value:{size}")
        elif operation == "put":
            self.blocking.put("written", b"x" * size)
        else:
            assert len(self.blocking.scan(prefix="k/", limit=size).items) == size

    def plain(self, operation, size):
        if operation == "get":
            self.fetch("GET", f"keys/value:{size}")
        elif operation == "put":
            self.fetch("PUT", "keys/written", b"x" * size)
        else:
            assert len(json.loads(self.fetch("GET", f"keys?prefix=k/&limit={size}"))["items"]) == size

    def fetch(self, method, resource, body=None):
        self.connection.request(method, f"{self.url.path}/{resource}", body, {"authorization": f"Bearer {self.token}"})
        response = self.connection.getresponse()
        assert response.status < 300, response.status
        return response.read()

    async def client_gets(self, count):
        assert all(await asyncio.gather(*(self.concurrent.get(f"value:{count}") for _ in range(count))))

    async def plain_gets(self, count):
        while len(self.streams) < count:
            self.streams.append(await asyncio.open_connection(self.url.hostname, self.url.port))
        request = f"GET {self.url.path}/keys/value:{count} HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {self.token}\r\n\r\n"

        async def fetch(reader, writer):
            writer.write(request.encode())
            assert b" 200 " in await reader.readline()
            headers = http.client.parse_headers(io.BytesIO(await reader.readuntil(b"\r\n\r\n")))
            return await reader.readexactly(int(headers["content-length"]))

        await asyncio.gather(*(fetch(*stream) for stream in self.streams))


tenants = list(map(Tenant, sys.argv[1::2], sys.argv[2::2]))
with asyncio.Runner() as runner:
    for line in sys.stdin:
        number, library, operation, size = line.split()
        caller = tenants[int(number)]
        try:
            if operation == "gets":
                runner.run(getattr(caller, f"{library}_gets")(int(size)))
            else:
                getattr(caller, library)(operation, int(size))
            print("ok", flush=True)
        except Exception as error:  # noqa: BLE001
            print(repr(error), flush=True)
