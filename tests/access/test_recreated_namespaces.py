"""A namespace is deleted, and another one gets its name. The tests share one cluster."""

import base64
import re

import httpx
import pytest
from access.cluster import Cluster
from harness.kubernetes import core, resource
from harness.programs import TIMEOUT, wait_for

HTTP = httpx.Client(trust_env=False, timeout=TIMEOUT)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster() as cluster:
        cluster.start(tmp_path_factory.mktemp("cluster"), {}, tenancy={"allowedNamespaces": {"from": "All"}})
        yield cluster


class Team:
    """The objects of one namespace. Each tenant has the record `k`, whose value is the Tenant's name."""

    def __init__(self, cluster, namespace):
        self.cluster, self.api, self.namespace = cluster, cluster.api, namespace

    def create_namespace(self):
        self.api.kubectl("create", "namespace", self.namespace)
        # This control plane has no controller for ServiceAccounts.
        self.api.apply(self.namespace, core("ServiceAccount", "default"))

    def create(self, name, **spec):
        """Creates a Tenant, and returns its Ready condition once it is ready or rejected."""
        spec |= {"clusterRef": {"name": "prod", "namespace": "default"}, "tenantName": f"{self.namespace}-{name}"}
        self.api.apply(self.namespace, resource("Tenant", name, spec))
        return self.wait_for(name, "Ready", "TenantNameTaken")

    def wait_for(self, name, *reasons):
        def find():
            conditions = self.api.get(self.namespace, "tenant", name)["status"].get("conditions", [])
            return next((one for one in conditions if one["type"] == "Ready" and one["reason"] in reasons), None)

        return wait_for(f"{reasons} of {name}", find)

    def delete(self, name):
        self.api.kubectl("delete", "-n", self.namespace, "tenant", name, "--cascade=foreground")

    def secret(self, name):
        return self.api.get(self.namespace, "secret", f"{name}-kv-credentials")

    def request(self, method, name, secret=None, **options):
        token = base64.b64decode((secret or self.secret(name))["data"]["token"]).decode()
        url = f"{self.cluster.members[0].url}/api/v1/tenants/{self.namespace}-{name}/keys/k"
        return HTTP.request(method, url, headers={"authorization": f"Bearer {token}"}, **options)

    def consent(self, name, rejection):
        """Runs the command in the rejection's message."""
        self.api.kubectl(*re.search(r"kubectl (annotate .*)", rejection["message"])[1].split())
        self.wait_for(name, "Ready")


@pytest.mark.parametrize(("namespace", "watched"), [("shop", []), pytest.param("blog", ["default", "blog"], marks=pytest.mark.slow)])
def test_next_owner_of_a_namespace_needs_consent_to_read_or_destroy_its_records(cluster, namespace, watched):
    team = Team(cluster, namespace)
    team.create_namespace()
    cluster.watched = watched
    cluster.restart_operator()
    for name in ("read", "destroyed", "restored"):
        assert team.create(name)["reason"] == "Ready"
        team.request("PUT", name, content=name).raise_for_status()
    saved = team.secret("restored")

    team.delete("read")
    assert team.create("read")["reason"] == "Ready"
    assert team.request("GET", "read").text == "read"

    cluster.api.kubectl("delete", "namespace", namespace)
    team.create_namespace()
    rejection = team.create("read")
    assert rejection["reason"] == "TenantNameTaken"
    assert cluster.api.kubectl("get", "secrets", "-n", namespace, "-o", "name") == ""

    # A consent names one Tenant object, so it does not pass to a later one.
    earlier = team.create("destroyed", deletionPolicy="Delete")
    team.delete("destroyed")
    cluster.api.kubectl(*re.search(r"kubectl (annotate .*)", earlier["message"])[1].split())
    later = team.create("destroyed")
    assert later["reason"] == "TenantNameTaken"
    team.consent("destroyed", later)
    assert team.request("GET", "destroyed").text == "destroyed"

    # A restore brings the Secret, whose token proves the succession.
    metadata = {key: saved["metadata"][key] for key in ("name", "labels")}
    cluster.api.apply(namespace, saved | {"metadata": metadata})
    assert team.create("restored")["reason"] == "Ready"
    assert team.request("GET", "restored", saved).text == "restored"

    # One consent makes the new namespace the owner.
    team.consent("read", rejection)
    team.delete("read")
    assert team.create("read")["reason"] == "Ready"
    assert team.request("GET", "read").text == "read"
    cluster.wait_until_ready()
