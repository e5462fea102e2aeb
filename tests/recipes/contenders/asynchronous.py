"""The asyncio contender of test_contention.py, which describes its commands."""

import asyncio
import sys

from kvfleet import AsyncClient, Operation


async def main(key: str, holder: str, ttl: str) -> None:
    async with AsyncClient.from_env() as client:
        while line := await asyncio.to_thread(sys.stdin.readline):
            match line.strip():
                case "acquire":
                    lock = client.lock(key, holder=holder, ttl=float(ttl))
                    await lock.acquire()
                    print("acquired", lock.fencing_number)
                case "check":
                    print("held" if lock.held else "lost")
                case "write":
                    print(lock.fencing_number)
                case "count":
                    await client.batch([Operation.add(f"{key}/count", 1)], checks=[lock.check])
                    print("counted")
                case "await-loss":
                    await lock.lost.wait()
                    print("notified")
                case "release":
                    await lock.release()
                    print("released")
                case command:
                    sys.exit(f"unknown command {command!r}")


asyncio.run(main(*sys.argv[1:]))
