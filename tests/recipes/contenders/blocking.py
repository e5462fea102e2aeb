"""The blocking contender of test_contention.py, which describes its commands."""

import sys

from kvfleet import Client, Operation


def main(key: str, holder: str, ttl: str) -> None:
    with Client.from_env() as client:
        for line in sys.stdin:
            match line.strip():
                case "acquire":
                    lock = client.lock(key, holder=holder, ttl=float(ttl))
                    lock.acquire()
                    print("acquired", lock.fencing_number)
                case "check":
                    print("held" if lock.held else "lost")
                case "write":
                    print(lock.fencing_number)
                case "count":
                    client.batch([Operation.add(f"{key}/count", 1)], checks=[lock.check])
                    print("counted")
                case "await-loss":
                    lock.lost.wait()
                    print("notified")
                case "release":
                    lock.release()
                    print("released")
                case command:
                    sys.exit(f"unknown command {command!r}")


main(*sys.argv[1:])
