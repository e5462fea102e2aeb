"""Measures the CPU time of the Python client, as a multiple of the standard library's for the same requests.

The baseline sends no `Accept-Encoding`, and only parses a scan with `json.loads`. In asyncio, it uses a stream for each connection.
"""

import asyncio
import functools
import http.client
import io
import json
import statistics
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from urllib.parse import urlsplit

from harness import member as members
from kvfleet import AsyncClient, Operation

ROUNDS = 7
CONCURRENCY = 64
RECORDS = 1_000


def cpu_seconds(call: Callable[[], object], count: int) -> float:
    start = time.process_time()
    for _ in range(count):
        call()
    return (time.process_time() - start) / count


def compare(name: str, count: int, baseline: Callable[[], object], client: Callable[[], object]) -> None:
    rounds = [(cpu_seconds(baseline, count), cpu_seconds(client, count)) for _ in range(ROUNDS)]
    micros = statistics.median(own for _, own in rounds) * 1e6
    print(f"| {name} | {micros:.0f} µs | {statistics.median(own / plain for plain, own in rounds):.1f} |")


def measure_blocking(member: members.Member) -> None:
    url = urlsplit(member.endpoint("demo"))
    connection = http.client.HTTPConnection(url.netloc)

    def fetch(resource: str) -> bytes:
        connection.request("GET", f"{url.path}/{resource}", headers={"authorization": f"Bearer {member.tokens['demo']}"})
        return connection.getresponse().read()

    with member.client("demo") as client:
        for kind, value in {"text": "x" * 256, "json": {"name": "x" * 200, "tags": ["a", "b"], "count": 7}}.items():
            client.import_records(Operation.put(f"{kind}/{number}", value) for number in range(RECORDS))
            resource = f"keys?prefix={kind}/&limit={RECORDS}"
            assert len(client.scan(prefix=f"{kind}/", limit=RECORDS).items) == len(json.loads(fetch(resource))["items"]) == RECORDS
            scan = functools.partial(client.scan, prefix=f"{kind}/", limit=RECORDS)
            compare(f"scan, {kind}", 5, lambda path=resource: json.loads(fetch(path)), scan)
        compare("get", 200, lambda: fetch("keys/text/0"), lambda: client.get("text/0"))


def measure_asyncio(member: members.Member, runner: asyncio.Runner) -> None:
    url = urlsplit(member.endpoint("demo"))
    streams = [runner.run(asyncio.open_connection(url.hostname, url.port)) for _ in range(CONCURRENCY)]
    request = f"GET {url.path}/keys/text/0 HTTP/1.1\r\nhost: {url.netloc}\r\nauthorization: Bearer {member.tokens['demo']}\r\n\r\n"
    client = AsyncClient(member.endpoint("demo"), member.tokens["demo"])

    async def fetch(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> bytes:
        writer.write(request.encode())
        assert b" 200 " in await reader.readline()
        headers = http.client.parse_headers(io.BytesIO(await reader.readuntil(b"\r\n\r\n")))
        return await reader.readexactly(int(headers["content-length"]))

    async def fetch_all() -> None:
        await asyncio.gather(*(fetch(*stream) for stream in streams))

    async def get_all() -> None:
        await asyncio.gather(*(client.get("text/0") for _ in streams))

    compare(f"{CONCURRENCY} gets at once, asyncio", 5, lambda: runner.run(fetch_all()), lambda: runner.run(get_all()))
    runner.run(client.close())


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory, members.alone(Path(directory), "--dev") as started, asyncio.Runner() as loop:
        measure_blocking(started)
        measure_asyncio(started, loop)
