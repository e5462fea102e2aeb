"""Scrapes a running member and a running operator, each in a state in which it exports all its metrics."""

import json
import re
import tempfile
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import httpx
import yaml
from harness.group import Group
from harness.ports import reserve_port
from harness.programs import TIMEOUT, background, built, wait_for

OBJECTS = yaml.safe_load(Path(__file__).with_name("objects.yaml").read_text())


class ApiServer(BaseHTTPRequestHandler):
    """Grants the Lease and lists OBJECTS. All other lists fail, so the operator starts no reconcile."""

    def do_GET(self) -> None:
        kind = next((kind for kind in OBJECTS if f"/{kind.lower()}s?" in self.path), None)
        if kind is None:
            self.respond(404, {"kind": "Status", "status": "Failure", "reason": "NotFound", "code": 404})
        elif "watch=true" in self.path:
            time.sleep(TIMEOUT)
        else:
            metadata = {"namespace": "default", "name": "example", "uid": kind, "resourceVersion": "1"}
            item = {"apiVersion": "kvfleet.dev/v1alpha1", "kind": kind, "metadata": metadata, **OBJECTS[kind]}
            self.respond(200, {"metadata": {"resourceVersion": "1"}, "items": [item]})

    def do_POST(self) -> None:
        self.respond(201, json.loads(self.rfile.read(int(self.headers["Content-Length"]))))

    def respond(self, status: int, body: object) -> None:
        self.send_response_only(status)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())


def get(port: int) -> str:
    return httpx.get(f"http://127.0.0.1:{port}/metrics", trust_env=False, timeout=TIMEOUT).text


def member() -> str:
    # Group sends a request when it starts, which creates the series of the request metrics.
    with tempfile.TemporaryDirectory() as home, Group(Path(home), size=3, flags=["--tenant-metrics=1"]) as group:
        port = group.members[0].metrics
        wait_for("the series of the other member", lambda: 'peer="b"' in get(port))
        return get(port)


def operator() -> str:
    port = reserve_port()
    flags = ["--node-image=kvnode:1", "--namespace=default", "--service-account=operator", "--pod-name=operator", "--log-level=error"]
    command = [built("kvfleet-operator"), *flags, "--health-listen=127.0.0.1:0", f"--metrics-listen=127.0.0.1:{port}"]

    def has_all_objects() -> bool:
        return set(re.findall(r'^kvfleet_([a-z]+)_.*name="example"', get(port), re.MULTILINE)) >= {"cluster", "tenant", "backup", "standby"}

    with ThreadingHTTPServer(("127.0.0.1", 0), ApiServer) as server, tempfile.NamedTemporaryFile("w") as config:
        clusters = [{"name": "fake", "cluster": {"server": f"http://127.0.0.1:{server.server_port}"}}]
        contexts = [{"name": "fake", "context": {"cluster": "fake"}}]
        print(json.dumps({"clusters": clusters, "contexts": contexts, "current-context": "fake"}), file=config, flush=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            with background(command, env={"KUBECONFIG": config.name}):
                wait_for("the operator to export the objects of objects.yaml", has_all_objects, retry_on=httpx.TransportError)
                return get(port)
        finally:
            server.shutdown()
