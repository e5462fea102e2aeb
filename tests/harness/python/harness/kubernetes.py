"""Sets up objects and accounts on a real API server."""

import base64
import contextlib
import json
import secrets
import ssl
import subprocess

import httpx
import yaml

from harness.programs import CACHE, ROOT, TIMEOUT

#: The rules that the built-in role `view` has for these resources, with the chart installed.
VIEW = [
    {"apiGroups": ["kvfleet.dev"], "resources": ["kvclusters", "tenants", "kvbackups", "kvrestores"], "verbs": ["get", "list", "watch"]},
    {
        "apiGroups": ["", "apps", "batch", "policy", "networking.k8s.io"],
        "resources": [
            *("pods", "pods/log", "events", "services", "configmaps", "persistentvolumeclaims", "serviceaccounts"),
            *("statefulsets", "controllerrevisions", "deployments", "jobs", "poddisruptionbudgets", "networkpolicies"),
        ],
        "verbs": ["get", "list", "watch"],
    },
]


class Kubernetes:
    """An administrator of the API server in `kubeconfig`."""

    def __init__(self, kubeconfig):
        self.kubeconfig = kubeconfig

    def kubectl(self, *arguments, stdin=None):
        own = CACHE / "kubernetes/kubectl"
        command = [own if own.exists() else "kubectl", "--kubeconfig", self.kubeconfig, *arguments]
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)
        assert done.returncode == 0, f"kubectl {arguments}: {done.stderr}"
        return done.stdout

    def http(self):
        """Returns a new HTTP client. The kubeconfig must have a token."""
        config = yaml.safe_load(self.kubeconfig.read_text())
        cluster, token = config["clusters"][0]["cluster"], config["users"][0]["user"]["token"]
        tls = ssl.create_default_context(cadata=base64.b64decode(cluster["certificate-authority-data"]).decode())
        headers = {"authorization": f"Bearer {token}"}
        return httpx.Client(base_url=cluster["server"], verify=tls, headers=headers, trust_env=False, timeout=TIMEOUT)

    def apply(self, namespace, *objects):
        """Applies objects. A `status` is written too, for tests without the operator."""
        self._apply(namespace, [{key: value for key, value in one.items() if key != "status"} for one in objects])
        if with_status := [one for one in objects if "status" in one]:
            self._apply(namespace, with_status, "--subresource=status")

    def _apply(self, namespace, objects, *flags):
        items = json.dumps({"apiVersion": "v1", "kind": "List", "items": objects})
        # A server-side apply always rejects unknown fields, and kubectl's own validation would parse the OpenAPI document each time.
        self.kubectl("apply", "--server-side", "--force-conflicts", "--validate=false", *flags, "-n", namespace, "-f", "-", stdin=items)

    def get(self, namespace, kind, name):
        return json.loads(self.kubectl("get", "-n", namespace, kind, name, "-o", "json"))

    @contextlib.contextmanager
    def namespace(self):
        name = f"cli-{secrets.token_hex(4)}"
        self.kubectl("create", "namespace", name)
        try:
            yield name
        finally:
            self.kubectl("delete", "namespace", name, "--wait=false")

    def kubeconfig_for(self, namespace, directory, rules=None, cluster_wide=False):
        """Writes a kubeconfig that defaults to `namespace`: the administrator's, or that of an account with only `rules`."""
        config = yaml.safe_load(self.kubectl("config", "view", "--raw", "--minify"))
        config["contexts"][0]["context"]["namespace"] = namespace
        name = f"user-{secrets.token_hex(4)}"
        if rules is not None:
            rbac = {"apiVersion": "rbac.authorization.k8s.io/v1", "metadata": {"name": name}}
            kind = "ClusterRole" if cluster_wide else "Role"
            role = {"apiGroup": "rbac.authorization.k8s.io", "kind": kind, "name": name}
            account = {"kind": "ServiceAccount", "name": name, "namespace": namespace}
            self.apply(
                namespace,
                {**rbac, "kind": kind, "rules": rules},
                {**rbac, "kind": f"{kind}Binding", "roleRef": role, "subjects": [account]},
                core("ServiceAccount", name),
            )
            config["users"][0]["user"] = {"token": self.kubectl("create", "token", name, "-n", namespace).strip()}
        path = directory / f"{name}.kubeconfig"
        path.write_text(yaml.safe_dump(config))
        return path


def resource(kind, name, spec, status=None):
    """Builds a custom resource of kvfleet."""
    built = {"apiVersion": "kvfleet.dev/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec}
    return built if status is None else {**built, "status": status}


def core(kind, name, **fields):
    """Builds an object of the core API group."""
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, **fields}


@contextlib.contextmanager
def api_server(directory):
    """Runs an API server with the CRDs, without the operator or a kubelet."""
    script = ROOT / "dev/cluster/api-server"
    try:
        subprocess.run([script, "up", directory], check=True)
        server = Kubernetes(directory / "kubeconfig")
        server.kubectl("apply", "--server-side", "--validate=false", "-f", ROOT / "crds/generated")
        server.kubectl("wait", "--for=condition=Established", "--timeout=90s", "crd", "--all")
        yield server
    finally:
        subprocess.run([script, "down", directory], check=True)
