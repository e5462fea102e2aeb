"""Cheap clients, so that the members get most of the machine's CPU time."""

import contextlib
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from harness.programs import TIMEOUT


class Rest:
    """One HTTP connection of a tenant. It needs a fraction of the CPU time of httpx."""

    def __init__(self, member, tenant, token):
        self.socket = socket.create_connection((member.host, member.data), TIMEOUT)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.file = self.socket.makefile("rb")
        self.base = f"/api/v1/tenants/{tenant}"
        self.headers = f"Host: {member.host}\r\nAuthorization: Bearer {token}\r\n"

    def close(self):
        self.file.close()
        self.socket.close()

    def __call__(self, method, resource, body=b"", content_type="text/plain", tolerated=(), upload_seconds=0):
        """Returns the status. It must mean success, an overloaded member or a timeout, or be in `tolerated`.

        The body follows the head after `upload_seconds`.
        """
        headers = f"{self.headers}Content-Type: {content_type}\r\nContent-Length: {len(body)}\r\n"
        head = f"{method} {self.base}/{resource} HTTP/1.1\r\n{headers}\r\n".encode()
        if upload_seconds:
            self.socket.sendall(head)
            time.sleep(upload_seconds)
            self.socket.sendall(body)
        else:
            self.socket.sendall(head + body)

        status = int(self.file.readline().split()[1])
        length = 0
        while line := self.file.readline().strip():
            if line.lower().startswith(b"content-length:"):
                length = int(line.partition(b":")[2])
        response = self.file.read(length)
        assert status < 300 or status in (503, 504, *tolerated), f"{method} {self.base}/{resource}: {status} {response[:500]!r}"
        return status


@contextlib.contextmanager
def clients(actions, rate):
    """Calls each action in its own thread, at most `rate` times per second. At the end of the block, raises the error of any action."""
    stop = threading.Event()

    def repeat(action, offset):
        due = time.monotonic() + offset
        while not stop.wait(max(due - time.monotonic(), 0)):
            action()
            due = max(due + 1 / rate, time.monotonic())

    with ThreadPoolExecutor(len(actions)) as pool:
        tasks = [pool.submit(repeat, action, index / len(actions) / rate) for index, action in enumerate(actions)]
        try:
            yield
        finally:
            stop.set()
            for task in tasks:
                task.result()
