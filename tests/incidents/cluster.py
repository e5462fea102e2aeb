"""A cluster as its users see it: real members and a real API server, and ten tenants with light traffic.

There is no operator. `Cluster.publish_status` writes the statuses that it would write.
"""

import base64
import contextlib
import json
import os
import random
import re
import shutil

from harness.cli import statuses
from harness.cli.kubelet import Kubelet
from harness.command import Command
from harness.kubernetes import api_server, core, resource
from harness.programs import ROOT
from harness.redis_group import Tenant
from harness.redis_wire import Wire
from incidents.members import CLUSTER, Members
from incidents.traffic import Rest, clients

NAMESPACE = "default"
TENANTS = ("billing", "catalog", "checkout", "gateway", "identity", "mail", "reviews", "search", "shipping", "support")
FOLDERS = ("accounts", "assets", "events", "orders", "reports", "sessions")
KEYS_PER_FOLDER = 100
QUOTA_MIB = 64
VOLUME_SIZE = "20Gi"
QUOTA_EXCEEDED = 403
#: Requests per second of the busiest tenant, which is harmless, and of each other tenant.
BUSIEST_RATE = 600
LIGHT_RATE = 10


def text(size):
    """Returns ASCII that hardly compresses."""
    return base64.b64encode(os.urandom(size))[:size]


def batch(keys, value_size):
    return json.dumps({"ops": [{"op": "put", "key": key, "value": text(value_size).decode()} for key in keys]}).encode()


def any_key(rng):
    return f"{rng.choice(FOLDERS)}/{rng.randrange(KEYS_PER_FOLDER):04}"


class Cluster:
    def __init__(self, directory, api, members, rng):
        self.api = api
        self.members = members
        self.busiest = rng.choice(TENANTS)
        self.kubeconfig = api.kubeconfig_for(NAMESPACE, directory)
        #: kubectl-kv as the administrator of the API server.
        self.kv = Command(directory).with_env(KUBECONFIG=self.kubeconfig)
        #: By tenant and grant.
        self.tokens = {}
        self.started = statuses.ago()

    def create_tenants(self):
        self.api.apply(NAMESPACE, *map(tenant_resource, TENANTS))
        for created in json.loads(self.api.kubectl("get", "tenants.kvfleet.dev", "-n", NAMESPACE, "-o", "json"))["items"]:
            name = created["metadata"]["name"]
            self.tokens[name] = self.members.create_tenant(name, created["metadata"]["uid"], QUOTA_MIB << 20)
            with contextlib.closing(self.rest(name, "web", self.members.leader())) as rest:
                keys = [f"{folder}/{number:04}" for folder in FOLDERS for number in range(KEYS_PER_FOLDER)]
                assert rest("POST", "batch", batch(keys, 100), "application/json") == 200

        secrets = [core("Secret", f"{name}-kv-credentials", stringData={"token": self.tokens[name][None]}) for name in TENANTS]
        self.api.apply(NAMESPACE, *secrets)

    def publish_status(self):
        leader = self.members.leader()
        metrics = self.members.http.get(f"http://{leader.host}:{leader.metrics}/metrics").text
        term = int(re.search(r"^kvfleet_raft_term (\d+)", metrics, re.MULTILINE)[1])
        members = [
            {"pod": member.name, "role": "Primary" if member is leader else "Follower", "voter": True, "ready": True}
            for member in self.members.members
        ]
        shard = {"index": 0, "primary": leader.name, "term": term, "members": members}
        version = re.search(r'^version = "(.*)"', (ROOT / "Cargo.toml").read_text(), re.MULTILINE)[1]
        conditions = self.conditions(statuses.HEALTHY, f"{leader.name} is the primary, 3 of 3 members are ready")
        status = {"shards": [shard], "conditions": conditions, "version": version, "tenants": len(TENANTS), "volumeSize": VOLUME_SIZE}
        cluster = statuses.cluster(CLUSTER, spec={"storage": {"size": VOLUME_SIZE}}, **status)
        self.api.apply(NAMESPACE, cluster, *(tenant_resource(name) | {"status": self.tenant_status(name, leader)} for name in TENANTS))

    def conditions(self, texts, message):
        return [one | {"lastTransitionTime": self.started} for one in statuses.conditions(*texts, message=message)]

    def tenant_status(self, name, member):
        headers = {"Authorization": f"Bearer {self.tokens[name][None]}"}
        usage = self.members.http.get(f"{self.members.endpoint(name, member)}/usage", headers=headers).json()
        stored = usage["storage"]["used"]
        return {
            "conditions": self.conditions(["Ready True Ready"], "the tenant is served"),
            "shard": 0,
            "tenantName": name,
            "endpoint": f"http://{CLUSTER}.{NAMESPACE}.svc:8080/api/v1/tenants/{name}",
            "credentialsSecret": f"{name}-kv-credentials",
            "quota": {"storage": f"{QUOTA_MIB}Mi", "keys": usage["keys"]["provisioned"]},
            "usage": {"storage": str(stored), "keys": usage["keys"]["used"], "storagePercent": stored * 100 // (QUOTA_MIB << 20)},
        }

    def rest(self, tenant, grant, member):
        return Rest(member, tenant, self.tokens[tenant][grant])

    def redis(self, tenant, grant, member):
        return Wire(Tenant(tenant, self.tokens[tenant][grant], (member.host, member.redis)))

    @contextlib.contextmanager
    def rest_connections(self, tenant, grant, count):
        """Spreads connections over the members, as a Service does."""
        with contextlib.ExitStack() as stack:
            members = [self.members.members[index % 3] for index in range(count)]
            yield [stack.enter_context(contextlib.closing(self.rest(tenant, grant, member))) for member in members]

    @contextlib.contextmanager
    def background_traffic(self):
        """Every tenant reads and writes random keys, with values of 100 bytes."""
        with contextlib.ExitStack() as stack:
            for tenant in TENANTS:
                rate = BUSIEST_RATE if tenant == self.busiest else LIGHT_RATE
                connections = stack.enter_context(self.rest_connections(tenant, "web", 6 if tenant == self.busiest else 3))
                stack.enter_context(clients([light_client(rest) for rest in connections], rate / len(connections)))
            yield


def tenant_resource(name):
    return resource("Tenant", name, {"clusterRef": {"name": CLUSTER}, "quota": {"storage": f"{QUOTA_MIB}Mi"}})


def light_client(rest):
    rng = random.Random()
    value = text(100)

    def request():
        if rng.random() < 0.5:
            rest("GET", f"keys/{any_key(rng)}")
        else:
            rest("PUT", f"keys/{any_key(rng)}", value, tolerated=[QUOTA_EXCEEDED])

    return request


@contextlib.contextmanager
def running_cluster(directory, rng):
    with api_server(directory / "api") as api, Members(directory / "members").running() as members:
        cluster = Cluster(directory, api, members, rng)
        cluster.create_tenants()
        cluster.publish_status()
        pods = {member.name: member for member in members.members}
        with Kubelet(api, NAMESPACE, members, CLUSTER, pods), cluster.background_traffic():
            yield cluster

    # The logs stay. The data takes gigabytes after the large batches.
    for member in members.members:
        shutil.rmtree(members.directory / member.name)
