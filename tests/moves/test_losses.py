"""A shard returns to an earlier state around a move. Each command gives the right records, or refuses and names the choices.

The tenant `acme` moves from shard 1 to shard 0. KVFLEET_SEED repeats a random case.
"""

import collections
import contextlib
import itertools
import json
import random
import re
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.programs import TIMEOUT, wait_for
from harness.shards import Shards
from harness.sizes import IS_FULL, seeds
from moves.site import Site, now
from moves.stepping import STEPS, stopped_after, stored
from moves.volumes import rolled_back, save

SOURCE, TARGET = 1, 0
MOMENTS = ["start", *STEPS[1:], "finish"]
slow = pytest.mark.slow


def choices(flag, text):
    found = re.findall(rf"{flag} (\d\S+)", text)
    assert found, text
    return [f"{flag}={value}" for value in found]


def listing(site):
    (cluster,) = json.loads(site.run("list", "--output=json").stdout)["clusters"]
    return cluster, {tenant["name"]: tenant for tenant in cluster["tenants"]}


def test_target_that_loses_a_load_gets_a_new_copy(site):
    site.acme.put(order="new", secret="x")
    with stopped_after("copy", site.shards, "acme", to=TARGET) as mover:
        with rolled_back(site.shards[TARGET]):
            site.acme.put(order="paid")
            site.acme.call("DELETE", "keys/secret")
            mover.run_until("freeze")
        mover.finish()
    assert site.acme.records() == {"order": "paid"}


@contextlib.contextmanager
def second_copy(site):
    """The source serves its copy again, and has the newest recovery point. Yields the agent's status."""
    busy = site.shards.new_tenant(SOURCE, "busy")
    site.acme.put(balance="100")
    with rolled_back(site.shards[SOURCE]):
        site.shards.move("acme", TARGET)
        site.acme.put(balance="250")
    with site.agent() as status:
        wait_for("both backups", lambda: all(site.files(shard, "**/*.checked.*") for shard in (SOURCE, TARGET)))
        yield status

        def is_newest():
            busy.put(key="value")
            source, target = (max(path.name.split("_")[2] for path in site.files(shard, "**/changes/*.zst")) for shard in (SOURCE, TARGET))
            return source > target and status()["tenantsWithoutPoint"] == 0

        wait_for("a newer point of the source", is_newest)


def test_restore_ignores_an_outdated_copy(site):
    with second_copy(site) as status:
        problem = status().get("lastingProblem")
    time, expected = now(), stored(site.acme)
    assert site.exported("acme") == expected
    assert "both have the tenant acme" in problem["message"]
    assert [period.get("secondCopyOn") for period in listing(site)[1]["acme"]["points"]] == [None, SOURCE]
    assert "--keep" in site.shards.run_mover("acme", f"--to={TARGET}", code=1).stderr
    site.shards.run_mover("acme", f"--keep={SOURCE}", code=2)
    site.shards.run_mover("acme", f"--keep={TARGET}")
    site.run("restore", f"--time={time}")
    assert site.acme.through(site.shards[SOURCE]).records() == {"balance": "250"}


@slow
def test_outdated_copy_stays_ignored_after_its_deletion(site):
    with second_copy(site):
        pass
    time = now()
    site.run("drill")
    assert not site.files(SOURCE, "tenants/acme.*/full/*/verified_*")
    site.delete("acme")
    site.back_up()
    assert site.exported("acme") == site.exported("acme", f"--time={time}") == stored(site.acme)


@slow
def test_two_copies_without_origins_need_a_choice(site):
    with second_copy(site):
        pass
    # A backup of release 0.4.0 lacks them.
    for marker in site.files(TARGET, "tenants/*/origin_*"):
        marker.unlink()
    flags = choices("--writer", site.run("restore", code=3).stderr)[:2]
    assert [site.exported("acme", flag) for flag in flags] == [stored(site.acme.through(site.shards[shard])) for shard in (SOURCE, TARGET)]


@pytest.mark.parametrize(
    ("is_seen", "is_recreated"),
    [(False, True), *(pytest.param(*case, marks=slow) for case in [(False, False), (True, False), (True, True)])],
)
def test_tenant_that_is_lost_before_its_new_full_copy_is_restored(site, is_seen, is_recreated):
    site.change()
    with rolled_back(site.shards[TARGET]):
        site.shards.move("acme", TARGET)
        if is_seen:
            site.back_up()
            for manifest in site.files(TARGET, "tenants/acme.*/full/*/manifest_*"):
                manifest.unlink()
    if is_recreated:
        site.shards.new_tenant(TARGET, "acme")
    site.back_up(has_all_tenants=is_seen or is_recreated)
    if is_seen or is_recreated:
        lines = site.run("restore", code=3).stderr.splitlines()
        flag = choices("--time", "".join(line for line in lines if "acme" in line))[0]
        site.run("restore", "--tenant=acme", flag)
    else:
        assert "its writes after" in site.run("restore").stderr
    assert site.shards[site.shards.shard_of("acme")].report("acme")["usage"]["keys"] == 2
    if IS_FULL:
        site.back_up()
        assert site.exported("acme") == site.states[0][1]["acme"]


@slow
@pytest.mark.parametrize("is_recreated", [False, True])
def test_deletion_after_a_missed_move_is_no_loss(site, is_recreated):
    site.change()
    site.shards.move("acme", TARGET)
    site.delete("acme")
    if is_recreated:
        site.shards.new_tenant(TARGET, "acme")
    site.back_up()
    assert ("2 of 2" if is_recreated else "1 of 1") in site.run("restore").stdout


@slow
@pytest.mark.parametrize("side", [SOURCE, TARGET])
def test_later_move_does_not_hide_a_loss(site, side):
    site.change()
    with stopped_after("stage", site.shards, "acme", to=TARGET) as mover, rolled_back(site.shards[side]):
        if side == TARGET:
            mover.run_until("commit")
        site.change()
    site.shards.move("acme", TARGET)
    site.back_up()
    flag = choices("--time", site.run("export", "--tenant=acme", code=3).stderr)[0]
    assert site.exported("acme", flag) == site.states[-1][1]["acme"]


@slow
def test_move_of_a_recreated_tenant_does_not_hide_the_lost_one(site):
    site.change()
    with rolled_back(site.shards[TARGET]):
        site.shards.move("acme", TARGET)
    site.shards.new_tenant(TARGET, "acme")
    site.back_up()
    site.shards.move("acme", SOURCE)
    site.back_up()
    site.run("restore", "--tenant=acme", choices("--time", site.run("export", "--tenant=acme", code=3).stderr)[0])
    site.back_up()
    assert site.exported("acme") == site.states[0][1]["acme"]


@slow
def test_tenant_that_is_lost_after_two_missed_moves_is_restored(tmp_path):
    with Shards(tmp_path, count=3) as shards:
        site = Site(shards)
        site.change()
        shards.move("acme", TARGET)
        with rolled_back(shards[2]):
            shards.move("acme", 2)
        site.back_up(has_all_tenants=False)
        assert "2 of 2" in site.run("restore").stdout


@slow
def test_old_copy_with_more_moves_does_not_replace_a_recreated_tenant(site):
    site.change()
    site.shards.move("acme", TARGET)
    uid = site.shards[TARGET].report("acme")["config"]["uid"]
    with rolled_back(site.shards[TARGET]):
        site.delete("acme")
        current = site.shards.new_tenant(SOURCE, "acme", uid=uid)
        current.put(balance="250")
    for shard in (SOURCE, TARGET):
        assert "compare their records" in site.shards.run_mover("acme", f"--keep={shard}", code=2).stderr
    assert "different tenants" in site.run("restore", code=None).stderr
    assert current.records() == {"balance": "250"}


@slow
def test_source_keeps_its_rows_until_the_new_shard_has_a_recovery_point(site):
    flags = ["acme", f"--to={TARGET}", "--linger=0s", "--freeze=30s", f"--repository={site.repository}"]
    site.repository.mkdir()
    assert "has no backup" in site.shards.run_mover(*flags, code=3).stderr
    site.change()
    roll_back = save(site.shards[TARGET])
    with site.shards.mover(*flags) as process:
        assert any("waiting for" in line for line in process.stderr)
        roll_back()
        wait_for("a new copy", lambda: site.shards[TARGET].report("acme"))
    assert site.shards[SOURCE].moves()
    with site.agent() as status:
        wait_for("the report to the operator", lambda: status()["backedUpMoves"] == {"acme": [TARGET]})
    with site.shards.mover(*flags) as process:
        assert process.wait(TIMEOUT) == 0
    assert not site.shards[SOURCE].moves()
    assert site.exported("acme") == site.states[0][1]["acme"]


@slow
def test_list_shows_both_histories(site):
    with rolled_back(site.shards[0]):
        site.shards.new_tenant(0, "newer")
        site.run("run", "--once", "--writer=original")
    site.delete("acme")
    site.run("run", "--once", "--writer=copy")
    cluster, tenants = listing(site)
    assert [name for name, tenant in tenants.items() if tenant["deleted"]] == ["acme"]
    assert [(history["shard"], history["writer"]) for history in cluster["histories"]] == [(0, "original"), (0, "copy")]
    assert site.exported("newer", choices("--writer", site.run("list").stdout)[0]) == []


class LossyMove:
    """Numbers the states of the tenant. Each step writes a record and deletes another, unless the tenant is frozen or has left."""

    def __init__(self, site, rng):
        self.site, self.shards, self.rng = site, site.shards, rng
        self.states, self.backed_up = [], 0

    def write(self):
        acme, number = self.site.acme, len(self.states)
        acme.put(**{"last": str(number), f"only-{number}": "x", f"since-{number}": "x"})
        acme.call("DELETE", f"keys/only-{number - 1}")
        self.states.append(stored(acme))

    def move(self, side, saved_at, lost_at):
        """Returns the oldest state that may be served afterwards, or None if the tenant may be lost."""
        self.write()
        self.site.back_up()
        newest, mover = {}, None
        with contextlib.ExitStack() as stack:
            for moment in MOMENTS[: MOMENTS.index(lost_at) + 1]:
                if moment == "stage":
                    mover = stack.enter_context(stopped_after(moment, self.shards, "acme", to=TARGET))
                elif moment == "finish":
                    mover.finish()
                elif mover:
                    mover.run_until(moment)
                newest[moment] = len(self.states) - 1
                if moment == saved_at:
                    roll_back = save(self.shards[side])
                if moment not in ("freeze", "seal", "leave"):
                    self.write()
                if self.rng.random() < (0.5 if moment == lost_at else 0.1):
                    self.site.back_up(has_all_tenants=moment != "leave")
                    self.backed_up = len(self.states) - 1
            roll_back()
            if mover and self.rng.random() < 0.7:
                mover.finish(code=None)
        if side == SOURCE:
            return len(self.states) - 1 if "commit" in newest else newest[saved_at]
        if lost_at == "finish" and MOMENTS.index(saved_at) < MOMENTS.index("seal"):
            return None
        return max(newest.get("commit", len(self.states) - 1), newest[saved_at])

    def end(self):
        """Follows the mover's advice."""
        done = self.shards.run_mover("acme", f"--to={TARGET}", "--linger=0s", "--freeze=30s", code=None)
        if done.returncode and "no shard has the tenant" not in done.stderr:
            assert "--keep" in done.stderr, done.stderr
            self.shards.run_mover("acme", f"--keep={TARGET}")
        assert self.shards[SOURCE].report("acme") is None
        assert self.shards[TARGET].moves() == []

    def run(self, side, saved_at, lost_at):
        site, oldest = self.site, self.move(side, saved_at, lost_at)
        if self.rng.random() < 0.3:
            site.back_up(has_all_tenants=None)
        self.end()
        if oldest is None:
            site.acme = self.shards.new_tenant(self.rng.choice([SOURCE, TARGET]), "acme")
        else:
            assert stored(site.acme) in self.states[oldest:]
            self.backed_up = max(self.backed_up, self.states.index(stored(site.acme)))
        site.back_up()
        site.acme.put(discarded="by the restore")
        expected = self.states[self.backed_up]
        done = site.run("restore", "--tenant=acme", code=None)
        if done.returncode:
            assert (done.returncode, "discarded" in site.acme.records()) == (3, True), done.stderr
            right = [flag for flag in set(choices("--time", done.stderr)) if site.exported("acme", flag) == expected]
            assert right, done.stderr
            site.run("restore", "--tenant=acme", right[0])
        assert stored(site.acme) == expected
        return "refused with the right choice" if done.returncode else "restored"


@slow
def test_either_shard_loses_entries_at_any_step(tmp_path):
    # Any 16 consecutive seeds have each step on both sides.
    cases = list(itertools.product([SOURCE, TARGET], MOMENTS))

    def run(seed):
        rng, (side, lost_at) = random.Random(seed), cases[seed % len(cases)]
        saved_at = rng.choice(MOMENTS[: MOMENTS.index(lost_at) + 1])
        try:
            with Shards(tmp_path / str(seed)) as shards:
                return LossyMove(Site(shards), rng).run(side, saved_at, lost_at)
        except Exception as failure:
            raise AssertionError(f"seed {seed}: shard {side} returned from {lost_at} to {saved_at}: {failure}") from failure

    with ThreadPoolExecutor(6) as pool:
        runs = [pool.submit(run, seed) for seed in seeds(16)]
    print(*filter(None, (one.exception() for one in runs)), sep="\n")
    print(collections.Counter(one.result() for one in runs))
