"""A KvCluster of real members, with the real operator and API server. This module plays the kubelet."""

import base64
import contextlib
import json
import secrets
import subprocess
import threading

import yaml
from harness import preload
from harness.group import STABLE_LEADER, Kvnode, as_flags
from harness.kubernetes import api_server, resource
from harness.programs import ROOT, TIMEOUT, background, built, repeatedly, wait_for

PORTS = (8080, 8081, 9090, 9443, 7400)


def mount(link, files):
    """Replaces all files of a directory at once."""
    if link.exists() and files == {file.name: file.read_text() for file in link.iterdir()}:
        return
    directory = link.with_name(f"{link.name}-{secrets.token_hex(4)}")
    directory.mkdir()
    for name, text in files.items():
        (directory / name).write_text(text)
    link.with_suffix(".new").symlink_to(directory)
    link.with_suffix(".new").replace(link)


class Cluster(contextlib.ExitStack):
    def start(self, directory, environment, replicas=1, **spec):
        # The operator expects fixed ports, so each member gets a loopback address of its own.
        self.network = "127." + ".".join(str(3 + secrets.randbelow(250)) for _ in range(2))
        self.address, self.members, self.resolver = f"{self.network}.1", [], preload.resolver()
        self.directory, self.client_secret, self.paused = directory, directory / "client", threading.Lock()
        self.api = self.enter_context(api_server(directory / "api"))
        subprocess.run([ROOT / "dev/cluster/api-server", "control", directory / "api"], check=True)
        self.http = self.enter_context(self.api.http())
        flags = ["--node-image=kvnode:dev", "--backup-image=kvbackup:dev", "--namespace=default"]
        flags += ["--service-account=operator", "--pod-name=operator", "--health-listen=127.0.0.1:0", "--metrics-listen=127.0.0.1:0"]
        log, environment = self.enter_context((directory / "operator.log").open("w")), {"KUBECONFIG": self.api.kubeconfig, **environment}
        self.watched = ["default"]

        def run_operator():
            command = [built("kvfleet-operator"), *flags, *(f"--watch-namespaces={namespace}" for namespace in self.watched)]
            return self.enter_context(background(command, env=environment, stdout=log, stderr=log))

        self.run_operator = run_operator
        self.operator = self.run_operator()
        self.api.apply(
            "default",
            resource("KvCluster", "prod", {"replicas": replicas, "storage": {"size": "1Gi"}, "tls": {"dnsNames": [self.address]}, **spec}),
            resource("Tenant", "acme", {"clusterRef": {"name": "prod"}}),
        )
        for _ in range(replicas):
            self.start_member(wait_for(f"the pod; see {directory}", lambda: self.get(f"pods/prod-s0-{len(self.members)}")))

        def sync():
            with self.paused:
                self.mount_secrets()

        self.enter_context(repeatedly(sync, 0.2))
        self.wait_until_ready()
        wait_for("the Tenant's Secret", self.client_secret.exists)

    def restart_operator(self):
        self.operator.terminate()
        self.operator.wait(TIMEOUT)
        self.operator = self.run_operator()

    def start_member(self, pod):
        member, address = pod["metadata"]["name"], f"{self.network}.{len(self.members) + 1}"
        wait_for("the members' Secret", lambda: self.secret("prod-peer-tls"))
        self.mount_secrets()
        (name,) = (volume["configMap"]["name"] for volume in pod["spec"]["volumes"] if "configMap" in volume)
        cluster_id = json.loads(self.get(f"configmaps/{name}")["data"]["node.yaml"])["clusterId"]
        paths = {"data-dir": member, "tls-dir": "prod-peer-tls", "token-keys": "prod-jwt/jwks.json"}
        flags = [f"--name={member}", f"--cluster-id={cluster_id}", f"--peer-advertise={member}.prod-peers.default.svc:7400", "--disk-reserve=16Mi"]
        flags += [f"--{flag}={self.directory / path}" for flag, path in paths.items()]
        node = Kvnode(member, self.directory / f"{member}.log", address, PORTS)
        node.redis = next((port["containerPort"] for port in pod["spec"]["containers"][0]["ports"] if port["name"] == "redis"), None)
        self.members.append(node)
        environment = {"LD_PRELOAD": str(self.resolver), "POD_NETWORK": self.network}
        node.start([built("kvnode"), f"--peer-listen={address}:{node.peer}", STABLE_LEADER, *as_flags(node.listen_settings(), flags)], env=environment)
        self.callback(node.kill)
        container = {"name": "kvnode", "image": "kvnode:dev", "imageID": "", "ready": True, "restartCount": 0, "state": {"running": {}}}
        ready = {"type": "Ready", "status": "True", "lastTransitionTime": pod["metadata"]["creationTimestamp"]}
        self.patch(f"pods/{member}/status", status={"phase": "Running", "podIP": address, "conditions": [ready], "containerStatuses": [container]})
        self.patch(f"persistentvolumeclaims/data-{member}/status", status={"phase": "Bound", "capacity": {"storage": "1Gi"}})

    def mount_secrets(self):
        for name in ("prod-peer-tls", "prod-jwt"):
            mount(self.directory / name, self.secret(name))
        # There is no cluster DNS.
        if files := {key: text.replace("prod.default.svc", self.address) for key, text in self.secret("acme-kv-credentials").items()}:
            mount(self.client_secret, files)

    def url(self, path):
        group = "apis/kvfleet.dev/v1alpha1" if path.startswith(("kvclusters", "tenants")) else "api/v1"
        return f"/{group}/namespaces/default/{path}"

    def get(self, path):
        response = self.http.get(self.url(path))
        return {} if response.status_code == 404 else response.raise_for_status().json()

    def patch(self, path, **change):
        response = self.http.patch(self.url(path), json=change, headers={"content-type": "application/merge-patch+json"})
        assert response.is_success, response.text

    def secret(self, name):
        return {key: base64.b64decode(text).decode() for key, text in self.get(f"secrets/{name}").get("data", {}).items()}

    def wait_for_condition(self, path, kind, status="True"):
        seen = {}

        def find():
            seen.update(self.get(path))
            wanted = (kind, status, seen["metadata"]["generation"])
            return [one for one in seen["status"].get("conditions", []) if (one["type"], one["status"], one["observedGeneration"]) == wanted]

        try:
            return wait_for(f"{kind}={status} of {path}", find)[0]
        except TimeoutError:
            print(yaml.safe_dump(seen["status"]))
            raise

    def wait_until_ready(self):
        for path in ("kvclusters/prod", "tenants/acme"):
            self.wait_for_condition(path, "Ready")
