"""Reads the output of a command, and interrupts its connections."""

import contextlib
import json
import os
import select
import socket
import tarfile
import threading

from harness.programs import TIMEOUT


class Lines:
    """Reads lines from a pipe, only on demand, and fails instead of waiting forever."""

    def __init__(self, pipe):
        self.descriptor, self.buffer = pipe.fileno(), b""

    def next(self):
        while b"\n" not in self.buffer:
            assert select.select([self.descriptor], [], [], TIMEOUT)[0], "timed out waiting for a line"
            chunk = os.read(self.descriptor, 1 << 16)
            assert chunk, "the command closed its output"
            self.buffer += chunk
        line, self.buffer = self.buffer.split(b"\n", 1)
        return line.decode()

    def json_until(self, is_last):
        documents = [json.loads(self.next())]
        while not is_last(documents[-1]):
            documents.append(json.loads(self.next()))
        return documents


class Relay:
    """A loopback proxy for a member. It withholds all response bytes after the first `limit`, until `cut` is called."""

    def __init__(self, member, limit):
        self.member, self.limit, self.sockets, self.stalled = member, limit, [], threading.Event()
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.endpoint = f"http://127.0.0.1:{self.listener.getsockname()[1]}/api/v1/tenants/acme"

    def __enter__(self):
        threading.Thread(target=self._accept, daemon=True).start()
        return self

    def __exit__(self, *_):
        self.sockets.append(self.listener)
        self.cut()

    def wait_until_stalled(self):
        assert self.stalled.wait(TIMEOUT), "the response did not reach the limit"

    def cut(self):
        """Breaks the open connections. Later ones have no limit."""
        sockets, self.sockets, self.limit = self.sockets, [], None
        for one in sockets:
            with contextlib.suppress(OSError), one:
                one.shutdown(socket.SHUT_RDWR)

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                client = self.listener.accept()[0]
                try:
                    server = socket.create_connection((self.member.host, self.member.data))
                except OSError:
                    client.close()
                    continue
                self.sockets += [client, server]
                for arguments in [(client, server, None), (server, client, self.limit)]:
                    threading.Thread(target=self._copy, args=arguments, daemon=True).start()

    def _copy(self, source, target, limit):
        with contextlib.suppress(OSError):
            while chunk := source.recv(1 << 16):
                target.sendall(chunk[:limit])
                if limit is not None and (limit := limit - len(chunk)) < 0:
                    self.stalled.set()
                    return
            target.shutdown(socket.SHUT_WR)


def finish(terminal):
    """Waits for a command on a terminal, and returns its exit code and its remaining output."""
    output = terminal.read()
    terminal.close()
    return terminal.exitstatus, output


def read_bundle(path):
    """Returns the text of each file of a support bundle, by its path below the bundle's folder."""
    with tarfile.open(path) as archive:
        return {entry.name.split("/", 1)[1]: archive.extractfile(entry).read().decode() for entry in archive}


def files_with(files, text):
    return [path for path, content in files.items() if text in content]
