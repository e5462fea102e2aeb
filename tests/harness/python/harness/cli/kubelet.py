"""Stands in for a kubelet: serves the real API server's port-forwards from local members."""

import base64
import hashlib
import select
import socket
import threading
from urllib.parse import parse_qs, urlsplit

from harness.cli.statuses import loopback_node, ready_pod
from harness.servers import Handler, Server, issue, server_tls

#: From RFC 6455.
WEBSOCKET_GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
METRICS_PORT = 9090


class PortForwards(Server):
    """The kubelet's port. `members` has the member of each pod's name, and `seen` has the pod of each port-forward."""

    def __init__(self, directory, members):
        issue(directory, "kubelet")
        super().__init__(_PortForward, server_tls(directory, "kubelet"))
        self.members = members
        #: The first port-forward stays open, but delivers nothing after this many bytes.
        self.limit, self.stalled = None, threading.Event()


class Kubelet(PortForwards):
    """Each member is a ready pod of `cluster`, with its name from `pods` if that is given."""

    def __init__(self, api, namespace, group, cluster="demo", pods=None):
        super().__init__(group.directory, pods or {f"{cluster}-{member.name}": member for member in group.members})
        self.api, self.namespace, self.cluster = api, namespace, cluster
        api.apply(namespace, loopback_node(namespace, self.port), *map(self.pod, self.members))

    def __exit__(self, *_):
        self.api.kubectl("delete", "node", self.namespace, "--wait=false")
        super().__exit__()

    def pod(self, name):
        return ready_pod(name, self.cluster, nodeName=self.namespace)


class _PortForward(Handler):
    protocol_version = "HTTP/1.1"
    rbufsize = 0

    def respond(self):
        pod, self.close_connection = self.path.split("?")[0].split("/")[3], True
        port = int(parse_qs(urlsplit(self.path).query)["port"][0])
        local_port = self.server.members[pod].metrics if port == METRICS_PORT else self.server.members[pod].data
        limit, self.server.limit = self.server.limit, None
        self.server.seen.append(pod)
        accept = base64.b64encode(hashlib.sha1((self.headers["Sec-WebSocket-Key"] + WEBSOCKET_GUID).encode()).digest()).decode()
        self.send_response(101)
        self.send_header("Connection", "Upgrade")
        self.send_header("Upgrade", "websocket")
        self.send_header("Sec-WebSocket-Accept", accept)
        self.send_header("Sec-WebSocket-Protocol", "v4.channel.k8s.io")
        self.end_headers()
        for channel in [b"\0", b"\1"]:
            self.send_frame(channel + port.to_bytes(2, "little"))
        with socket.create_connection((self.server.members[pod].host, local_port)) as member:
            while limit is None or limit > 0:
                if self.connection.pending() or self.connection in select.select([self.connection, member], [], [])[0]:
                    member.sendall(self.read_frame()[1:])
                elif data := member.recv(1 << 15):
                    self.send_frame(b"\0" + data)
                    limit = limit and limit - len(data)
                else:
                    self.wfile.write(b"\x88\0")
                    return
        self.server.stalled.set()
        self.rfile.read()

    def send_frame(self, payload):
        length = bytes([len(payload)]) if len(payload) < 126 else b"\x7e" + len(payload).to_bytes(2, "big")
        self.wfile.write(b"\x82" + length + payload)

    def read_frame(self):
        kind, length = self.read(2)
        if kind != 0x82:
            raise ConnectionResetError
        length = int.from_bytes(self.read(2), "big") if length == 0xFE else length & 0x7F
        mask = self.read(4)
        return bytes(byte ^ mask[index % 4] for index, byte in enumerate(self.read(length)))

    def read(self, count):
        data = b""
        while len(data) < count:
            if not (part := self.rfile.read(count - len(data))):
                raise ConnectionResetError
            data += part
        return data
