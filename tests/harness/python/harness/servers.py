"""Loopback servers that stand in for other systems, and their certificates."""

import base64
import contextlib
import http.client
import http.server
import json
import select
import socket
import socketserver
import ssl
import subprocess
import threading


def issue(directory, name, *, ca=None, extensions=None, days=2):
    """Writes NAME.crt and NAME.key. Without `ca` the certificate is a self-signed CA."""

    def openssl(*arguments):
        subprocess.run(["openssl", *arguments], cwd=directory, check=True, capture_output=True)

    key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", f"{name}.key", "-subj", f"/CN={name}"]
    if not ca:
        openssl("req", "-x509", *key, "-out", f"{name}.crt", *(["-addext", extensions] if extensions else []))
        return
    openssl("req", "-new", *key, "-out", "request")
    (directory / "extensions").write_text(extensions or "")
    # Without extensions, OpenSSL before 3.2 issues X.509 v1.
    signer = ["-CA", f"{ca}.crt", "-CAkey", f"{ca}.key", "-set_serial", "7", *(["-extfile", "extensions"] if extensions else [])]
    openssl("x509", "-req", "-in", "request", *signer, "-days", str(days), "-out", f"{name}.crt")


def server_tls(directory, name, clients=ssl.CERT_NONE):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(directory / f"{name}.crt", directory / f"{name}.key")
    if clients != ssl.CERT_NONE:
        context.load_verify_locations(directory / "ca.crt")
        context.verify_mode = clients
    return context


class Server(socketserver.ThreadingTCPServer):
    """Serves within a `with` block. `tls` may be replaced between connections, and handlers append to `seen`."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, handler, tls=None):
        super().__init__(("127.0.0.1", 0), handler)
        self.tls, self.seen, self.port = tls, [], self.server_address[1]
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.port}"

    def __enter__(self):
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()
        return self

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def finish_request(self, request, address):
        request.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with contextlib.suppress(OSError), self.tls.wrap_socket(request, server_side=True) if self.tls else request as connection:
            super().finish_request(connection, address)


class Handler(http.server.BaseHTTPRequestHandler):
    """Responds with the status and the bytes or JSON that `respond` returns, or closes the connection if that is None."""

    def do_GET(self):
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if response := self.respond():
            status, document, *content_type = response
            body = document if isinstance(document, bytes) else json.dumps(document).encode()
            self.send_response(status)
            self.send_header("Content-Type", content_type[0] if content_type else "application/json")
            self.send_header("Content-Length", len(body))
            self.end_headers()
            self.wfile.write(body)

    do_POST = do_PUT = do_PATCH = do_DELETE = do_GET

    def log_message(self, *_):
        pass


class Proxy(socketserver.StreamRequestHandler):
    """Opens a tunnel to a loopback port by CONNECT or SOCKS5, and records the login and the target. It rejects the user `wrong`."""

    rbufsize = 0

    def handle(self):
        login, host, port = self.socks() if self.rfile.read(1) == b"\5" else self.connect()
        self.server.seen.append((login, host, port))
        if port:
            with socket.create_connection(("127.0.0.1", port)) as target:
                others = {self.connection: target, target: self.connection}
                while data := (source := select.select(list(others), [], [])[0][0]).recv(1 << 16):
                    others[source].sendall(data)

    def connect(self):
        host, port = self.rfile.readline().split()[1].rsplit(b":", 1)
        login = base64.b64decode(http.client.parse_headers(self.rfile).get("Proxy-Authorization", "").removeprefix("Basic "))
        is_accepted = not login.startswith(b"wrong")
        self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n" if is_accepted else b"HTTP/1.1 407 Proxy Authentication Required\r\n\r\n")
        return login, host.lower(), is_accepted and int(port)

    def socks(self):
        read, write, login = self.rfile.read, self.wfile.write, b""

        def field():
            return read(read(1)[0])

        if 2 in field():
            write(b"\5\2")
            read(1)
            login = field() + b":" + field()
            if login.startswith(b"wrong"):
                write(b"\1\1")
                return login, None, None
        write(b"\1\0" if login else b"\5\0")
        _host = field() if read(4)[3] == 3 else read(4)
        port = int.from_bytes(read(2), "big")
        write(b"\5\0\0\1" + bytes(6))
        return login, None, port
