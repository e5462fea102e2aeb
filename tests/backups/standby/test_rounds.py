"""Repeats planned switchovers and forced promotions under load. KVFLEET_SEED repeats the random choices of a run."""

import contextlib
import os
import random
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from backups.standby.follower import unix_ms
from backups.standby.regions import Regions, delete_tenant
from backups.standby.workload import Workload
from harness.programs import wait_for
from harness.sizes import scaled

pytestmark = pytest.mark.slow

SWITCHOVERS = scaled(2)
PROMOTIONS = scaled(3)
SEED = int(os.environ.get("KVFLEET_SEED") or random.randrange(1 << 32))
NAMES = ["acme", "other", "shop"]
#: The number of forced promotions that share their clusters. The third one has no repository, and so takes over 20 s.
SERIES_LENGTH = 17


@contextlib.contextmanager
def writing(workloads, cluster, **options):
    with contextlib.ExitStack() as stack:
        for workload in workloads.values():
            stack.enter_context(workload.running(cluster, **options))
        yield


def switch_over(regions, workloads, rng):
    """Promotes the standby while the clients keep sending writes to the primary. Returns the promoted tenants."""
    with writing(workloads, regions.primary):
        agent, follower = regions.agent(), regions.follower()
        follower.catch_up(dict.fromkeys(NAMES, time.time() * 1000))
        for workload in workloads.values():
            workload.wait_for_writes(10)
        # The promotion may start before, between or after the changes of access.
        for name in rng.sample([None, *NAMES], len(NAMES) + 1):
            if name:
                regions.set_access(name, "ReadOnly")
            else:
                follower.terminate()
                promotion = regions.follower("promote")
            time.sleep(rng.random() * 0.7)
        promotion.finish()
        wait_for("refused writes", lambda: all(event.is_set() for one in workloads.values() for event in one.refused.values()))
    agent.kill()
    assert promotion.logged("loaded") == []
    return regions.assert_promoted(promotion)


def test_planned_switchovers_lose_no_acknowledged_write(regions):
    """Each promoted cluster is the primary of the next round, as in a failback."""
    print(f"KVFLEET_SEED={SEED}")
    rng = random.Random(SEED)
    regions.start(NAMES, count=2)
    workloads = {name: Workload(tenant, SEED, 10_000 if name == "acme" else 200) for name, tenant in regions.tenants.items()}
    for number in range(SWITCHOVERS):
        promoted = switch_over(regions, workloads, rng)
        for name, workload in workloads.items():
            assert workload.lost_writes(promoted[name]) == [], f"round {number}, tenant {name}"
            workload.tenant = promoted[name]
        regions.primary.__exit__()
        regions.primary, regions.standby, regions.tenants = regions.standby, regions.new_cluster(count=rng.choice([1, 2])), promoted
    counts = {port: sum(len(workload.acknowledged[port]) for workload in workloads.values()) for port in ("rest", "redis")}
    print(f"{SWITCHOVERS} switchovers kept all acknowledged transactions: {counts}")


class PromotionSeries:
    """Forces promotions into one standby, and empties it after each. Every shard has three members."""

    def __init__(self, regions, seed):
        self.regions, self.rng, self.counts = regions, random.Random(seed), Counter()
        regions.primary = regions.new_cluster(size=3)
        regions.start(NAMES, count=2, size=3)
        self.workloads = {name: Workload(tenant, seed, 200) for name, tenant in regions.tenants.items()}
        regions.back_up()
        self.agent, self.follower, self.start_follower = self.start_agent(), None, None

    def start_agent(self):
        return self.regions.agent("--full-every=20s")

    def replace_follower(self, start):
        if self.follower:
            self.follower.kill()
        self.start_follower, self.follower = start, start()

    def kill(self, victim):
        """Kills a process, and starts it again."""
        if victim == "follower":
            self.counts["kills of the follower"] += self.follower.process.poll() is None
            self.replace_follower(self.start_follower)
            return
        self.counts[f"kills of the {victim}"] += 1
        if victim == "agent":
            self.agent.kill()
            self.agent = self.start_agent()
        else:
            shard = self.rng.choice((self.regions.primary if victim == "primary's leader" else self.regions.standby).shards)
            leader = wait_for("a leader", shard.leader, retry_on=httpx.TransportError)
            leader.kill()
            shard.start(leader)

    def kill_follower_in_a_round(self):
        """Gives up after some seconds, because a round takes only milliseconds."""
        deadline = time.monotonic() + 3
        while time.monotonic() < deadline and not self.regions.incomplete():
            time.sleep(0.002)
        self.follower.kill()
        self.counts["kills of the follower"] += 1

    def run_round(self, number):
        regions, rng, transfer, has_repository = self.regions, self.rng, f"--transfer=round-{number}", number != 2
        with writing(self.workloads, regions.primary, interval=0.1):
            self.replace_follower(lambda: regions.follower("follow", transfer))
            if rng.random() < 0.7 or not has_repository:
                self.follower.reach(dict.fromkeys(NAMES, 1))
            for victim in rng.sample(["follower", "agent", "primary's leader", "standby's leader"], 2):
                time.sleep(rng.random())
                self.kill(victim)
            if rng.random() < 0.5 or not has_repository:
                self.kill_follower_in_a_round()
            self.follower.kill()
            self.counts["incomplete stages"] += len(regions.incomplete())
            if has_repository:
                oldest = regions.points()
                self.replace_follower(lambda: regions.follower("force", transfer))
            else:
                oldest = {name: stage["seal"]["pointMs"] for name, stage in regions.stages().items()}
                self.replace_follower(lambda: regions.force_without_repository(transfer))
            if victim := rng.choice([None, "follower", "standby's leader"]):
                time.sleep(rng.random() * 0.2)
                self.kill(victim)
        warnings = self.follower.finish()["warnings"]
        assert not (has_repository and warnings), warnings
        self.counts["promotions" if has_repository else "promotions without the repository"] += 1
        self.check_and_empty(oldest)

    def check_and_empty(self, oldest_points):
        regions, promotion = self.regions, self.follower
        for shard in regions.standby.shards:
            shard.wait_until_serving()
        differences = regions.differences(promotion)
        assert (sorted(differences), regions.stages()) == (NAMES, {}), promotion.log_tail()
        for event in promotion.events("promoted"):
            name = event["tenant"]
            assert unix_ms(event["point"]) >= oldest_points[name], promotion.log_tail()
            if promotion.warned("incomplete", name):
                self.counts["tenants named as incomplete"] += 1
            else:
                assert differences[name] == [], promotion.log_tail()
                stored = self.workloads[name].stored_writes(regions.adopt(name))
                self.counts.update({"exact tenants": 1, "compared transactions": sum(map(len, stored.values()))})
            delete_tenant(regions.standby, name)


def test_forced_promotions_equal_the_export_of_their_point_or_warn(tmp_path):
    print(f"KVFLEET_SEED={SEED}")

    def run_series(first):
        with Regions(tmp_path / f"from-{first}") as regions:
            series = PromotionSeries(regions, SEED + first)
            for number in range(min(SERIES_LENGTH, PROMOTIONS - first)):
                series.run_round(number)
            return series.counts

    # Most of a round is spent waiting for an increment or an election.
    with ThreadPoolExecutor(2) as pool:
        counts = sum(pool.map(run_series, range(0, PROMOTIONS, SERIES_LENGTH)), Counter())
    print(", ".join(f"{count} {name}" for name, count in sorted(counts.items())))
    assert counts["compared transactions"] > 0
