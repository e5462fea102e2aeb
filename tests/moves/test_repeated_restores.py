"""A restore that is sent again replaces no records that its consent did not cover."""

import contextlib
import json
import time

import pytest
from moves.stepping import stored

REFUSED = 3


def backed_up(site):
    """Returns the arguments of a restore that discards a record of each tenant."""
    site.change()
    write(site, "discarded")
    return "restore", "--transfer=undo", f"--time={site.states[-1][0]}"


def state(site):
    return {tenant.name: stored(tenant) for tenant in (site.acme, site.other)}


def write(site, key):
    for tenant in (site.acme, site.other):
        tenant.put(**{key: "value"})
    return state(site)


def remove_shard(site):
    site.shards.move("acme", 0)
    site.shards.resize(1)


def without_notes(site):
    """Returns a flag that gives a restore other notes. Only its commits then show an earlier run, as after its notes were displaced."""
    return f"--cluster-id={site.shards.cluster_id}"


def job(consent, name, seconds=3_600, confirmed=False):
    """Returns the variable that the operator gives to a Job."""
    fields = {"id": consent, "job": name, "expiresMs": int(time.time() + seconds) * 1_000, "confirmed": confirmed}
    return {"KVBACKUP_CONSENT": json.dumps(fields)}


@contextlib.contextmanager
def damaged(site, shard, name):
    """Corrupts the tenant's full copy, so that a restore commits only the other tenant."""
    before = set(site.repository.rglob("*"))
    saved = {path: path.read_bytes() for path in site.files(shard, f"tenants/{name}.*/**/*")}
    for path in saved:
        path.write_bytes(b"garbage")
    yield
    for path, content in saved.items():
        path.write_bytes(content)
    # The restore has marked the damage.
    for path in set(site.repository.rglob("*")) - before:
        if path.is_file():
            path.unlink()


@pytest.mark.parametrize("evidence", ["notes", "audit_trail"])
def test_completed_restore_changes_nothing_after_its_shard_is_removed(site, evidence):
    restore = backed_up(site)
    site.run(*restore)
    assert state(site) == site.states[-1][1]
    remove_shard(site)
    expected = write(site, "order")
    done = site.run(*restore) if evidence == "notes" else site.run(*restore, without_notes(site))
    assert state(site) == expected
    assert "2 of 2" in done.stdout
    assert "this restore has already" in done.stderr


def test_completed_restore_outlives_its_tenant_and_a_restart(site):
    restore = (*backed_up(site), "--tenant=acme")
    site.run(*restore)
    site.delete("acme")
    site.shards.resize(1)
    shard = site.shards[0]
    shard.members[0].kill()
    shard.start(shard.members[0])
    shard.wait_until_serving()
    site.run(*restore)
    assert site.shards.shard_of("acme") is None
    # The same id with other arguments is another restore.
    site.run(*restore[:-1], "--tenant=other")
    assert stored(site.other) == site.states[-1][1]["other"]


def test_restore_without_notes_spares_a_later_tenant_after_its_shard_is_removed(site):
    site.delete("other")
    site.back_up()
    site.run("restore", "--transfer=undo")
    remove_shard(site)
    site.other = site.shards.new_tenant(0, "later")
    site.back_up()
    expected = write(site, "order")
    assert "a shard that was removed" in site.run("restore", "--transfer=undo", without_notes(site), code=REFUSED).stderr
    assert state(site) == expected


def test_partial_restore_resumes_by_hand_after_its_shard_is_removed(site):
    restore = backed_up(site)
    with damaged(site, 0, "other"):
        assert "1 of 2" in site.run(*restore, code=REFUSED).stdout
    remove_shard(site)
    expected = write(site, "order") | {"other": site.states[-1][1]["other"]}
    site.run(*restore)
    assert state(site) == expected


def test_partial_restore_does_not_replace_a_later_restore(site):
    restore = backed_up(site)
    with damaged(site, 0, "other"):
        site.run(*restore, code=REFUSED)
    site.run("restore", "--tenant=other")
    expected = write(site, "order")
    assert "a new --transfer" in site.run(*restore, code=REFUSED).stderr
    assert state(site) == expected


@pytest.mark.parametrize("renewal", [{"consent": "uid"}, {"consent": "other-1", "confirmed": True}], ids=["retry", "confirmation"])
def test_consent_of_a_job_covers_one_attempt(site, renewal):
    restore, first = backed_up(site), job("uid", "1")
    absent = site.repository.rename(site.repository.with_name("absent"))
    assert site.run(*restore, code=None, **first).returncode != 0
    absent.rename(site.repository)
    expected = write(site, "order")
    for variables, cause in [(first, "an earlier pod"), (job("other", "1"), "an earlier KvRestore"), (job("uid", "2", -1), "expired")]:
        assert cause in site.run(*restore, code=REFUSED, **variables).stderr
        assert state(site) == expected
    site.run(*restore, **job(name="3", **renewal))
    assert state(site) == site.states[-1][1]
    expected = write(site, "order")
    assert "already completed" in site.run(*restore, **job("third", "1")).stderr
    assert state(site) == expected


def test_note_is_bounded_and_never_changes(shards):
    def send(**fields):
        return shards[0].call("POST", "transfers/note", json={"id": "bounds", "name": "n", **fields})

    assert send(text="x" * 1_024).json()["pointer"] == "/text"
    assert send().json() is None
    assert [send(text=letter * 1_023).json() for letter in "xy"] == ["x" * 1_023] * 2
