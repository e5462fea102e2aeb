"""`kvbackup move` keeps every byte and every acknowledged write, whenever it is killed, cancelled or blocked."""

import contextlib
import itertools
import json
import os
import random
import shutil
import signal

import httpx
import pytest
from harness.ports import free_ports
from harness.programs import TIMEOUT, repeatedly, wait_for
from harness.shards import Shard, checked
from moves.stepping import STEPS, stopped_after, stored
from moves.volumes import rolled_back


def load(tenant, records):
    body = "".join(json.dumps(record) + "\n" for record in records)
    checked(tenant.call("POST", "import", content=body, headers={"Content-Type": "application/x-ndjson"}))


def fill(tenant, count=20, size=10):
    load(tenant, ({"key": f"k/{n}", "value": f"{n:x<{size}}"} for n in range(count)))
    return stored(tenant)


def moves_of(shards, tenant):
    return [move for shard in shards.shards for move in shard.moves() if move["tenant"] == tenant.name]


def assert_settled(shards, tenant, number, expected):
    """Checks that only one shard has anything of the tenant, and that it accepts writes."""
    assert [shard.number for shard in shards.shards if shard.report(tenant.name)] == [number]
    assert moves_of(shards, tenant) == []
    assert stored(tenant.through(shards[number])) == expected
    tenant.through(shards[number]).put(settled="yes")


def restart(shard, flags=(), wipe=False):
    (member,) = shard.members
    member.kill(signal.SIGTERM)
    if wipe:
        shutil.rmtree(shard.directory / member.name)
    shard.flags = flags
    shard.resume(member)


def test_every_byte_arrives_across_pages_and_loads(shards, tenant):
    rng = random.Random(1)
    fill(tenant, 3_000, 700)
    tenant.put(**{f"binary-{size}": rng.randbytes(size) for size in (0, 380 << 10, 390 << 10, (1 << 20) - 1, 1 << 20)})
    odd = {"key": '{"end":\u2028é', "value": "a\nb", "meta": {"by": "x"}, "ttl_seconds": 7_200}
    load(tenant, [odd, {"key": "list", "kind": "list", "value": ["element"] * 5_000}, {"key": "counter", "kind": "counter", "value": -7}])
    tenant.call("DELETE", "keys/gone?timestamp=2025-01-31T12:00:06Z")
    expected = stored(tenant)
    log = shards.move(tenant.name, 1).stderr
    assert [word[5:] for word in log.split() if word.startswith("step=")] == [*STEPS, "finish"]
    assert tenant.call("PUT", "keys/gone?timestamp=2025-01-31T12:00:05Z", content="late").status_code == 409
    assert "step=" not in shards.move(tenant.name, 1).stderr
    assert_settled(shards, tenant, 1, expected)


@pytest.mark.slow
def test_largest_redis_values_arrive(shards):
    tenant = shards.new_tenant(maxValueSize=8 << 20)
    value = random.Random(1).randbytes(8 << 20)
    tenant.client().set("string", value)
    tenant.client().hset("hash", "field", value[: 3 << 20])
    shards.move(tenant.name, 1)
    assert (tenant.client().get("string"), tenant.client().hget("hash", "field")) == (value, value[: 3 << 20])


@pytest.mark.slow
def test_changes_of_more_than_one_increment_arrive(shards, tenant):
    fill(tenant, 2_000)
    with stopped_after("copy", shards, tenant.name) as mover:
        tenant.put(**{f"large-{n}": f"{n:x<{1 << 20}}" for n in range(18)})
        checked(tenant.call("DELETE", "keys?prefix=k/1"))
        tenant.put(**{"k/10": "created again", "k/2": "replaced"})
        expected = stored(tenant)
        mover.finish()
    assert_settled(shards, tenant, 1, expected)


def test_expiry_and_range_deletes_cause_no_mismatch(shards, tenant):
    expected = fill(tenant)
    load(tenant, ({"key": f"deleted/{n}", "value": ""} for n in range(10_000)))
    with stopped_after("stage", shards, tenant.name) as mover:
        # Records keep expiring, and keep entering the minute that fingerprints omit.
        load(tenant, ({"key": f"ttl/{ms}", "value": "", "ttl": f"{ms}ms"} for ms in [*range(1_000, 3_000), *range(60_000, 62_000)]))
        checked(tenant.call("DELETE", "keys?prefix=deleted/"))
        mover.finish()
    checked(tenant.call("DELETE", "keys?prefix=ttl/"))
    assert_settled(shards, tenant, 1, expected)


@pytest.mark.parametrize("movers", [1, 2])
def test_acknowledged_writes_survive(shards, tenant, movers):
    numbers, acknowledged = itertools.count(), {}

    def write():
        record = {f"k{next(numbers)}": "v"}
        tenant.put(**record)
        acknowledged.update(record)

    with repeatedly(write), repeatedly(write), repeatedly(write):
        for to in (1, 2, 1, 0):
            wait_for("more writes", lambda count=len(acknowledged): len(acknowledged) > count + 3)  # noqa: B008
            with contextlib.ExitStack() as stack:
                flags = (tenant.name, f"--to={to}", "--linger=0s", "--freeze=30s")
                for process in [stack.enter_context(shards.mover(*flags)) for _ in range(movers)]:
                    log = process.communicate(timeout=4 * TIMEOUT)[1]
                    assert process.returncode == 0, log
            assert shards.shard_of(tenant.name) == to
    assert tenant.records() == acknowledged


@pytest.mark.parametrize("step", STEPS[1:])
@pytest.mark.parametrize("first_mover", ["killed", "delayed"])
def test_second_mover_takes_over_after_any_step(shards, tenant, step, first_mover):
    expected = fill(tenant)
    with stopped_after(step, shards, tenant.name) as first:
        if first_mover == "killed":
            first.process.kill()
        log = shards.move(tenant.name, 1).stderr
        first.finish(code=0 if first_mover == "delayed" else -signal.SIGKILL)
    assert ("step=stage" in log) == (step not in ("leave", "commit"))
    assert_settled(shards, tenant, 1, expected)


def test_sigterm_leaves_the_tenant_served(shards, tenant):
    with stopped_after("freeze", shards, tenant.name) as mover:
        mover.process.terminate()
        mover.finish(code=None)
    assert shards.shard_of(tenant.name) == 1 or not shards[0].report(tenant.name)["departure"]["freeze"]


@pytest.mark.parametrize("step", ["freeze", "seal"])
def test_writes_after_an_ended_freeze_arrive(shards, tenant, step):
    with stopped_after(step, shards, tenant.name) as mover:
        checked(shards[0].step(mover.id, tenant.name, "thaw"))
        expected = fill(tenant)
        mover.finish()
    assert_settled(shards, tenant, 1, expected)


@pytest.mark.parametrize("step", ["stage", "seal", "leave"])
def test_lost_stage_is_copied_again(shards, tenant, step):
    expected = fill(tenant)
    with stopped_after(step, shards, tenant.name) as mover:
        checked(shards[1].step(mover.id, tenant.name, "drop"))
        mover.finish()
    assert_settled(shards, tenant, 1, expected)


@pytest.mark.parametrize(("step", "by"), [("stage", "command"), ("seal", "command"), ("stage", "operator"), ("freeze", "operator")])
def test_cancelled_move_leaves_nothing(shards, tenant, step, by):
    expected = fill(tenant)
    with stopped_after(step, shards, tenant.name) as mover:
        if by == "command":
            assert "Cancelled" in shards.run_mover(tenant.name, "--cancel").stdout
        else:
            checked(shards[0].step(mover.id, tenant.name, "cancel"))
            assert "cancelled" in mover.finish(code=1)
    assert_settled(shards, tenant, 0, expected)


def test_tenant_that_has_left_cannot_be_cancelled_but_moves_back(shards, tenant):
    expected = fill(tenant)
    with stopped_after("stage", shards, tenant.name) as mover:
        assert "moving to shard 1" in shards.run_mover(tenant.name, "--to=2", code=1).stderr
        mover.run_until("leave")
    assert "already left" in shards.run_mover(tenant.name, "--cancel", code=2).stderr
    shards.move(tenant.name, 0)
    assert_settled(shards, tenant, 0, expected)


def test_target_that_loses_its_commit_gets_a_new_copy(new_shards):
    shards = new_shards()
    tenant = shards.new_tenant()
    expected = fill(tenant)
    with stopped_after("commit", shards, tenant.name) as mover:
        restart(shards[1], wipe=True)
        mover.finish()
    assert_settled(shards, tenant, 1, expected)


def test_only_copy_is_kept_whatever_the_source_has_lost(new_shards):
    shards = new_shards()
    for name in ("freeze-lost", "move-lost"):
        shards.new_tenant(name=name)
    with stopped_after("stage", shards, "freeze-lost") as first, rolled_back(shards[0]):
        first.run_until("leave")
        shards.new_tenant(name="all-lost")
        with stopped_after("leave", shards, "move-lost"), stopped_after("leave", shards, "all-lost"):
            stages = shards[1].moves()
    for name in ("freeze-lost", "move-lost", "all-lost"):
        for flags in (["--to=1", "--linger=0s"], ["--cancel"]):
            assert "SourceLost" in shards.run_mover(name, *flags, code=1).stderr
    assert shards[1].moves() == stages
    for name, kept in [("freeze-lost", 1), ("move-lost", 0), ("all-lost", 1)]:
        shards.run_mover(name, f"--keep={kept}")
        assert [shard.number for shard in shards.shards if shard.report(name)] == [kept]
    assert shards[0].moves() == shards[1].moves() == []


@pytest.mark.parametrize(("step", "flag"), [("commit", "--to=1"), ("commit", "--cancel"), ("stage", "--to=1"), ("seal", "--keep=0")])
def test_move_of_a_deleted_tenant_can_be_ended(shards, tenant, step, flag):
    with stopped_after(step, shards, tenant.name) as mover:
        checked(shards[0].step(mover.id, tenant.name, "thaw"))
    shard = shards[shards.shard_of(tenant.name)]
    uid = shard.report(tenant.name)["config"]["uid"]
    assert shard.call("DELETE", f"tenants/{tenant.name}", params={"mode": "delete", "uid": uid}).is_success
    assert "no longer exists" in shards.run_mover(tenant.name, flag).stdout
    assert moves_of(shards, tenant) == []
    assert tenant.call("GET", "keys/a").status_code == 401


def test_keep_deletes_no_copy_that_may_be_current(shards, tenant):
    expected = fill(tenant)
    with stopped_after("seal", shards, tenant.name) as mover:
        for step, refused in [("leave", [1, 2]), ("commit", [0, 2])]:
            for shard in refused:
                assert "does not serve" in shards.run_mover(tenant.name, f"--keep={shard}", code=2).stderr
            mover.run_until(step)
        mover.finish()
    shards.new_tenant(2, tenant.name)
    assert "not an earlier copy" in shards.run_mover(tenant.name, "--keep=2", code=2).stderr
    assert "not an earlier copy" in shards.run_mover(tenant.name, "--keep=1", code=2).stderr
    assert stored(tenant) == expected


def test_outdated_rows_are_not_copied_to_a_shard_with_a_new_log(new_shards):
    shards = new_shards(count=3)
    tenant = shards.new_tenant()
    with stopped_after("commit", shards, tenant.name, to=2), rolled_back(shards[0]):
        shards.move(tenant.name, 1)
    restart(shards[2], wipe=True)
    assert "shard 1 has a later copy" in shards.run_mover(tenant.name, "--to=1", "--linger=0s", code=1).stderr
    assert shards[2].report(tenant.name) is None
    shards.run_mover(tenant.name, "--keep=1")
    assert_settled(shards, tenant, 1, [])


@pytest.mark.slow
def test_large_copy_outlasts_the_members_that_serve_it(new_shards):
    shards = new_shards(size=3)
    tenant = shards.new_tenant()
    expected = fill(tenant, 24, 500 << 10)
    victims = [shards[0].followers()[0], shards[1].leader()]
    with shards.mover(tenant.name, "--to=1", "--linger=0s", "--freeze=30s") as process:
        wait_for("the first load", lambda: process.poll() is not None or any(move["keys"] for move in shards[1].moves()))
        for member in victims:
            member.kill()
        log = process.communicate(timeout=4 * TIMEOUT)[1]
        assert process.returncode == 0, log
    assert_settled(shards, tenant, 1, expected)


def test_copy_that_differs_is_dropped(shards, tenant):
    tenant.put(stray="x")
    (line,) = stored(tenant)
    tenant.call("DELETE", "keys/stray")
    with stopped_after("stage", shards, tenant.name) as mover:
        path = f"transfers/load?storageId={moves_of(shards, tenant)[1]['storageId']}&round=1"
        for query, status in [("", 400), ("&tenant=another", 409), (f"&tenant={tenant.name}", 200)]:
            assert shards[1].call("POST", path + query, content=line).status_code == status
        assert "CopyMismatch" in mover.finish(code=1)
    assert [move["arrival"] for move in moves_of(shards, tenant)] == [None]
    shards.move(tenant.name, 1)
    assert_settled(shards, tenant, 1, [])


def test_lost_history_blocks_one_attempt(new_shards):
    shards = new_shards(flags=["--history-bytes=0"])
    tenant = shards.new_tenant()
    with stopped_after("seal", shards, tenant.name) as mover:
        checked(shards[0].step(mover.id, tenant.name, "thaw"))
        expected = fill(tenant)
        restart(shards[0], shards.flags)
        assert "HistoryLost" in mover.finish(code=1)
    shards.move(tenant.name, 1)
    assert_settled(shards, tenant, 1, expected)


def test_freezes_that_time_out_block_the_move(shards, tenant):
    log = shards.run_mover(tenant.name, "--to=1", "--freeze=1ms", "--linger=0s", code=1).stderr
    assert "WritesTooFast" in log
    assert log.count("step=freeze") == 10
    expected = fill(tenant)
    shards.move(tenant.name, 1)
    assert_settled(shards, tenant, 1, expected)


@pytest.mark.parametrize(("source", "target"), [(0, 1), (1, 0)])
def test_clock_difference_blocks_the_move(new_shards, shifted, source, target):
    shards, variables = new_shards(count=1), shifted(600)
    shards.shards.append(ahead := Shard(shards, 1))
    variables["LD_PRELOAD"] += f" {shards.resolver}"
    ahead.members[0].start(ahead.command(ahead.members[0]), env=os.environ | variables)
    ahead.wait_until_serving()
    tenant = shards.new_tenant(source)
    assert "ClockSkew" in shards.run_mover(tenant.name, f"--to={target}", "--linger=0s", code=1).stderr
    assert shards.shard_of(tenant.name) == source


def test_pending_moves_are_retried_and_do_not_block_each_other(new_shards):
    shards, address = new_shards(count=4), f"127.0.0.1:{free_ports(1)[0]}"
    restart(shards[1], ["--disk-reserve=1000Ti"])
    shards[3].members[0].kill()
    tenants = {to: shards.new_tenant() for to in (1, 3, 2)}
    expected = {to: fill(tenant, to) for to, tenant in tenants.items()}
    for to, tenant in tenants.items():
        checked(shards[0].step(f"to-{to}", tenant.name, {"begin": {"to": to}}))
    checked(shards[2].step("cancelled", "other", {"stage": {"from": 0, "bytes": 0}}))

    def wait_until_blocked(reasons):
        def blocked():
            return {move["id"]: move["reason"] for move in shards.http.get(f"http://{address}/status").json()["blocked"]}

        wait_for(f"the status {reasons}", lambda: blocked() == reasons, retry_on=httpx.TransportError)

    def assert_arrives(to):
        wait_for("the commit", lambda: shards[to].report(tenants[to].name))
        assert stored(tenants[to].through(shards[to])) == expected[to]

    with shards.mover("--pending", "--freeze=30s", f"--status-address={address}", stderr=None) as process:
        wait_until_blocked({"to-1": "InsufficientSpace", "to-3": "ClusterUnavailable"})
        assert_arrives(2)
        wait_for("the drop of the abandoned stage", lambda: not shards[2].moves())
        for to in (1, 3):
            restart(shards[to])
            assert_arrives(to)
        wait_until_blocked({})
        process.terminate()
        assert process.wait(TIMEOUT) == 0
    assert [bool(move["departure"]["left"]) for move in shards[0].moves()] == [True] * 3


@pytest.mark.parametrize(
    ("arguments", "code", "text"),
    [
        ("absent --to=1", 3, "no shard has the tenant"),
        ("absent --to=9", 2, "--to"),
        ("absent", 2, "--to"),
        ("--to=1", 2, "TENANT"),
        ("absent --pending", 2, "--pending"),
        ("absent --to=1 --cancel", 2, "--cancel"),
        ("absent --to=1 --freeze=61s", 2, "1ms to 1m"),
    ],
)
def test_bad_arguments_are_named(shards, arguments, code, text):
    assert text in shards.run_mover(*arguments.split(), code=code).stderr
