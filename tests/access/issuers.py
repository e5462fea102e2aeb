"""Issuers of certificates (OpenSSL) and of tokens (oidc-provider), and a proxy in front of the latter."""

import contextlib
import json
import secrets
import select
import socket
import ssl
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import httpx
from harness.programs import ROOT, TIMEOUT, free_ports


class Certificate:
    """A CA, or with `names` a server's certificate."""

    def __init__(self, directory, issuer=None, names=None):
        name = secrets.token_hex(4)
        self.file, self.key_file = directory / f"{name}.crt", directory / f"{name}.key"
        command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={name}"]
        command += ["-CA", issuer.file, "-CAkey", issuer.key_file] if issuer else []
        for extension in ["basicConstraints=CA:FALSE", f"subjectAltName={names}"] if names else ["keyUsage=keyCertSign"]:
            command += ["-addext", extension]
        subprocess.run([*command, "-out", self.file, "-keyout", self.key_file], check=True, capture_output=True)
        self.pem, self.key = self.file.read_text(), self.key_file.read_text()


class Provider(contextlib.AbstractContextManager):
    def __init__(self, directory, host="127.0.0.1"):
        (self.port,) = free_ports(1)
        self.url, self.ca = f"https://{host}:{self.port}", Certificate(directory)
        own = Certificate(directory, self.ca, "IP:127.0.0.1,DNS:id.localhost")
        modules = subprocess.check_output([ROOT / "dev/oidc-provider"], text=True).strip()
        command = ["node", Path(__file__).with_name("provider.mjs"), modules, self.url, own.file, own.key_file]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.call("rotate", "RS256")

    def __exit__(self, *_):
        self.process.communicate(timeout=TIMEOUT)

    def call(self, *command):
        print(json.dumps(command), file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline())

    def sign(self, header=None, **claims):
        """Signs with the newest key. None removes a default claim."""
        claims = {"iss": self.url, "aud": "kvfleet", "sub": "nobody", "exp": int(time.time()) + 600, **claims}
        return self.call("sign", {name: value for name, value in claims.items() if value is not None}, header)

    def browser(self):
        tls = ssl.create_default_context(cadata=self.ca.pem)
        return httpx.Client(base_url=f"https://127.0.0.1:{self.port}", verify=tls, trust_env=False, timeout=TIMEOUT)

    def login(self, user):
        """Runs the authorization code flow, and returns the ID token."""
        redirect = {"redirect_uri": f"{self.url}/done"}
        with self.browser() as http:
            response = http.get("/auth", params={"client_id": "kvfleet", "response_type": "code", "scope": "openid", **redirect})
            for form in ({"prompt": "login", "login": user}, {"prompt": "consent"}):
                response = http.get(http.post(response.headers["location"], data=form).headers["location"])
            form = {"grant_type": "authorization_code", "code": httpx.URL(response.headers["location"]).params["code"], **redirect}
            return http.post("/token", data=form, auth=("kvfleet", "secret")).json()["id_token"]


@contextlib.contextmanager
def proxy_to(port):
    """Yields the URL of a proxy that tunnels only to this loopback port, and the target and credentials of each request."""
    requests = []

    class Handler(BaseHTTPRequestHandler):
        def do_CONNECT(self):
            requests.append((self.path, self.headers["proxy-authorization"]))
            with socket.create_connection(("127.0.0.1", port)) as upstream, contextlib.suppress(ConnectionError):
                self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
                other = {upstream: self.connection, self.connection: upstream}
                while (ready := select.select(list(other), [], [], TIMEOUT)[0]) and (data := ready[0].recv(65536)):
                    other[ready[0]].sendall(data)

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://user:secret@127.0.0.1:{server.server_port}", requests
        server.shutdown()
