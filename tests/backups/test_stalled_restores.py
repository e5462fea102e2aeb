"""No failure of a restore's Job leaves its consent for a later pod. operator/tests/fleet/stalled_restores.rs tests the operator's part."""

import contextlib
import json
import re
import subprocess
import threading
import time
import uuid

import pytest
from backups.bucket import CREDENTIALS, Bucket, error
from backups.site import IDENTITY, RECIPIENT, REFUSED
from harness.programs import ROOT, TIMEOUT, background, built
from harness.shards import LIMITS, Shards, checked
from moves.stepping import stored

#: Generated for these tests.
OTHER_IDENTITY = "AGE-SECRET-KEY-1DDFGDQYXC3W6F2402ZXK237Z4PAF5LFL685SYS2MZZ3D7WGUKXCSGG6063"


class Cluster:
    """Two shards with a tenant each, and an encrypted backup in a bucket."""

    def __init__(self, shards, bucket, shifted):
        self.shards = shards
        self.bucket = bucket
        self.shifted = shifted
        self.tenants = {"acme": shards.new_tenant(1, "acme"), "other": shards.new_tenant(0, "other")}
        self.repository = ["--repository=s3://backups", f"--s3-endpoint={bucket.url}"]
        self.identity = shards.directory / "identity"
        self.identity.write_text(IDENTITY)
        self.temp = shards.directory / "temp"
        self.temp.mkdir()

        self.started = time.time()
        self.backed_up = self.write()
        self.output("run", "--once", f"--recipient={RECIPIENT}", *shards.backup_flags("backup"))
        (listed,) = json.loads(self.output("list", "--output=json"))["clusters"]
        self.time = max(tenant["points"][-1]["to"] for tenant in listed["tenants"])
        self.objects = {name: content for name, (content, _) in bucket.objects.items()}

    def output(self, *arguments):
        return subprocess.check_output([built("kvbackup"), *arguments, *self.repository], env=CREDENTIALS, text=True, timeout=TIMEOUT)

    def state(self):
        return {name: stored(tenant) for name, tenant in self.tenants.items()}

    def write(self):
        for tenant in self.tenants.values():
            tenant.put(order=uuid.uuid4().bytes)
        return self.state()

    def set_objects(self, objects):
        self.bucket.objects = {}
        self.bucket.load(objects)

    def delete_tenant(self, name):
        shard = self.shards[self.shards.shard_of(name)]
        assert shard.call("DELETE", f"tenants/{name}", params={"mode": "delete", "uid": shard.report(name)["config"]["uid"]}).is_success

    def restart(self, shard, *flags):
        shard.member().kill()
        shard.flags = flags
        shard.resume(*shard.members)


class Restore:
    """The manifest of a KvRestore, which can run as several Jobs."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.transfer = f"kvrestore-{uuid.uuid4().hex[:16]}"
        self.report = cluster.shards.directory / f"{self.transfer}.json"
        self.expires_ms = int(time.time() + 3_600) * 1_000

    def start(self, uid="first", job="1", confirmed=False, **variables):
        cluster = self.cluster
        shards = cluster.shards
        command = [
            *(built("kvbackup"), "restore", f"--transfer={self.transfer}", f"--overwrite={shards.cluster_id}", f"--time={cluster.time}"),
            *("--tenant=acme", "--tenant=other=other", f"--identity={cluster.identity}", f"--temp-dir={cluster.temp}"),
            *(*cluster.repository, *shards.backup_flags(), f"--shards={len(shards.shards)}", f"--report-file={self.report}"),
        ]
        consent = {"id": uid, "job": job, "expiresMs": self.expires_ms, "confirmed": confirmed}
        variables |= CREDENTIALS | {"KVBACKUP_CONSENT": json.dumps(consent)}
        return background(command, env=variables, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)

    def result(self, process):
        """Returns the exit code, and the reasons in the report."""
        print(process.communicate(timeout=4 * TIMEOUT)[1])
        report = json.loads(self.report.read_text() or "{}")
        return process.returncode, {failure["reason"] for failure in report.get("failures", [])}

    def run(self, **options):
        with self.start(**options) as process:
            return self.result(process)

    def decide(self, pod, approved):
        """Stores the note that the operator writes for a pod."""
        note = {"id": self.transfer, "name": f"pod/{pod}", "text": json.dumps(approved)}
        checked(self.cluster.shards[0].call("POST", "transfers/note", json=note))


def await_log(process, text):
    while text not in (line := process.stderr.readline()):
        assert line, f"kvbackup has ended without {text!r}"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, shifted):
    with Shards(tmp_path_factory.mktemp("stalled")) as shards, Bucket() as bucket:
        yield Cluster(shards, bucket, shifted)


#: Each case runs one attempt against an obstacle, removes the obstacle, and returns the attempt's result. A killed one has no reason.
CASES = []


def case(reason, *marks):
    return lambda attempt: CASES.append(pytest.param(reason, attempt, id=attempt.__name__, marks=marks))


@contextlib.contextmanager
def bucket_rule(cluster, rule):
    cluster.bucket.rule = rule
    try:
        yield
    finally:
        cluster.bucket.rule = lambda request: None


@contextlib.contextmanager
def bucket_objects(cluster, objects):
    cluster.set_objects(objects)
    try:
        yield
    finally:
        cluster.set_objects(cluster.objects)


@contextlib.contextmanager
def identity(cluster, text):
    cluster.identity.write_text(text)
    try:
        yield
    finally:
        cluster.identity.write_text(IDENTITY)


@contextlib.contextmanager
def stopped_shard(cluster):
    shard = cluster.shards[1]
    shard.member().kill()
    try:
        yield
    finally:
        shard.resume(*shard.members)


@case("PointNotCovered")
def future_time(cluster, restore):
    # The pod's clock is set back, so that the test need not wait for the time.
    return restore.run(**cluster.shifted(int(cluster.started - time.time()) - 120))


@case("InvalidArgument")
def missing_temp_dir(cluster, restore):
    cluster.temp.rmdir()
    try:
        return restore.run()
    finally:
        cluster.temp.mkdir()


@case("InvalidArgument")
def malformed_identity(cluster, restore):
    with identity(cluster, "not a key"):
        return restore.run()


@case("WrongKey")
def other_identity(cluster, restore):
    with identity(cluster, OTHER_IDENTITY):
        return restore.run()


@case("RepositoryUnreachable")
def missing_bucket(cluster, restore):
    with bucket_rule(cluster, lambda request: error(404, "NoSuchBucket")):
        return restore.run()


@case("AccessDenied")
def rejected_credentials(cluster, restore):
    with bucket_rule(cluster, lambda request: error(403, "AccessDenied")):
        return restore.run()


@case("NoBackup")
def empty_bucket(cluster, restore):
    with bucket_objects(cluster, {}):
        return restore.run()


@case("AmbiguousSource")
def two_clusters(cluster, restore):
    other_id = str(uuid.uuid4())
    copy = {name.replace(cluster.shards.cluster_id, other_id): content for name, content in cluster.objects.items()}
    with bucket_objects(cluster, cluster.objects | copy):
        return restore.run()


@case("Damaged")
def truncated_copies(cluster, restore):
    with bucket_objects(cluster, {name: content[:-1] if "/full/" in name else content for name, content in cluster.objects.items()}):
        return restore.run()


@case("TenantNotEmpty")
def expired_by_the_clock_of_one_node(cluster, restore):
    return restore.run(**cluster.shifted(7_200))


@case("TargetNotFound")
def missing_target(cluster, restore):
    cluster.delete_tenant("other")
    try:
        return restore.run()
    finally:
        cluster.tenants["other"] = cluster.shards.new_tenant(0, "other")


@case("OtherOwner")
def target_of_another_owner(cluster, restore):
    cluster.delete_tenant("acme")
    config = {"uid": "stranger", "owner": "elsewhere/acme", "generation": 1, "clusterGeneration": 1, "credentialGeneration": 1}
    checked(cluster.shards[1].call("PUT", "tenants/acme", json=config | {"limits": LIMITS}))
    try:
        return restore.run()
    finally:
        cluster.delete_tenant("acme")
        cluster.tenants["acme"] = cluster.shards.new_tenant(1, "acme")


@case("InsufficientSpace")
def full_volumes(cluster, restore):
    for shard in cluster.shards:
        cluster.restart(shard, "--disk-reserve=1000Ti")
    try:
        return restore.run()
    finally:
        for shard in cluster.shards:
            cluster.restart(shard)


@case(None)
def kill_while_a_shard_is_down(cluster, restore):
    with stopped_shard(cluster), restore.start() as process:
        await_log(process, "retrying for up to")
        process.kill()
        return restore.result(process)


@case("Internal")
def eviction(cluster, restore):
    reached = threading.Event()
    with bucket_rule(cluster, lambda request: reached.set() or error(503, "SlowDown")), restore.start() as process:
        assert reached.wait(TIMEOUT), "timed out waiting for a request to the bucket"
        process.terminate()
        return restore.result(process)


@case("ClusterUnavailable", pytest.mark.slow)
def shard_is_down(cluster, restore):
    with stopped_shard(cluster):
        return restore.run()


def test_every_reason_has_a_case():
    (variants,) = re.findall(r"pub enum FailureReason \{(.*?)\n\}", (ROOT / "api/src/backup/status.rs").read_text(), re.DOTALL)
    # LevelTooLow needs a member of an earlier release, so its case is in tests/compat/members/test_low_level.py.
    assert {one.values[0] for one in CASES} - {None} | {"LevelTooLow"} == set(re.findall(r"^    (\w+)", variants, re.MULTILINE))


@pytest.mark.parametrize(("reason", "attempt"), CASES)
def test_failed_restore_replaces_no_later_write(cluster, reason, attempt):
    restore = Restore(cluster)
    cluster.write()
    code, reasons = attempt(cluster, restore)
    assert code != 0
    assert reasons == {reason} - {None}

    expected = cluster.write()
    # The KvRestore is created again, and then the Job comes back with its namespace.
    for uid in ("second", "first"):
        result = restore.run(uid=uid)
        assert cluster.state() == expected, uid
        assert result == (REFUSED, {"TenantNotEmpty"}), uid

    assert restore.run(uid="second-1", confirmed=True) == (0, set())
    assert cluster.state() == cluster.backed_up
    assert cluster.write() != cluster.backed_up


@pytest.mark.parametrize("approved", [False, True])
def test_pod_waits_for_the_decision_of_the_operator(cluster, approved):
    restore = Restore(cluster)
    with restore.start(KVBACKUP_POD_UID="pod") as process:
        await_log(process, "waiting until the operator")
        written = cluster.write()
        restore.decide("pod", approved)
        result = restore.result(process)
    assert cluster.state() == (cluster.backed_up if approved else written)
    assert result == ((0, set()) if approved else (REFUSED, {"TenantNotEmpty"}))


def test_job_that_never_ran_replaces_nothing_without_the_operator(cluster):
    """The first pod could not start, or failed before it reached a member. The Job comes back while the operator is stopped."""
    restore = Restore(cluster)
    restore.decide("first-pod", True)
    expected = cluster.write()
    restore.expires_ms = int(time.time() + 2) * 1_000
    result = restore.run(KVBACKUP_POD_UID="second-pod")
    assert cluster.state() == expected
    assert result == (REFUSED, {"TenantNotEmpty"})
