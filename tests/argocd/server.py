"""Runs Argo CD's controller and repository server as local processes, and deploys applications from local Git repositories."""

import contextlib
import json
import os
import re
import secrets
import subprocess
import time

import yaml
from harness.kubernetes import core
from harness.ports import free_ports
from harness.programs import CACHE, ROOT, background, tool, wait_for
from harness.redis_server import redis_server

GROUP = "argoproj.io"
TIMEOUT = float(os.environ.get("KVFLEET_TIMEOUT_SECONDS", "300"))


def argo_object(kind, name, spec):
    return {"apiVersion": f"{GROUP}/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def definition(kind):
    """Builds a CRD without a schema, which is all that the controller needs."""
    plural = f"{kind.lower()}s"
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    versions = [{"name": "v1alpha1", "served": True, "storage": True, "schema": schema}]
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.{GROUP}"},
        "spec": {"group": GROUP, "scope": "Namespaced", "names": {"kind": kind, "plural": plural}, "versions": versions},
    }


@contextlib.contextmanager
def definitions(kind):
    crds = [definition("Application"), definition("AppProject")]
    names = [f"crd/{crd['metadata']['name']}" for crd in crds]
    kind.apply("default", *crds)
    try:
        kind.kubectl("wait", "--for=condition=Established", f"--timeout={TIMEOUT}s", *names)
        yield
    finally:
        kind.kubectl("delete", *names)


def configure(kind, namespace, directory):
    """Creates Argo CD's settings, and installs the health script with the command of the manual."""
    settings = core("ConfigMap", "argocd-cm")
    secret = core("Secret", "argocd-secret", stringData={"server.secretkey": secrets.token_hex(16)})
    for one in (settings, secret):
        one["metadata"]["labels"] = {"app.kubernetes.io/part-of": "argocd"}
    project = argo_object("AppProject", "default", {"sourceRepos": ["*"], "destinations": [{"server": "*", "namespace": "*"}]})
    kind.apply(namespace, settings, secret, project)

    page = (ROOT / "docs/operations/status.md").read_text()
    (command,) = re.findall(r"```sh\n(kubectl -n argocd patch .*?)```", page, re.DOTALL)
    environment = {"PATH": f"{CACHE / 'kubernetes'}:{os.environ['PATH']}", "HOME": directory, "KUBECONFIG": kind.kubeconfig}
    subprocess.run(["bash", "-ec", command.replace("-n argocd", f"-n {namespace}")], cwd=ROOT, env=environment, check=True)


@contextlib.contextmanager
def argocd(kind, directory):
    """Yields the namespace of Argo CD. The logs are in `directory`."""
    with definitions(kind), kind.namespace() as namespace, redis_server(directory) as redis, contextlib.ExitStack() as processes:
        configure(kind, namespace, directory)
        environment = {
            "PATH": os.environ["PATH"],
            "HOME": directory,
            "TMPDIR": directory,
            "KUBECONFIG": kind.kubeconfig_for(namespace, directory),
            # The destination https://kubernetes.default.svc then means the cluster in KUBECONFIG.
            "ARGOCD_FAKE_IN_CLUSTER": "true",
            "ARGOCD_GPG_ENABLED": "false",
            "ARGOCD_ASK_PASS_SOCK": "askpass.sock",
            "ARGOCD_PLUGINSOCKFILEPATH": directory,
            # The script compares times, and must not depend on the controller's time zone.
            "TZ": "America/Phoenix",
        }

        def start(program, *flags):
            log = processes.enter_context((directory / f"{program}.log").open("w"))
            command = [tool("argocd"), f"--redis=127.0.0.1:{redis.address[1]}", "--metrics-port=0", "--logformat=text", *flags]
            own = {**environment, "ARGOCD_BINARY_NAME": program}
            processes.enter_context(background(command, cwd=directory, env=own, stdout=log, stderr=log))

        (port,) = free_ports(1)
        start("argocd-repo-server", "--address=127.0.0.1", f"--port={port}", "--metrics-address=127.0.0.1", "--revision-cache-expiration=1s")
        wait_for(f"the repository server; see {directory}", lambda: "is listening" in (directory / "argocd-repo-server.log").read_text())

        polling = ["--app-resync=5", "--app-resync-jitter=0"]
        start("argocd-application-controller", f"--repo-server=127.0.0.1:{port}", "--persist-resource-health", *polling)
        yield namespace


class Application:
    """An application that Argo CD syncs automatically, with its default retries, from a new Git repository into `namespace`."""

    def __init__(self, kind, argo_namespace, namespace, repository):
        self.kind = kind
        self.argo_namespace = argo_namespace
        self.namespace = namespace
        self.repository = repository
        self.revision = None
        self.commits = 0

        self.git("init", "--quiet", "--initial-branch=main")
        self.commit()
        spec = {
            "project": "default",
            "source": {"repoURL": repository.as_uri(), "targetRevision": "main", "path": "."},
            "destination": {"server": "https://kubernetes.default.svc", "namespace": namespace},
            "syncPolicy": {"automated": {}},
        }
        kind.apply(argo_namespace, argo_object("Application", namespace, spec))

    def git(self, *arguments):
        identity = ["-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"]
        return subprocess.check_output(["git", *identity, *arguments], cwd=self.repository, text=True).strip()

    def commit(self, *waves):
        """Commits each list of objects as one wave. A ConfigMap follows them, because Argo CD does not wait for the last wave."""
        self.commits += 1
        last = core("ConfigMap", "last-wave", data={"commit": str(self.commits)})
        objects = [
            {**one, "metadata": {**one["metadata"], "annotations": {"argocd.argoproj.io/sync-wave": str(number)}}}
            for number, wave in enumerate([*waves, [last]])
            for one in wave
        ]

        (self.repository / "objects.yaml").write_text("---\n".join(json.dumps(one) + "\n" for one in objects))
        self.git("add", "objects.yaml")
        self.git("commit", "--quiet", f"--message=Commit {self.commits}")
        self.revision = self.git("rev-parse", "HEAD")

    def status(self):
        return self.kind.get(self.argo_namespace, f"applications.{GROUP}", self.namespace).get("status", {})

    def await_status(self, description, condition):
        """Returns the first status that meets `condition`. Prints the last one after a timeout."""

        def poll():
            time.sleep(1)
            status = self.status()
            return status if condition(status) else None

        try:
            return wait_for(description, poll, TIMEOUT)
        except TimeoutError:
            print(yaml.safe_dump(self.status()))
            raise

    def await_health(self, kind, health):
        """Returns the message of the first object of this kind that gets this health."""

        def messages(status):
            objects = [one for one in status.get("resources", []) if one["kind"] == kind]
            return [one["health"].get("message") for one in objects if one.get("health", {}).get("status") == health]

        return messages(self.await_status(f"a {kind} that is {health}", messages))[0]

    def await_synced(self):
        """Waits until every wave of the last commit is applied and Healthy. Returns the number of failed attempts."""

        def is_synced(status):
            operation = status.get("operationState", {})
            is_applied = operation.get("phase") == "Succeeded" and operation["syncResult"]["revision"] == self.revision
            return is_applied and status["sync"]["status"] == "Synced" and status["health"]["status"] == "Healthy"

        status = self.await_status(f"the sync of commit {self.commits}", is_synced)
        assert self.kind.get(self.namespace, "configmap", "last-wave")["data"]["commit"] == str(self.commits)
        return status["operationState"].get("retryCount", 0)

    def await_ready(self, *objects):
        self.kind.kubectl("wait", "-n", self.namespace, "--for=condition=Ready", f"--timeout={TIMEOUT}s", *objects)

    def reason(self, kind, name, condition="Ready"):
        conditions = self.kind.get(self.namespace, f"{kind}.kvfleet.dev", name)["status"].get("conditions", [])
        return next((one["reason"] for one in conditions if one["type"] == condition), None)

    def delete(self):
        self.kind.kubectl("delete", "-n", self.argo_namespace, f"applications.{GROUP}", self.namespace)
