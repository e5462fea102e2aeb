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
