"""Issuers of certificates (OpenSSL) and of tokens (oidc-provider)."""

import contextlib
import json
import secrets
import ssl
import subprocess
import time
from pathlib import Path

import httpx
from harness.ports import free_ports
from harness.programs import TIMEOUT, tool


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
        command = ["node", Path(__file__).with_name("provider.mjs"), tool("oidc-provider"), self.url, own.file, own.key_file]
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
