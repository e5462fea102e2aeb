"""What the CRDs of a release accepted is still accepted and writable, on the API server of KVFLEET_TEST_KUBECONFIG.

Each test installs its CRD in its own API group, so no operator and no other test sees the objects.
"""

import copy
import json
import os
import secrets
import subprocess
from pathlib import Path

import pytest
import yaml
from compat.tests.api import manifests
from harness.kubernetes import Kubernetes
from harness.programs import RELEASES, ROOT, wait_for

pytestmark = pytest.mark.api

#: An edit of another field, for each resource. The spec of a KvRestore is immutable.
EDITS = {"kvclusters": {"logging": {"level": "debug"}}, "tenants": {"access": "ReadOnly"}, "kvbackups": {"suspend": True}, "kvrestores": {}}
#: Values that a release accepted, but with which no pod ran (docs/operations/platform.md). Only new objects are rejected.
TINY, HUGE = [1, 2048, "2048", "500m", "0.5", "4Ki", "500k", "1e3"], [1 << 30, "1073741824", "1.5Gi", "2G", "1e9", "1E9", "+1Gi", "1Ti"]
NEVER_RAN = {("limits", "memory"): TINY, ("limits", "ephemeral-storage"): TINY, ("limits", "cpu"): HUGE, ("requests", "cpu"): [*HUGE, "500k"]}
ALWAYS_REJECTED = {("spec", "containerSecurityContext", "capabilities", "add", 0)}


@pytest.fixture(scope="module")
def http():
    with Kubernetes(Path(os.environ["KVFLEET_TEST_KUBECONFIG"])).http() as client:
        yield client


def current_crd(plural):
    return yaml.load((ROOT / f"crds/generated/{plural}.yaml").read_text(), yaml.CSafeLoader)


def released_crds(plural):
    file = f"crds/generated/{plural}.yaml"
    for version, commit in RELEASES.items():
        if subprocess.check_output(["git", "ls-tree", commit, file], cwd=ROOT):
            yield version, yaml.load(subprocess.check_output(["git", "show", f"{commit}:{file}"], cwd=ROOT), yaml.CSafeLoader)


class Resource:
    def __init__(self, http, plural):
        self.http, self.plural, self.group = http, plural, f"g{secrets.token_hex(4)}.example.org"
        self.url = f"/apis/{self.group}/v1alpha1/namespaces/default/{plural}"

    def install(self, crd):
        """Creates or replaces the CRD, and waits until it is served, which the name of a column shows."""
        crd, column, name = copy.deepcopy(crd), secrets.token_hex(4), f"{self.plural}.{self.group}"
        self.kind, crd["metadata"], crd["spec"]["group"] = crd["spec"]["names"]["kind"], {"name": name}, self.group
        crd["spec"]["versions"][0]["additionalPrinterColumns"] = [{"name": column, "type": "string", "jsonPath": ".kind"}]
        url = f"/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{name}?fieldManager=test"
        assert (error := self.send("PATCH", url, "apply-patch+yaml", crd)) is None, error
        table = {"accept": "application/json;as=Table;g=meta.k8s.io;v=v1"}
        wait_for(name, lambda: column in self.http.get(f"{self.url}?limit=1", headers=table).text)

    def send(self, method, url, media_type, body):
        """Returns the message of a rejection, or None."""
        response = self.http.request(method, url, headers={"content-type": f"application/{media_type}"}, content=json.dumps(body))
        assert response.is_success or response.status_code in (400, 422), response.text
        return None if response.is_success else response.json()["message"]

    def create(self, name, spec, query=""):
        body = {"apiVersion": f"{self.group}/v1alpha1", "kind": self.kind, "metadata": {"name": name}, "spec": spec}
        return self.send("POST", f"{self.url}?fieldValidation=Strict{query}", "json", body)

    def validate(self, spec):
        return self.create("new", spec, "&dryRun=All")

    def patch(self, name, body):
        return self.send("PATCH", f"{self.url}/{name}?dryRun=All", "merge-patch+json", body)


@pytest.mark.parametrize("plural", EDITS)
def test_released_manifests_are_accepted_and_stay_writable(http, plural):
    resource, stored, problems = Resource(http, plural), {}, []
    for version, crd in released_crds(plural):
        resource.install(crd)
        schema = manifests.spec_schema(crd)
        for path, leaf in manifests.leaves(schema):
            for value in manifests.values(leaf, path):
                name, spec = f"stored-{len(stored)}", manifests.spec_with(schema, path, value)
                if (path, value) not in stored and resource.create(name, spec) is None:
                    stored[path, value] = version, name, spec
    untested = dict(manifests.leaves(schema)).keys() - {path for path, _ in stored} - ALWAYS_REJECTED
    problems += [f"{path} has no accepted value: add one to manifests.VALID" for path in untested]

    resource.install(current_crd(plural))
    for (path, value), (version, name, spec) in stored.items():
        errors = {
            "create": None if value in NEVER_RAN.get(path[-2:], []) else resource.validate(spec),
            "edit": resource.patch(name, {"metadata": {"finalizers": ["example.org/test"]}, "spec": EDITS[plural]}),
            "status": resource.patch(f"{name}/status", {"status": {"observedGeneration": 1}}),
        }
        problems += [f"{version} {path} = {value!r:.40}: {action}: {error}" for action, error in errors.items() if error]
    print(f"{len(stored)} manifests")
    assert not problems, "\n".join(problems)


@pytest.mark.parametrize("plural", EDITS)
def test_examples_and_bounds_in_a_message_pass_its_rule(http, plural):
    resource, crd = Resource(http, plural), current_crd(plural)
    resource.install(crd)
    schema = manifests.spec_schema(crd)
    errors = {
        (path, value, message): resource.validate(manifests.spec_with(schema, path, value))
        for path, leaf in manifests.leaves(schema)
        for message in manifests.messages(leaf)
        for value in manifests.suggestions(leaf, message)
    }
    assert None in errors.values()
    assert [(path, value) for (path, value, message), error in errors.items() if error and message in error] == []
