"""A promotion waits, warns or fails unless the standby has what the primary had."""

import subprocess
import threading
import time
from types import SimpleNamespace

import pytest
from backups.site import REFUSED
from backups.standby.regions import delete_tenant, interrupt_a_round, put_tenant
from backups.standby.workload import Workload
from harness.programs import TIMEOUT, built, wait_for

pytestmark = pytest.mark.slow


def waiting(promotion):
    return promotion.wait_for("the reason for waiting", lambda status: status["waiting"])["waiting"]


def assert_waits(regions, promotion, *names):
    """Lets the promotion follow more recovery points of these tenants than a proof needs."""
    for _ in range(5):
        points = regions.back_up()
        promotion.reach({name: points[name] for name in names})
    assert waiting(promotion)
    assert promotion.logged("promoted") == []


def test_promote_follows_until_every_tenant_is_read_only(regions):
    regions.start(count=2).set_access("other", "ReadOnly")
    regions.following().terminate()
    # The stage of `other` is read-only, but its newest recovery point is not.
    regions.set_access("other", "ReadWrite")
    regions.set_access("acme", "ReadOnly")
    regions.back_up()
    promotion = regions.follower("Promote")
    assert_waits(regions, promotion, "acme", "other")
    assert all(word in waiting(promotion) for word in ("readOnly", "standby.md", "other"))
    assert {name: tenant["readOnly"] for name, tenant in promotion.status()["tenants"].items()} == {"acme": True, "other": False}
    regions.tenants["other"].put(last="write")
    regions.set_access("other", "ReadOnly")
    regions.agent()
    regions.assert_promoted(promotion)["other"].put(after="the promotion")
    for mode in ("follow", "promote", "force"):
        assert regions.follower(mode).finish()["restored"] == 2
    assert (regions.adopt("other").records()["after"], regions.stages()) == ("the promotion", {})


def test_old_point_is_not_current_and_is_promoted_only_by_force(regions, shifted):
    regions.start(["acme"]).set_access("acme", "ReadOnly")
    regions.following().terminate()
    promotion = regions.follower("promote", variables=shifted(125))
    assert_waits(regions, promotion, "acme")
    assert (promotion.status()["current"], "last 2 minutes" in waiting(promotion)) == (False, True)
    promotion.terminate()
    assert regions.follower("force", variables=shifted(125)).warned("stale", "acme")


def test_promote_waits_for_a_tenant_that_the_backup_does_not_name_yet(regions):
    regions.start(["acme"]).set_access("acme", "ReadOnly")
    regions.following().terminate()
    regions.add_tenant("late").put(key="value")
    regions.set_access("late", "ReadOnly")
    points = regions.back_up()
    (directory,) = regions.repository.glob("*/0/*/tenants/late.*")
    # The agent must have resumed, or it would copy the tenant again.
    regions.agent()
    wait_for("a point of the agent", lambda: regions.points()["late"] > points["late"])
    hidden = directory.rename(regions.directory / "late")
    promotion = regions.follower("promote")
    status = promotion.reach({"acme": points["acme"]})
    assert (status["listed"], status["current"]) == (False, False)
    # Allows for some rounds, in which nothing must happen.
    time.sleep(7)
    assert waiting(promotion) and promotion.logged("promoted") == []
    hidden.rename(directory)
    regions.assert_promoted(promotion)


def test_commit_waits_for_the_clock_of_the_standby_so_that_no_expired_lock_returns(regions, shifted, monkeypatch):
    with monkeypatch.context() as patch:
        for name, value in shifted(-30).items():
            patch.setenv(name, value)
        regions.standby = regions.new_cluster()
    client = regions.start().tenants["acme"].client()
    follower = regions.following()
    client.set("lock", "worker", ex=4)
    follower.catch_up(regions.back_up())
    follower.terminate()
    wait_for("the expiry", lambda: not client.exists("lock"))
    regions.back_up()
    promotion = regions.follower("force")
    promotion.wait_for("the clock as the reason", lambda status: "clock" in (status["waiting"] or ""))
    assert not regions.assert_promoted(promotion)["acme"].client().exists("lock")


def test_sigterm_finishes_the_round(regions):
    follower = regions.start().following()
    interrupt_a_round(regions, follower, follower.process.terminate)
    follower.finish(code=1)
    assert (regions.incomplete(), regions.stages()["acme"]["keys"]) == (set(), len(regions.tenants["acme"].records()))


@pytest.mark.parametrize("point", ["the same", "a later"])
def test_incomplete_stage_is_completed_from_the_repository(regions, point):
    follower = regions.start().following()
    interrupt_a_round(regions, follower, follower.kill)
    if point == "a later":
        regions.tenants["acme"].client().delete("0/0")
        regions.change()
    promotion = regions.follower("force")
    regions.assert_promoted(promotion)
    assert promotion.logged("loaded") == []


@pytest.mark.parametrize("transfer", ["standby", "another"])
def test_two_followers_never_go_backwards(regions, transfer):
    workload = Workload(regions.start(count=2).tenants["acme"], seed=0, elements=200)
    regions.back_up()
    agent, followers = regions.agent(), [regions.follower(), regions.follower("follow", f"--transfer={transfer}")]
    with workload.running(regions.primary):
        for paused, active in (followers, followers[::-1], followers):
            paused.reach({"acme": time.time() * 1000})
            with paused.paused():
                workload.wait_for_writes(5)
                points = [active.reach({"acme": time.time() * 1000})["tenants"]["acme"]["pointMs"]]
            # The followers may have loaded the tenant on different shards.
            points += [max(stage["seal"]["pointMs"] for stage in regions.all_stages() if stage["tenant"] == "acme") for _ in range(100)]
            assert points == sorted(points)
    agent.kill()
    followers[0].catch_up(regions.back_up())
    followers[0].terminate()
    # The second follower outlives the promotion, and must not change its tenants.
    promoted = regions.assert_promoted(regions.follower("force"))["acme"]
    records = promoted.records().keys()
    regions.change()
    followers[1].finish()
    assert (promoted.records().keys() - records, workload.lost_writes(promoted)) == (set(), [])


def load_a_second_stage(regions):
    regions.start(count=2).following().terminate()
    # A follower that knows only the first shard loads the tenant of the second again.
    first, points = regions.standby[0], regions.change()
    flags = [f"--member=127.0.0.1:{first.member().admin}", f"--certs={regions.standby.certs / 'transfer'}"]
    follower = regions.follower("follow", "--transfer=another", cluster=SimpleNamespace(shards=[first], backup_flags=lambda _: flags))
    follower.catch_up(points)
    follower.terminate()
    assert len(regions.all_stages()) == 3


def test_promotion_serves_the_newer_of_two_stages_and_drops_the_other(regions):
    load_a_second_stage(regions)
    regions.assert_promoted(regions.follower("force"))
    assert {regions.standby.shard_of(name) for name in regions.tenants} == {0}


def test_promotion_ends_only_when_the_unused_stage_is_dropped(regions):
    bucket, released = regions.use_bucket(), threading.Event()
    load_a_second_stage(regions)
    regions.callback(released.set)
    bucket.rule = lambda _: released.wait() and None
    promotion, shard = regions.follower("force"), regions.standby[1]
    promotion.wait_for("the stages", lambda status: len(status["tenants"]) == 2)
    # Allows for the first read of the other shard.
    time.sleep(1)
    shard.member().kill()
    released.set()
    promotion.problem("ClusterUnavailable")
    assert promotion.logged("promoted") == ["acme", "other"]
    time.sleep(2)
    shard.resume(*shard.members)
    regions.assert_promoted(promotion)


def test_stages_survive_a_restart_of_the_standby_and_a_new_transfer_id_until_an_abort(regions):
    follower = regions.start().following()
    storage_ids, shard = regions.storage_ids(), regions.standby[0]
    shard.member().kill()
    points = regions.change()
    follower.problem("ClusterUnavailable")
    shard.resume(*shard.members)
    follower.catch_up(points)
    follower.kill()
    regions.following("--transfer=second").terminate()
    assert regions.storage_ids() == storage_ids
    subprocess.run([built("kvbackup"), "abort", "second", *regions.standby.backup_flags()], env={}, timeout=TIMEOUT, check=True)
    assert regions.stages() == {}


def test_empty_tenant_of_the_standby_is_filled_and_one_with_records_is_kept(regions):
    regions.start(count=2).back_up()
    empty, used = (put_tenant(regions.standby[1], name) for name in ("acme", "other"))
    used.put(own="record")
    follower = regions.follower()
    assert follower.problem("TenantNotEmpty")["tenant"] == "other"
    follower.terminate()
    assert "other" not in follower.logged("loaded")
    failures = regions.follower("force").finish(code=REFUSED)["failures"]
    assert [(failure["tenant"], failure["reason"]) for failure in failures] == [("other", "TenantNotEmpty")]
    assert (empty.records(), used.records()) == ({"first": "acme"}, {"own": "record"})


def test_repeated_promotion_does_not_refill_a_tenant_that_was_moved_and_emptied(regions):
    regions.start(count=2).back_up()
    regions.assert_promoted(regions.follower("force"))["acme"].client().delete("first")
    regions.standby.move("acme", 1 - regions.standby.shard_of("acme"))
    (failure,) = regions.follower("force").finish(code=REFUSED)["failures"]
    assert (failure["tenant"], "promoted earlier" in failure["message"], regions.adopt("acme").records()) == ("acme", True, {})


def test_standby_follows_again_after_a_rehearsal(regions):
    regions.start().back_up()
    regions.follower("force", "--transfer=rehearsal").finish()
    for name in regions.tenants:
        delete_tenant(regions.standby, name)
    put_tenant(regions.standby[0], "other")
    regions.change()
    for _ in range(2):
        regions.assert_promoted(regions.follower("force"))


def test_force_promotes_the_available_shards_and_waits_for_the_others(regions):
    regions.start(count=2).following().terminate()
    regions.change()
    shard = regions.standby[1]
    shard.member().kill()
    promotion = regions.follower("force")
    promotion.problem("ClusterUnavailable")
    promotion.wait_for("the tenant of shard 0", lambda _: len(promotion.logged("promoted")) == 1)
    shard.resume(*shard.members)
    regions.assert_promoted(promotion)


def test_force_fails_if_there_is_nothing_to_promote(regions):
    promotion = regions.start().force_without_repository()
    assert promotion.process.wait(2 * TIMEOUT) in (1, REFUSED)
    assert "unmounted" in promotion.log.read_text()


def test_stages_of_another_primary_are_refused(regions):
    regions.start().following().terminate()
    stages, first = regions.stages(), regions.primary
    regions.primary = regions.new_cluster()
    regions.start().back_up()
    for mode in ("force", "follow"):
        assert first.cluster_id in regions.follower(mode).finish(code=2)["failures"][0]["message"]
    assert regions.stages() == stages


def test_invalid_flags_are_named(regions):
    regions.start().back_up()
    conflicts = ["--time=2026-01-01T00:00:00Z", "--tenant=acme", f"--overwrite={regions.standby.cluster_id}", "--dry-run"]
    flags = [*conflicts, "--verify-interval=0s", "--verify-interval=daily"]
    cases = [(regions.command("restore", "--standby=follow", flag), flag.partition("=")[0]) for flag in flags]
    cases += [
        (regions.command("restore", "--standby=yes"), "follow, promote, force"),
        (regions.command("restore", "--standby=follow")[:-1], "--cluster-id"),
        (regions.command("restore", "--standby=follow", f"--identity={regions.directory / 'absent'}"), "absent"),
        (regions.command("restore", "--standby=follow", cluster=regions.primary), "own id"),
        (regions.command("restore", "--verify-interval=1h"), "--standby"),
    ]
    for command, expected in cases:
        done = subprocess.run(command, env={}, capture_output=True, text=True, timeout=TIMEOUT, check=False)
        assert (done.returncode, expected in done.stderr) == (2, True), (command, done.stderr)
    assert (regions.stages(), regions.standby.shard_of("acme")) == ({}, None)
