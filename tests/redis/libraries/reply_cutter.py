"""A proxy that breaks a connection after the server has run a command, and before the client has the reply."""

import contextlib
import select
import socket
import socketserver
import threading
from dataclasses import replace


@contextlib.contextmanager
def cutting_reply(tenant, marker):
    """Yields the tenant at the proxy's address. Cuts the first reply that contains `marker`, and fails if there was none."""
    has_cut = threading.Event()

    def forward(client, *_):
        recent = b""
        with contextlib.suppress(ConnectionError), socket.create_connection(tenant.address) as server:
            while True:
                for source in select.select([client, server], [], [])[0]:
                    if not (data := source.recv(1 << 16)):
                        return
                    if source is server:
                        recent = recent[-len(marker) :] + data
                        if marker in recent and not has_cut.is_set():
                            has_cut.set()
                            return
                    (client if source is server else server).sendall(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), forward) as proxy:
        proxy.daemon_threads = True
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        try:
            yield replace(tenant, address=proxy.server_address)
        finally:
            proxy.shutdown()
    assert has_cut.is_set(), f"no reply contained {marker}"
