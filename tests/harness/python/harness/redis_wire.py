"""A connection that shows the bytes of replies, which redis-py hides."""

import socket

from harness.programs import TIMEOUT


def encode(*words):
    words = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)


class Wire:
    def __init__(self, tenant, login=True):
        self.socket = socket.create_connection(tenant.address, TIMEOUT)
        self.file = self.socket.makefile("rb")
        assert not login or self("AUTH", tenant.token) == "+OK"

    def __del__(self):
        # The connection may have been refused.
        if hasattr(self, "file"):
            self.file.close()
            self.socket.close()

    def send(self, *commands):
        """Each command is a list of words, or a text with spaces between them."""
        self.socket.sendall(b"".join(encode(*(one.split() if isinstance(one, str) else one)) for one in commands))

    def read(self):
        """Returns bytes, a list, or any other reply as its line. That is empty at the end of the stream."""
        line = self.file.readline().decode().removesuffix("\r\n")
        if line[1:].isdigit() and line[0] == "$":
            return self.file.read(int(line[1:]) + 2)[:-2]
        return [self.read() for _ in range(int(line[1:]))] if line[1:].isdigit() and line[0] == "*" else line

    def pipeline(self, *commands):
        self.send(*commands)
        return [self.read() for _ in commands]

    def __call__(self, *words):
        return self.pipeline(words[0] if len(words) == 1 else words)[0]


def kinds(replies):
    """Shortens each error to its first word."""
    return [reply.split(" ")[0] if isinstance(reply, str) else reply for reply in replies]
