"""A backup restores every tenant to any time before, during and after its moves."""

import contextlib
import json
import subprocess
from datetime import datetime, timezone

import httpx
import pytest
from harness.programs import TIMEOUT, background, built, free_ports, wait_for
from moves.stepping import record_lines, stopped_after, stored

DAY = 86_400


def now():
    return datetime.now(timezone.utc).isoformat()


class Site:
    """Two shards with a repository. The tenant `acme` starts on shard 1, and `other` stays on shard 0."""

    def __init__(self, shards):
        self.shards, self.repository, self.states = shards, shards.directory / "repository", []
        self.acme, self.other = shards.new_tenant(1, "acme").through(shards[0]), shards.new_tenant(0, "other")

    def command(self, name, *flags):
        members = [*self.shards.backup_flags("backup" if name == "run" else "transfer"), f"--shards={len(self.shards.shards)}"]
        extra = {
            "run": members,
            "restore": [*members, f"--overwrite={self.shards.cluster_id}"],
            "drill": [f"--kvnode={built('kvnode')}", f"--temp-dir={self.shards.directory}"],
        }
        return [built("kvbackup"), name, f"--repository={self.repository}", *extra.get(name, []), *flags]

    def run(self, *arguments, code=0, **variables):
        done = subprocess.run(self.command(*arguments), env=variables, capture_output=True, text=True, timeout=4 * TIMEOUT, check=False)
        assert code in (None, done.returncode), f"{arguments} exited with {done.returncode}: {done.stdout}{done.stderr}"
        return done

    def back_up(self):
        self.run("run", "--once")

    @contextlib.contextmanager
    def agent(self):
        """Yields a function that returns the status."""
        address = f"127.0.0.1:{free_ports(1)[0]}"
        with background(self.command("run", "--interval=1s", f"--status-address={address}"), env={}):
            yield lambda: wait_for("the status", lambda: self.shards.http.get(f"http://{address}/status"), retry_on=httpx.HTTPError).json()

    def exported(self, name, *flags):
        done = self.run("export", f"--tenant={name}", *flags, code=None)
        return done.stderr if done.returncode else record_lines(done.stdout.encode())

    def change(self, back_up=True):
        """Changes both tenants, and remembers a time at which the backup has their new records."""
        for tenant in (self.acme, self.other):
            tenant.put(**{"last": str(len(self.states)), f"k{len(self.states)}": b"\xff\x00"})
        if back_up:
            self.back_up()
        state = {tenant.name: stored(tenant) for tenant in (self.acme, self.other)}

        def covered_time():
            time = now()
            return all(self.exported(name, f"--time={time}") == lines for name, lines in state.items()) and time

        self.states.append((wait_for("a recovery point", covered_time), state))

    def assert_restorable(self, shard):
        assert "2 of 2" in self.run("drill").stdout
        (cluster,) = json.loads(self.run("list", "--output=json").stdout)["clusters"]
        assert not any(tenant["deleted"] or period["beforeLoss"] for tenant in cluster["tenants"] for period in tenant["points"])
        self.acme.put(discarded="by the restore")
        for time, state in [(None, self.states[-1][1]), *self.states]:
            assert "2 of 2" in self.run("restore", *([f"--time={time}"] if time else [])).stdout
            assert {tenant.name: stored(tenant) for tenant in (self.acme, self.other)} == state
        assert self.shards.shard_of("acme") == shard

    def files(self, shard, pattern):
        return [path for path in self.repository.glob(f"*/{shard}/*/{pattern}") if path.is_file()]

    def delete(self, name):
        shard = self.shards[self.shards.shard_of(name)]
        assert shard.call("DELETE", f"tenants/{name}", params={"mode": "delete", "uid": shard.report(name)["config"]["uid"]}).is_success


@pytest.fixture
def site(new_shards):
    return Site(new_shards())


def test_running_agent_follows_a_move_and_the_way_back(site):
    with site.agent() as status:
        site.change(back_up=False)
        with stopped_after("copy", site.shards, "acme", to=0) as mover:
            site.change(back_up=False)
            mover.run_until("leave")
            wait_for("the end of the chain", lambda: site.files(1, "tenants/acme.*/moved_*"))
            site.states.append((now(), site.states[-1][1]))
            mover.run_until("commit")
        site.change(back_up=False)
        site.shards.move("acme", 1)
        site.change(back_up=False)
        wait_for("a current backup", lambda: [status()[field] for field in ("tenants", "problem")] == [2, None])
        assert status()["restarts"] == []
    site.assert_restorable(shard=1)


def test_tenant_between_two_shards_is_kept_and_not_duplicated(site, new_shards, shifted):
    site.change()
    with stopped_after("leave", site.shards, "acme", to=0) as mover:
        site.back_up()
        assert "its writes after" in site.run("export", "--tenant=acme").stderr
        assert "is moving" in site.run("restore", code=1).stderr
        assert "since its move" in site.run("drill", code=3, **shifted(7_200)).stderr
        site.run("prune", "--retention=1s", "--now", **shifted(3 * DAY))
        subprocess.run([built("kvbackup"), "abort", mover.id, *site.shards.backup_flags()], env={}, timeout=TIMEOUT, check=True)
        assert "step=stage" not in mover.finish()
    site.assert_restorable(shard=0)
    site.shards = new_shards(count=1)
    assert "2 of 2" in site.run("restore").stdout


def test_restore_chooses_the_new_shard_while_the_old_one_has_rows(site):
    site.change()
    with stopped_after("commit", site.shards, "acme", to=0):
        site.assert_restorable(shard=0)


def test_restore_during_the_copy_restarts_the_move(site):
    site.change()
    site.acme.put(discarded="by the restore")
    with stopped_after("copy", site.shards, "acme", to=0) as mover:
        site.run("restore")
        assert "restored" in mover.finish(code=1)
    site.shards.move("acme", 0)
    assert stored(site.acme) == site.states[0][1]["acme"]


@pytest.mark.parametrize(
    "script",
    [
        "out back backup",
        "out backup remove backup add backup back backup",
        "out backup remove add back backup",
        "out remove backup add backup",
        "out remove add backup",
        "out remove add back backup",
    ],
)
def test_agent_catches_up_with_moves_and_shards(site, script):
    actions = {
        "out": lambda: site.shards.move("acme", 0),
        "back": lambda: site.shards.move("acme", 1),
        "remove": lambda: site.shards.resize(1),
        "add": lambda: site.shards.resize(2),
        "backup": site.change,
    }
    for action in ["backup", *script.split()]:
        actions[action]()
    site.assert_restorable(shard=int("back" in script.split()))


def test_missed_move_to_an_unreachable_shard_is_no_deletion(site):
    site.change()
    site.shards.move("acme", 0)
    site.shards[0].members[0].kill()
    with site.agent():
        wait_for("the end of the chain", lambda: site.files(1, "tenants/acme.*/moved_*"))
    site.shards[0].resume(*site.shards[0].members)
    site.assert_restorable(shard=0)


@pytest.mark.parametrize("count", [1, 2])
def test_old_shard_is_pruned_after_the_retention(site, shifted, count):
    site.change()
    site.shards.move("acme", 0)
    site.shards.resize(count)
    site.change()
    site.run("prune", "--retention=96h", "--now", **shifted(3 * DAY))
    time, state = site.states.pop(0)
    assert site.exported("acme", f"--time={time}") == state["acme"]
    site.run("prune", "--retention=24h", "--now", **shifted(3 * DAY))
    assert site.files(1, "**/*") == []
    site.assert_restorable(shard=0)


@pytest.mark.parametrize("is_copied", [False, True])
def test_tenant_that_is_deleted_after_its_move_stays_deleted(site, is_copied):
    site.change()
    with stopped_after("leave", site.shards, "acme", to=0) as mover:
        site.back_up()
        mover.finish()
    if is_copied:
        site.change()
    site.delete("acme")
    site.back_up()
    assert "1 of 1" in site.run("restore").stdout
    assert site.exported("acme") == site.states[-1][1]["acme"]
