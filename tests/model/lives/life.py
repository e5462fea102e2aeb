"""The steps of a life, and the loss to which each consents."""

import contextlib
import itertools
import json
import random
import signal
import subprocess
import time
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial

from backups.site import REFUSED
from backups.standby.follower import unix_ms
from harness.programs import TIMEOUT, repeatedly, wait_for
from model.lives.client import MIN_PAUSE, Client, parse_export
from model.lives.data import RedisWrite
from model.lives.faults import NO_BUCKET, Faults
from model.lives.history import Since

NAMES = ["acme", "other", "shop"]
#: The exit codes after which the manual says to repeat a command.
REPEATABLE = (1, -signal.SIGKILL)
INVALID = 2
ATTEMPTS = 4


@dataclass
class Backup:
    cluster_id: str
    #: By tenant: the time of its recovery point, and the versions that it may have at the latest of these times.
    points: dict
    versions: dict


@dataclass
class OldRequest:
    #: Sends the request to the current primary.
    start: object
    cluster: object
    #: Its exit codes while `cluster` is the primary.
    codes: tuple = (0,)
    is_promotion: bool = False


def time_flag(time_ms):
    return f"--time={datetime.fromtimestamp(time_ms / 1000, UTC).isoformat(timespec='milliseconds')}"


class Life:
    def __init__(self, deployment, seed, counts):
        self.deployment, self.seed, self.counts = deployment, seed, counts
        self.rng, self.faults = random.Random(seed), Faults(deployment, counts)
        self.clients, self.backups, self.old_requests = {}, [], []
        #: By tenant: its versions since the last backup, and since the last one that the standby has loaded.
        self.backed_up, self.followed = {}, {}

    def run(self, steps):
        deployment, contents, numbers, started = self.deployment, {0: {}}, itertools.count(1), time.monotonic()
        deployment.primary = deployment.new_cluster(2)
        for name, shard in zip(NAMES, [1, 0, 1], strict=True):
            rng = random.Random(f"{self.seed} {name}")
            self.clients[name] = Client(deployment.add_tenant(name, shard), deployment.primary, contents, numbers, rng)
            self.clients[name].change_every_key()
        with contextlib.ExitStack() as writers:
            for client in self.clients.values():
                writers.enter_context(repeatedly(client.write_if_due, MIN_PAUSE))
            self.back_up()
            deployment.restart_agent()
            self.check()
            for number, step in enumerate(steps, 1):
                print(f"step {number}, {step}, at {time.monotonic() - started:.1f} s", flush=True)
                self.rng = random.Random(f"{self.seed} {number}")
                self.faults.begin_step(step.fault, random.Random(f"{self.seed} {number} fault"))
                getattr(self, step.name)()
                self.check()
                self.counts.update({f"step: {step.name}": 1, "faults whose victim was not running": int(bool(self.faults.due))})
        for client in self.clients.values():
            client.refresh()
            self.counts["acknowledged writes"] += client.acknowledged
        deployment.stop_agent()
        deployment.stop_follower()

    def check(self):
        for client in self.clients.values():
            with client.lock:
                client.compare()
                client.change_every_key()
                client.compare()
        self.counts["scrubs"] += self.deployment.scrub()

    def versions_from_now(self):
        return {name: Since(client.history) for name, client in self.clients.items()}

    def back_up(self):
        """Runs beside the agent. Its recovery points must have every write that was acknowledged before."""
        self.backed_up, versions = self.versions_from_now(), self.versions_from_now()
        points = self.deployment.back_up()
        assert sorted(points) == NAMES, f"the backup has only {points}"
        for since in versions.values():
            since.end()
        self.backups.append(Backup(self.deployment.primary.cluster_id, points, versions))
        return points

    def complete(self, start, codes=(0,), meanwhile=lambda _: None):
        """Runs a command under the step's fault, and repeats it after a kill or a temporary failure."""
        for _ in range(ATTEMPTS):
            for client in self.clients.values():
                client.hurry()
            command = start()
            meanwhile(command)
            self.faults.inject(command)
            code = command.process.wait(2 * TIMEOUT)
            print(f"  {command.log.name}: exit code {code}", flush=True)
            if code in codes or code not in REPEATABLE:
                break
        assert code in codes, f"unexpected exit code {code}: {command.log_tail()}"
        return command

    def restore_request(self, source, flags, variables=None):
        flags = [*flags, f"--transfer=restore-{next(self.deployment.numbers)}"]
        print(f"  {' '.join(flags)}", flush=True)
        return lambda: self.deployment.start_restore(self.deployment.primary, source, flags, variables)

    def restore(self):
        """Restores one tenant, all, or one into another. The backup may be that of an earlier primary."""
        rng, primary = self.rng, self.deployment.primary
        if rng.random() < 0.25:
            self.back_up()
            source, versions, flags = primary.cluster_id, self.backed_up, []
        else:
            backup = rng.choice(self.backups)
            source, versions, flags = backup.cluster_id, backup.versions, [time_flag(max(backup.points.values()))]
        one, another = rng.sample(NAMES, 2)
        sources, selection = rng.choice(
            [({one: one}, [f"--tenant={one}"]), ({another: one}, [f"--tenant={one}={another}"]), ({name: name for name in NAMES}, [])]
        )
        start, during = self.restore_request(source, [*flags, *selection, f"--overwrite={primary.cluster_id}"]), self.versions_from_now()
        for target, name in sources.items():
            self.clients[target].history.consent = versions[name]
        self.complete(start)
        for target, name in sources.items():
            self.end_consent(target)
            assert set(during[target]) & set(versions[name]), f"the restore has succeeded, but has not changed {target}"
        self.old_requests.append(OldRequest(start, primary))

    def end_consent(self, name):
        self.clients[name].refresh()
        self.clients[name].history.consent = ()

    def refused_restore(self):
        """Either the request has no consent, or its consent is that of a Job, which fails without the repository."""
        primary, backup = self.deployment.primary, self.rng.choice(self.backups)
        flags = [time_flag(max(backup.points.values()))]
        if self.rng.random() < 0.4:
            start = self.restore_request(backup.cluster_id, flags)
            self.complete(start, [REFUSED])
        else:
            uid = self.rng.randbytes(8).hex()
            consent = json.dumps({"id": uid, "job": uid, "expiresMs": int(time.time() + 3_600) * 1000, "confirmed": False})
            start = self.restore_request(backup.cluster_id, [*flags, f"--overwrite={primary.cluster_id}"], {"KVBACKUP_CONSENT": consent})
            with self.faults.absent_repository([NO_BUCKET]):
                start().finish(code=1)
            self.faults.inject()
        self.old_requests.append(OldRequest(start, primary, (REFUSED,)))

    def resend(self):
        """Sends the last request again, and up to two earlier ones. None has consent any more."""
        earlier = self.old_requests[:-1]
        for request in self.old_requests[-1:] + self.rng.sample(earlier, min(2, len(earlier))):
            if request.is_promotion:
                self.resend_promotion(request.start())
            else:
                self.complete(request.start, request.codes if request.cluster is self.deployment.primary else (INVALID, REFUSED))
            self.counts["requests sent again"] += 1

    def resend_promotion(self, promotion):
        """It does not recognize a tenant that was moved or restored since. It must then fail or wait, because that tenant has records."""

        def is_refused():
            return "TenantNotEmpty" in promotion.log.read_text()

        self.faults.inject(promotion)
        wait_for("the repeated promotion", lambda: promotion.process.poll() is not None or is_refused())
        with contextlib.suppress(subprocess.TimeoutExpired):
            promotion.process.wait(2)
        promotion.kill()
        assert is_refused() or promotion.process.returncode in (0, -signal.SIGKILL), promotion.log_tail()
        self.counts["repeated promotions that were refused"] += is_refused()

    def resize(self, count):
        """The manual requires a restart of the agent."""
        primary = self.deployment.primary
        if len(primary.shards) != count:
            with self.paused_clients():
                primary.resize(count)
            self.deployment.restart_agent()

    @contextlib.contextmanager
    def paused_clients(self):
        with contextlib.ExitStack() as locks:
            for client in self.clients.values():
                locks.enter_context(client.lock)
            yield

    def move(self):
        self.resize(2)
        name = self.rng.choice(NAMES)
        self.move_tenant(name, 1 - self.deployment.primary.shard_of(name))

    def move_tenant(self, name, to):
        self.complete(partial(self.deployment.start_move, name, to))
        assert self.deployment.primary.shard_of(name) == to

    def remove_shard(self):
        primary = self.deployment.primary
        if len(primary.shards) == 1:
            self.move()
        for name in NAMES:
            if primary.shard_of(name) == 1:
                self.move_tenant(name, 0)
        # The operator also keeps a shard until its tenants have recovery points on their new shards.
        self.back_up()
        self.resize(1)
        self.faults.inject()

    def set_read_only(self, names, is_read_only):
        for name in names:
            self.clients[name].is_read_only &= is_read_only
            self.deployment.set_access(name, "ReadOnly" if is_read_only else "ReadWrite")
            self.clients[name].is_read_only = is_read_only

    def read_only(self):
        """Prepares a switchover, until the standby has the read-only points."""
        self.set_read_only(self.rng.sample(NAMES, self.rng.choice([1, 3, 3, 3])), is_read_only=True)
        self.follow()

    def read_write(self):
        self.set_read_only(NAMES, is_read_only=False)
        self.faults.inject()

    def follow(self):
        self.catch_up(self.faults.inject)

    def catch_up(self, meanwhile=lambda: None):
        deployment = self.deployment
        deployment.standby = deployment.standby or deployment.new_cluster(self.rng.choice([1, 2]))
        points = self.back_up()
        if not deployment.running_follower:
            deployment.restart_follower()
        meanwhile()
        deployment.running_follower.reach(points)
        self.followed = self.backed_up

    def interrupt_round(self):
        """Kills the follower while it loads a burst of writes. It stays down until a step needs it."""
        self.catch_up()
        deployment, name = self.deployment, self.rng.choice(NAMES)
        follower, turns = deployment.running_follower.process, self.rng.choice([1, 1, 2, 3])
        follower.send_signal(signal.SIGSTOP)
        with self.clients[name].lock:
            self.clients[name].write(RedisWrite, RedisWrite.burst)
            item = self.clients[name].refresh()
        # The number of a round is the sum of its revision and its time. Earlier rounds lack the burst.
        first_round = item["revision"] + unix_ms(item["updated_at"])
        self.back_up()
        started = time.monotonic()
        # The follower runs for a moment in each turn, so that the round cannot pass unnoticed. A slow machine gets longer turns.
        while turns:
            elapsed = time.monotonic() - started
            assert elapsed < 2 * TIMEOUT, "timed out waiting for the round"
            follower.send_signal(signal.SIGCONT)
            time.sleep(max(0.002, (elapsed - 10) / 200))
            follower.send_signal(signal.SIGSTOP)
            time.sleep(0.01)
            stage = max((one for one in deployment.all_stages() if one["tenant"] == name), key=lambda one: one["seal"]["pointMs"])
            if stage["seal"]["round"] >= first_round:
                break
            turns -= stage["round"] >= first_round
        # The loads in flight may still apply.
        time.sleep(self.rng.choice([0, 0.5, 0.5]))
        deployment.stop_follower()
        self.counts["rounds left unfinished"] += not turns
        self.faults.inject()

    def promotion_request(self, mode):
        deployment = self.deployment
        return partial(deployment.start_restore, deployment.standby, deployment.primary.cluster_id, [f"--standby={mode}"])

    def promote(self):
        """Consents to no loss. Some tenants may become read-only only after the promotion has started."""
        deployment = self.deployment
        deployment.standby = deployment.standby or deployment.new_cluster(self.rng.choice([1, 2]))
        deployment.stop_follower()
        self.set_read_only(self.rng.sample(NAMES, self.rng.randint(0, 3)), is_read_only=True)
        start = self.promotion_request("promote")
        promotion = self.complete(start, meanwhile=lambda _: self.set_read_only(NAMES, is_read_only=True))
        assert promotion.finish()["warnings"] == [], promotion.log_tail()
        with self.paused_clients():
            for client in self.clients.values():
                client.refresh()
            self.switch_over(start)

    def fail_back(self):
        """The region of the former primary follows as a new standby, and is promoted as planned."""
        self.catch_up()
        self.promote()

    def force(self):
        """Consents to losing the writes after the last backup, or after the standby's last round if it warns of that."""
        deployment = self.deployment
        if not self.followed:
            self.catch_up()
        deployment.stop_follower()
        if self.rng.random() < 0.5:
            deployment.stop_agent()
            for member in deployment.primary.members:
                deployment.stop_member(member)
        start = self.promotion_request("force")
        with self.faults.lost_repository():
            promotion = self.complete(start)
        print(f"  warnings: {promotion.finish()['warnings']}", flush=True)
        points = {event["tenant"]: event["point"] for event in promotion.events("promoted")}
        assert sorted(points) == NAMES, f"a tenant is missing: {promotion.log_tail()}"
        with self.paused_clients():
            reported = {}
            for name, client in self.clients.items():
                assert not promotion.warned("incomplete", name), promotion.log_tail()
                reported[name], _ = parse_export(name, deployment.run("export", f"--tenant={name}", f"--time={points[name]}"))
                client.history.consent = (self.followed if promotion.warned("stale", name) else self.backed_up)[name]
            self.switch_over(start)
            for name, version in reported.items():
                self.end_consent(name)
                assert self.clients[name].history.current == version, f"{name} is not at its reported point, which has version {version}"

    def switch_over(self, request):
        """Moves the clients and the backup to the promoted standby, and deletes the former primary."""
        deployment = self.deployment
        assert deployment.all_stages() == [], "the promotion has left a stage behind"
        for name, client in self.clients.items():
            client.connect(deployment.adopt(name), deployment.standby)
        deployment.stop_agent()
        deployment.primary.__exit__()
        deployment.primary, deployment.standby, self.followed = deployment.standby, None, {}
        deployment.restart_agent()
        self.old_requests = [old for old in self.old_requests if not old.is_promotion]
        self.old_requests.append(OldRequest(request, deployment.primary, is_promotion=True))

    def upgrade(self):
        """Restarts the members one at a time, and then the agent and the follower."""
        deployment = self.deployment
        deployment.previous = None
        members = [(shard, member) for shard in deployment.shards() for member in shard.members]
        _, last_before_fault = self.rng.choice(members)
        for shard, member in members:
            shard.program = shard.cluster.program = [deployment.program("kvnode")]
            deployment.stop_member(member, signal.SIGTERM)
            shard.resume(member)
            if member is last_before_fault:
                self.faults.inject()
        for shard in deployment.shards():
            deployment.wait_for_newest_level(shard)
        deployment.restart_agent()
        if deployment.running_follower:
            deployment.restart_follower()
