"""A backup restores every tenant to any time before, during and after its moves."""

import subprocess

import pytest
from harness.programs import TIMEOUT, built, wait_for
from moves.site import now
from moves.stepping import stopped_after, stored

DAY = 86_400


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
        site.back_up(has_all_tenants=False)
        assert "its writes after" in site.run("export", "--tenant=acme").stderr
        assert "is moving" in site.run("restore", code=1).stderr
        assert "since its move" in site.run("drill", "--max-age=none", code=3, **shifted(7_200)).stderr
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


def run_command(site, shard_count, *flags):
    """Returns the command of an agent that knows only the first shards."""
    members = [f"--member=127.0.0.1:{shard.member().admin}" for shard in site.shards.shards[:shard_count]]
    return [built("kvbackup"), "run", f"--repository={site.repository}", f"--certs={site.shards.certs / 'backup'}", *members, *flags]


@pytest.mark.parametrize("known_shards", [1, pytest.param(2, marks=pytest.mark.slow)])
def test_move_to_an_unknown_shard_counts_in_the_status_until_the_tenant_is_found(site, known_shards):
    site.shards.resize(3)
    command = run_command(site, known_shards, f"--shards={known_shards}")

    def assert_reported(status):
        wait_for("the problem", lambda: status()["problem"])
        report = status()
        assert (report["problem"]["tenant"], report["slowestTenant"], report["tenants"]) == ("other", "other", known_shards)
        assert report["lagMs"] >= 7_000 and "--member" in report["problem"]["message"]

    with site.agent(command) as status:
        wait_for("a point", lambda: status()["earliestPointMs"] and status()["tenantsWithoutPoint"] == 0)
        site.shards.move("other", 2)
        assert_reported(status)
    with site.agent(command) as status:
        assert_reported(status)
    done = subprocess.run([*command, "--once"], env={}, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    assert (done.returncode, "the tenant other has left its shard" in done.stderr) == (1, True), done.stderr
    site.change()
    site.assert_restorable(shard=1)


def test_omitted_shards_flag_means_the_recorded_number(site):
    site.change()
    with site.agent(run_command(site, 1)) as status:
        assert "shard 1" in wait_for("the problem", lambda: status()["problem"])["message"]
        assert status()["lagMs"] is None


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
        site.back_up(has_all_tenants=False)
        mover.finish()
    if is_copied:
        site.change()
    site.delete("acme")
    site.back_up()
    assert "1 of 1" in site.run("restore").stdout
    assert site.exported("acme") == site.states[-1][1]["acme"]
