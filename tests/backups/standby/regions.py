"""A primary cluster, its backup, and a standby cluster."""

import contextlib
import hmac
import itertools
import json
import secrets
import subprocess
import time

import httpx
from backups.bucket import CREDENTIALS, Bucket
from backups.standby.follower import Follower, unix_ms
from harness.programs import TIMEOUT, background, built
from harness.shards import LIMITS, Shards, Tenant, checked
from moves.paged import FLAGS

PASSWORD_SUFFIX = secrets.token_hex(16)


def put_tenant(shard, name, **limits):
    """Creates, adopts or updates a tenant, as the operator does. Its only credential is a password, which is the same in every cluster."""
    password = f"{name}_{PASSWORD_SUFFIX}"
    grant = {"name": "app", "holder": {"password": hmac.digest(name.encode(), password.encode(), "sha256").hex()}, "admin": True}
    config = {"uid": f"{shard.cluster_id}-{name}", "owner": f"test/{name}", "limits": LIMITS | limits}
    generations = {"generation": 1, "clusterGeneration": 1, "credentialGeneration": 1}
    checked(shard.call("PUT", f"tenants/{name}", json=config | generations | {"access": {"grants": [], "passwordGrants": [grant]}}))
    return Tenant(name, password, (), password, None, shard.cluster.http).through(shard)


def delete_tenant(cluster, name):
    shard = cluster[cluster.shard_of(name)]
    assert shard.call("DELETE", f"tenants/{name}", params={"mode": "delete", "uid": shard.report(name)["config"]["uid"]}).is_success


def load(tenant, records):
    """Imports pairs of a key and a value."""
    checked(tenant.call("POST", "import", content="\n".join(json.dumps({"key": key, "value": value}) for key, value in records)))


def export(tenant):
    return tenant.call("GET", "export").content


def different_keys(*exports):
    """Compares two exports, with their revisions and times. It omits the records that may have expired between them."""
    now_ms = time.time() * 1000 + 1000

    def records(text):
        *lines, end = map(json.loads, text.splitlines())
        assert end.get("count") == len(lines), end
        lasting = (line for line in lines if not line.get("expires_at") or unix_ms(line["expires_at"]) > now_ms)
        return {line["key"]: line | {"ttl_seconds": None} for line in lasting}

    first, second = map(records, exports)
    return sorted(key for key in first.keys() | second.keys() if first.get(key) != second.get(key))


def interrupt_a_round(regions, follower, interrupt, change=lambda attempt: None):
    """Calls `interrupt` while the follower is paused between the loads of one round of the tenant `acme`."""
    for attempt in range(5):
        with follower.paused():
            change(attempt)
            load(regions.tenants["acme"], ((f"{attempt}/{number}", "x" * 10_000) for number in range(2_000)))
            point = regions.back_up()["acme"]
        deadline = time.monotonic() + TIMEOUT
        while regions.stages()["acme"]["seal"]["pointMs"] < point and time.monotonic() < deadline:
            with follower.paused():
                if regions.incomplete():
                    interrupt()
                    return
            time.sleep(0.005)
    raise TimeoutError("timed out waiting for an incomplete stage")


class Regions(contextlib.ExitStack):
    """Ends all its processes at the end of the block. The caller sets `primary` and `standby`, usually with `start`."""

    def __init__(self, directory):
        super().__init__()
        self.directory, self.repository, self.store_flags, self.variables = directory, directory / "repository", [], {}
        self.primary, self.standby, self.numbers = None, None, itertools.count()
        #: The tenants of the primary, by name.
        self.tenants = {}
        self.http = self.enter_context(httpx.Client(trust_env=False, timeout=TIMEOUT))

    def new_cluster(self, count=1, size=1, flags=FLAGS):
        return self.enter_context(Shards(self.directory / f"cluster-{next(self.numbers)}", count, size, flags))

    def start(self, names=("acme", "other"), **options):
        """Starts the missing clusters, and spreads tenants of one record over the primary's shards."""
        self.primary, self.standby = self.primary or self.new_cluster(**options), self.standby or self.new_cluster(**options)
        for name, shard in zip(names, itertools.cycle(self.primary.shards)):
            self.add_tenant(name, shard.number).put(first=name)
        return self

    def add_tenant(self, name, shard=0):
        self.tenants[name] = put_tenant(self.primary[shard], name)
        return self.tenants[name]

    def set_access(self, name, access):
        put_tenant(self.primary[self.primary.shard_of(name)], name, access=access)

    def use_bucket(self):
        bucket = self.enter_context(Bucket())
        self.repository, self.store_flags, self.variables = "s3://backups", [f"--s3-endpoint={bucket.url}"], CREDENTIALS
        return bucket

    def files(self, pattern):
        return {path for path in self.repository.glob(f"{self.primary.cluster_id}/*/*/{pattern}") if path.is_file()}

    def command(self, name, *flags, cluster=None, repository=None):
        """`run` reaches the primary, and `restore` by default the standby."""
        store = [f"--repository={repository}"] if repository else [f"--repository={self.repository}", *self.store_flags]
        line = [built("kvbackup"), name, *store, *flags]
        if cluster := cluster or {"run": self.primary, "restore": self.standby}.get(name):
            line += [*cluster.backup_flags("backup" if name == "run" else "transfer"), f"--shards={len(cluster.shards)}"]
        return line if name == "run" else [*line, f"--cluster-id={self.primary.cluster_id}"]

    def run(self, *arguments, variables=None, **options):
        """Returns the output. Inherits no variable, so that no real credential or endpoint can reach the command."""
        command, variables = self.command(*arguments, **options), self.variables | (variables or {})
        done = subprocess.run(command, env=variables, capture_output=True, timeout=4 * TIMEOUT, check=False)
        assert done.returncode == 0, f"{arguments} exited with {done.returncode}: {done.stderr.decode()}"
        return done.stdout

    def points(self):
        """Returns the time of each existing tenant's newest recovery point."""
        (cluster,) = json.loads(self.run("list", "--output=json"))["clusters"]
        existing = (tenant for tenant in cluster["tenants"] if tenant["points"] and not tenant["deleted"])
        return {tenant["name"]: max(unix_ms(period["to"]) for period in tenant["points"]) for tenant in existing}

    def back_up(self, *flags):
        self.run("run", "--once", *flags)
        return self.points()

    def change(self, *flags):
        """Adds a record to each tenant, and returns the recovery points that have it."""
        number = next(self.numbers)
        for tenant in self.tenants.values():
            tenant.put(**{f"k{number}": b"\xff\x00", "last": str(number)})
        return self.back_up(*flags)

    def agent(self, *flags, interval="1s"):
        with (self.directory / "agent.log").open("a") as log:
            return self.enter_context(background(self.command("run", f"--interval={interval}", *flags), env=self.variables, stderr=log))

    def follower(self, mode="follow", *flags, variables=None, **options):
        command = self.command("restore", f"--standby={mode}", f"--temp-dir={self.directory}", *flags, **options)
        follower = Follower(command, self.variables | (variables or {}), self.directory / f"{mode}-{next(self.numbers)}.log", self.http)
        self.callback(follower.kill)
        return follower

    def following(self, *flags):
        """Makes a backup, and returns a follower that has loaded it."""
        points = self.back_up()
        follower = self.follower("follow", *flags)
        follower.catch_up(points)
        return follower

    def force_without_repository(self, *flags):
        return self.follower("force", *flags, repository=self.directory / "unmounted")

    def all_stages(self):
        """Omits the empty stages with which a forced promotion keeps missing tenants from being created."""
        listings = (checked(shard.call("POST", "transfers/standby", json={"id": "test", "step": "list"})) for shard in self.standby.shards)
        return [stage for listing in listings for stage in listing["stages"] if stage["tenant"] != "incomplete-promotion"]

    def stages(self):
        """Returns the standby's sealed stages by tenant."""
        stages = self.all_stages()
        by_tenant = {stage["tenant"]: stage for stage in stages}
        assert len(by_tenant) == len(stages), f"a tenant has two stages: {stages}"
        return by_tenant

    def storage_ids(self):
        return {name: stage["storageId"] for name, stage in self.stages().items()}

    def incomplete(self):
        return {name for name, stage in self.stages().items() if stage["round"] > stage["seal"]["round"]}

    def adopt(self, name):
        shards = [shard for shard in self.standby.shards if shard.report(name)]
        assert len(shards) == 1, f"{len(shards)} shards of the standby have the tenant {name}"
        return put_tenant(shards[0], name)

    def differences(self, promotion, code=0):
        """Waits for a promotion. Returns the keys in which each tenant differs from the backup's export of its reported point."""
        promotion.finish(code)
        points = {event["tenant"]: event["point"] for event in promotion.events("promoted")}
        exports = {name: self.run("export", f"--tenant={name}", f"--time={point}") for name, point in points.items()}
        return {name: different_keys(expected, export(self.adopt(name))) for name, expected in exports.items()}

    def assert_promoted(self, promotion):
        """Checks that the standby equals both the backup and the primary. Returns its tenants."""
        assert self.differences(promotion) == {name: [] for name in self.tenants}
        report = promotion.finish()
        assert (report["warnings"], report["restored"], report["total"]) == ([], len(self.tenants), len(self.tenants))
        promoted = {name: self.adopt(name) for name in self.tenants}
        for name, tenant in self.tenants.items():
            assert different_keys(export(tenant), export(promoted[name])) == [], name
        assert self.stages() == {}
        return promoted

    def force_after(self, follower, *flags):
        """Replaces a follower with a forced promotion, which must load nothing. Returns the tenants of the standby."""
        follower.terminate()
        promotion = self.follower("force", *flags)
        promoted = self.assert_promoted(promotion)
        assert promotion.logged("loaded") == []
        return promoted
