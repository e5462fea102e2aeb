"""`status` reports what clients experience, and its Health line agrees with the rest. The members run without Kubernetes.

A busy machine can cause real latency, which `status` then reports too. So each test waits until `status` names its incident alone.
"""

import contextlib
import functools
import os
import re
import signal
import time

import pytest
from harness import preload
from harness.command import Command
from harness.group import STABLE_LEADER, Group
from harness.programs import repeatedly, wait_for
from harness.redis_group import Tenant
from harness.redis_wire import Wire, encode
from incidents.members import CPU_CGROUPS, remove_cgroup
from incidents.traffic import Rest, clients

TENANTS = [{"name": "web"}, {"name": "other"}, {"name": "limited", "rateLimit": {"requestsPerSecond": 5}}]
UPLOAD_SECONDS = 0.4


class Store(Group):
    """The last member starts with `variables`, and through the command in `launcher`."""

    def __init__(self, directory, size, variables=None, launcher=()):
        super().__init__(directory / "store", TENANTS, size=size, flags=[STABLE_LEADER], redis=True)
        self.variables = variables or {}
        self.launcher = launcher
        self.kv = Command(directory)

    def start(self, member):
        if member is self.members[-1]:
            member.start([*self.launcher, *self.command(member)], env=os.environ | self.variables)
        else:
            super().start(member)

    @contextlib.contextmanager
    def traffic(self, tenant, rate=10, connections=1, **options):
        """Each connection to each member writes `rate` times per second."""
        with contextlib.ExitStack() as stack:
            opened = [Rest(member, tenant, self.token(tenant)) for member in self.members * connections]
            for rest in opened:
                stack.callback(rest.close)
            writers = [functools.partial(rest, "PUT", f"keys/{index}", b"value", **options) for index, rest in enumerate(opened)]
            yield stack.enter_context(clients(writers, rate))

    def redis(self, tenant):
        leader = self.leader()
        return Wire(Tenant(tenant, self.token(tenant), (leader.host, leader.redis)))

    def recent(self):
        """Returns the first member's report of the last 20 to 30 seconds."""
        return self.admin("GET", "activity").json()["recent"]

    def status(self):
        return self.kv("status", *self.admin_flags(), "-o", "json").json()

    def await_status(self, health, reason, *causes):
        """Returns the first status with this verdict and exactly these causes. Its exit code is 0 whatever the health."""

        def attempt():
            time.sleep(0.5)
            status = self.status()
            print(status["health"], status["message"], *(one["message"] for one in status["diagnoses"]), sep="\n  ")
            found = (status["health"], status["reason"], *(one["cause"] for one in status["diagnoses"]))
            return found == (health, reason, *causes) and status

        return wait_for(f"the status {health} with {causes}", attempt)

    def await_lines(self, pattern):
        def attempt():
            time.sleep(0.5)
            text = self.kv("status", *self.admin_flags()).text
            print(text.partition("Members:")[0])
            return re.search(pattern, text, re.MULTILINE)

        wait_for(f"the lines {pattern}", attempt)


def cost(period, tenant):
    return next((one for one in period["tenants"] if one["name"] == tenant), {"requests": 0})


@pytest.mark.slow
def test_ordinary_load_raises_no_alarm(tmp_path):
    with Store(tmp_path, size=3) as store, store.traffic("web"), store.traffic("other"), store.traffic("limited", rate=0.5):
        while store.recent()["durationMs"] < 25_000:
            status = store.status()
            assert status["reason"] != "ClockSkew"
            assert not {one["cause"] for one in status["diagnoses"]} & {"Stall", "RateLimit"}, status["diagnoses"]
            time.sleep(1)

        store.await_lines(r"^Health: +Healthy: .*\nLatency: +normal: ")


def test_stalling_follower_is_named(tmp_path):
    with Store(tmp_path, size=3) as store:
        follower = store.followers()[-1]

        def stall():
            follower.process.send_signal(signal.SIGSTOP)
            time.sleep(0.7)
            follower.process.send_signal(signal.SIGCONT)

        with store.traffic("web"), repeatedly(stall, interval=0.3):
            (diagnosis,) = store.await_status("Degraded", "HighLatency", "Stall")["diagnoses"]
            store.await_lines(rf"^Health: +Degraded: requests are slow \(stalls of {follower.name}\)")

    assert (diagnosis["members"], diagnosis["tenant"]) == ([follower.name], None)


def test_slow_uploads_are_not_the_latency_of_the_store(tmp_path):
    with Store(tmp_path, size=1) as store:
        redis = store.redis("web")

        def upload_command():
            command = encode("SET", "key", "value")
            redis.socket.sendall(command[:-4])
            time.sleep(UPLOAD_SECONDS)
            redis.socket.sendall(command[-4:])
            assert redis.read() == "+OK"

        def uploads():
            recent = store.recent()
            return all(cost(recent, tenant)["requests"] >= 12 for tenant in ("web", "other")) and recent

        with store.traffic("other", connections=4, upload_seconds=UPLOAD_SECONDS), repeatedly(upload_command):
            recent = wait_for("the uploads", uploads)
            for tenant in ("web", "other"):
                assert cost(recent, tenant)["latency"]["p50Us"] < UPLOAD_SECONDS * 1e6 / 2, tenant
            store.await_lines(r"^Health: +Healthy: .*\nLatency: +normal: ")


@pytest.mark.parametrize("port", ["rest", "redis"])
def test_tenant_at_its_rate_limit_is_named_and_the_cluster_stays_healthy(tmp_path, port):
    with Store(tmp_path, size=1) as store:
        if port == "rest":
            excess = store.traffic("limited", rate=30, tolerated=[429])
        else:
            excess = repeatedly(functools.partial(store.redis("limited"), "GET", "key"))

        with store.traffic("web"), excess:
            (diagnosis,) = store.await_status("Healthy", "Ready", "RateLimit")["diagnoses"]
            store.await_lines(r"^Health: +Healthy, with warnings: .*\nLatency: +tenant limited is at its rate limit: ")

    assert diagnosis["tenant"] == "limited"
    assert diagnosis["message"].endswith("raise its rateLimit in the tenants file")


def test_clock_that_is_two_hours_off_is_named(tmp_path, shifted):
    with Store(tmp_path, size=3, variables=shifted(7_200)) as store:
        status = store.await_status("Degraded", "ClockSkew", "None")

    assert re.match("the clock of c is (2h|119m) ahead of ", status["message"])


def test_high_latency_is_not_called_healthy(tmp_path):
    delay = tmp_path / "delay"
    variables = {"LD_PRELOAD": str(preload.library("slow_disk")), "KVFLEET_SLOW_DISK": str(delay)}
    with Store(tmp_path, size=1, variables=variables) as store:
        delay.write_bytes(bytes(80))
        with store.traffic("web"), store.traffic("other"):
            store.await_status("Degraded", "HighLatency", "Disk")
            store.await_lines(r"^Health: +Degraded: requests are slow \(slow disk on a .*\nLatency: +slow disk on a ")


@pytest.mark.slow
@pytest.mark.skipif(
    not os.access(CPU_CGROUPS / "cpu.stat.local", os.F_OK) or os.getuid() != 0, reason="needs root, cgroup v1 and Linux 6.6"
)
def test_limit_of_a_hidden_parent_cgroup_is_a_cpu_limit(tmp_path):
    parent = CPU_CGROUPS / f"kvfleet-parent-{os.getpid()}"
    own = parent / "member"
    visible = tmp_path / "cgroup"
    visible.mkdir()
    # As in a container, the member's mount namespace has only its own cgroup.
    script = f'echo $$ >{own}/cgroup.procs && mount --bind {own} {visible} && umount {CPU_CGROUPS.resolve()} && exec "$@"'

    with contextlib.ExitStack() as stack:
        for cgroup in (parent, own):
            cgroup.mkdir()
            stack.callback(remove_cgroup, cgroup)
        store = stack.enter_context(Store(tmp_path, size=1, launcher=["unshare", "--mount", "sh", "-c", script, "sh"]))
        (parent / "cpu.cfs_quota_us").write_text("5000")
        stack.callback((parent / "cpu.cfs_quota_us").write_text, "-1")

        with store.traffic("web", rate=50, connections=4), store.traffic("other", rate=50, connections=4):
            (diagnosis,) = store.await_status("Degraded", "HighLatency", "CpuLimit")["diagnoses"]

    assert diagnosis["message"].startswith("the CPU limit of a parent cgroup throttles a ")
