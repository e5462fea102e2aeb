"""The ways to send a step. Each channel encodes a text, sends the result, and receives the response."""

import functools
import json
import re
import socket
import subprocess

from harness import redis_wire
from harness.programs import built, tool

TIMEOUT = 10
#: A response that succeeds, but shows that the step did not do its work.
NO_WORK = re.compile(rb'"(items|changes|values)":\[\]|"succeeded":false|"(imported|deleted)":0\b')
find_tool = functools.cache(tool)


class UnexpectedResponse(Exception):
    pass


class Connection:
    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), TIMEOUT)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.file = self.socket.makefile("rb", 64 << 10)

    def send(self, request):
        self.socket.sendall(request)

    def close(self):
        self.file.close()
        self.socket.close()


class Rest(Connection):
    def __init__(self, port, token):
        super().__init__(port)
        self.token = token

    def encode(self, text):
        method, target, *words = text.split(" ")
        headers, body = {"Host": "localhost", "Authorization": f"Bearer {self.token}"}, ""
        for word in words:
            if word.startswith("@"):
                headers["Authorization"] = f"Bearer {word[1:]}"
            elif word[0].isupper():
                name, _, headers[name] = word.partition(":")
            else:
                body = word
                headers.setdefault("Content-Type", "application/json" if body.startswith("{") else "text/plain")
        if method != "GET":
            headers["Content-Length"] = len(body)
        return "\r\n".join([f"{method} {target} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items()), "", body]).encode()

    def receive(self):
        """Returns the body. That of a change stream stays unread."""
        status = self.file.readline()[9:12]
        head = b"\n".join(iter(lambda: self.file.readline().strip(), b"")).lower()
        if b"text/event-stream" in head:
            return b""

        if b"transfer-encoding: chunked" in head:
            body = b"".join(iter(lambda: self.file.read(int(self.file.readline(), 16) + 2)[:-2], b""))
        else:
            length = re.search(rb"content-length: (\d+)", head)
            body = self.file.read(int(length[1])) if length else b""
        if status not in (b"200", b"201", b"202", b"204") or NO_WORK.search(body, 0, 200):
            detail = json.loads(body)["code"] if b"problem+json" in head else body[:60]
            raise UnexpectedResponse(f"{status.decode()} {detail}")
        return body


@functools.lru_cache(maxsize=4)
def encode_pipeline(text):
    return b"".join(redis_wire.encode(*command.split(b" ")) for command in text.encode().split(b" | "))


class Redis(Connection):
    def __init__(self, port, login):
        super().__init__(port)
        self.send(self.encode(login))
        self.receive()

    def encode(self, text):
        self.pending_replies = text.count(" | ") + 1
        return encode_pipeline(text)

    def receive(self):
        """Skips the replies. Errors, nulls and empty arrays are unexpected."""
        readline, read = self.file.readline, self.file.read
        for _ in range(self.pending_replies):
            line, unread = readline(), 1
            if line == b"*0\r\n":
                raise UnexpectedResponse("an empty array")
            while True:
                kind = line[:1]
                if kind in b"-_" or line.startswith((b"$-", b"*-")):
                    raise UnexpectedResponse(line[:60].decode().strip() or "the connection has closed")
                if kind == b"$":
                    read(int(line[1:]) + 2)
                elif kind in b"*%":
                    unread += int(line[1:]) * (2 if kind == b"%" else 1)
                unread -= 1
                if not unread:
                    break
                line = readline()


class Program:
    """Runs a program for each step."""

    def __init__(self, environment):
        self.environment = environment

    def encode(self, text):
        line, _, stdin = text.partition("\n")
        name, *arguments = line.split(" ")
        return [find_tool(name) if name == "redis-cli" else built(name), *arguments], stdin

    def send(self, request):
        command, stdin = request
        self.result = subprocess.run(command, input=stdin, capture_output=True, text=True, env=self.environment, timeout=60, check=False)

    def receive(self):
        if self.result.returncode:
            raise UnexpectedResponse(f"exit code {self.result.returncode}: {self.result.stderr.strip()[-60:]!r}")

    def close(self):
        pass


class Driver:
    """A running program of `clients/`. It reads `TENANT LIBRARY OPERATION SIZE`, makes that call, and prints `ok`.

    Retries are off, because a client would otherwise send sequences, which release 0.7.0 rejects.
    """

    def __init__(self, process, tenant):
        self.process, self.tenant = process, tenant

    def encode(self, text):
        return f"{self.tenant} {text.partition(' ')[2]}\n".encode()

    def send(self, request):
        self.process.stdin.write(request)

    def receive(self):
        if (line := self.process.stdout.readline()) != b"ok\n":
            raise UnexpectedResponse(line[:60].decode().strip() or "the client has exited")

    def close(self):
        pass
