"""A restore that may return other records than the user means is refused with the choices, or warns."""

import re
import shutil
from datetime import datetime, timedelta

from backups.site import Site
from harness.programs import wait_for


def add_tenant(site, name):
    site.tenants.append({**site.tenants[0], "name": name})
    site.write_tenants()
    site.members[0].kill()
    site.resume(*site.members)


def test_copy_of_the_volumes_is_ambiguous_and_ends_no_tenant(site, shifted):
    volume = site.save_volume("copy")
    add_tenant(site, "late")
    site.put(key="original")
    site.back_up("--writer=original")
    with site.copy(volume) as copy:
        copy.put(**{f"k{number}": "copy" for number in range(5)})
        copy.back_up("--writer=rehearsal")
        site.run("prune", "--retention=1s", "--now", **shifted(3600))
        for command in (["restore"], ["restore", "--tenant=acme"], ["export", "--tenant=acme"]):
            assert re.search(r"--writer.*original \(.*rehearsal \(.*AmbiguousSource", site.refused(*command))
        assert site.exported("--writer=rehearsal") == copy.records()
    assert site.exported("--writer=original") == site.exported(KVBACKUP_PREFERRED_WRITER="original") == {"key": "original"}
    assert "it has original, rehearsal" in site.refused("restore", "--writer=typo")
    assert "(writer rehearsal)" in site.run("list").stdout
    assert not list(site.repository.glob("*/0/*-original/tenants/*/deleted_*"))
    assert "2 of 2" in site.run("restore", "--writer=original").stdout


def test_shard_that_the_chosen_writer_lacks_is_reported(site):
    site.back_up("--writer=partial")
    (timeline,) = site.repository.glob("*/0/*")
    shutil.copytree(timeline, timeline.parent.with_name("1") / timeline.name.replace("partial", "other"))
    assert re.search("shard 1 is left out.*writer other", site.warnings("restore", "--writer=partial"))


def test_marker_that_release_0_3_wrote_for_another_writer_heals(site):
    site.back_up("--writer=original")
    site.back_up("--writer=second")
    (tenant,), (second,) = site.repository.glob("*/0/*-original/tenants/*"), site.repository.glob("*/0/*-second")
    position = max(tenant.parent.with_name("changes").iterdir()).name.split("_")[1]
    (tenant / f"deleted_{position}_{second.name.partition('-')[0]}").touch()
    site.put(key="later")
    site.back_up("--writer=original")
    # Two writers of one cluster are not ambiguous.
    assert site.exported() == site.exported(KVBACKUP_PREFERRED_WRITER="recreated") == {"key": "later"}
    assert len(list(tenant.glob("full/*"))) == 1
    # A reader recognizes the marker even if no agent has revoked it.
    next(tenant.glob("exists_*")).unlink()
    assert site.exported() == {"key": "later"}


def test_copy_that_shares_the_writer_is_not_mixed_into_a_chain(site):
    site.back_up()
    with site.copy(site.save_volume("copy")) as copy, copy.background("run", "--interval=1s") as (_, status):
        wait_for("the agent", lambda: status().get("lagMs"))
        # This agent starts from the same repository, and its increments join it afterwards, as if both had run at once.
        site.repository = shutil.copytree(copy.repository, site.directory / "shared", ignore=shutil.ignore_patterns("*#*"))
        site.put(a="original", b="original", c="original")
        site.back_up()
        copy.put(a="copy")
        wait_for("the copy's point", lambda: copy.exported() == {"a": "copy"})
    shutil.copytree(copy.repository, site.repository, dirs_exist_ok=True)
    if len(list(site.repository.glob("*/0/*"))) == 1:
        assert "its own --writer" in site.refused("restore")
    else:
        assert "two histories" in site.refused("restore")


def test_cluster_that_was_created_again_names_the_lost_one(site, tmp_path):
    site.put(key="lost")
    site.back_up()
    point, implied = site.last_point(), {"KVBACKUP_IMPLIED_CLUSTER": "true"}
    with Site(tmp_path / "new", site.repository) as new:
        new.back_up()
        own = f"--cluster-id={new.cluster_id}"
        for message in (new.refused("restore", own, **implied), new.refused("restore", own, f"--time={point}"), new.refused("restore")):
            assert re.search(rf"{site.cluster_id} \(\S+ to {point}\)", message)
        assert new.exported(own) == {}
        new.run("restore", f"--cluster-id={site.cluster_id}")
        with new.background("run", "--interval=1s") as (_, status):
            assert wait_for("the clusters", lambda: status().get("earlierClusters"))[0]["clusterId"] == site.cluster_id
            wait_for("the new copy", lambda: '"lost"' in new.run("export", "--tenant=acme", own, code=None, **implied).stdout)


def test_restore_after_a_loss_needs_a_time(site):
    volume, again = site.save_volume("empty"), site.save_volume("again")
    site.put(a="1", b="2", c="3")
    site.back_up("--writer=former")
    site.back_up()
    before = site.last_point()
    with site.copy(volume) as emptied:
        emptied.put(new="4")
        emptied.back_up()
        for command in (["restore"], ["restore", "--tenant=acme"], ["export", "--tenant=acme"]):
            choices = re.findall(r"--time (\S+Z)", emptied.refused(*command))
            assert choices[0] == before
        assert emptied.exported("--time", choices[1]) == {"new": "4"}
        assert [period["beforeLoss"] for period in site.listing()["acme"]["points"]] == [False, True, False]
    with site.copy(again) as emptied:
        emptied.back_up()
        assert re.findall(r"--time (\S+Z)", emptied.refused("restore"))[:2] == choices[:2]
        emptied.run("restore", "--time", before)
        emptied.back_up()
        assert emptied.exported() == site.records()


def test_records_that_a_restore_discarded_do_not_return(site):
    site.back_up()
    empty = site.last_point()
    site.put(key="discarded")
    site.back_up()
    site.run("restore", "--time", empty)
    assert "was restored" in site.refused("restore", "--tenant=acme")
    site.back_up()
    max(site.repository.glob("**/manifest_*")).unlink()
    for command in ("restore", "export"):
        assert "was restored" in site.refused(command, "--tenant=acme")
    assert site.records() == {}


def test_time_that_differs_from_the_clock_is_reported(site, shifted):
    site.put(key="old")
    site.back_up(**shifted(60))
    noted = (datetime.fromisoformat(site.last_point()) + timedelta(seconds=60)).isoformat()
    assert re.search(r"[56]\d s behind the agent's clock", site.run("export", "--tenant=acme", "--time", noted, **shifted(60)).stderr)
    site.back_up()
    assert "clock" not in site.run("export", "--tenant=acme", "--time", site.last_point()).stderr


def test_drill_of_a_stopped_backup_fails_unless_its_age_is_accepted(site, shifted):
    site.put(key="value")
    site.back_up()
    site.run("drill", **shifted(50 * 60))
    assert "older than --max-age" in site.refused("drill", **shifted(70 * 60))
    site.run("drill", "--max-age=2h", **shifted(70 * 60))
    assert "two days old" in site.run("drill", "--max-age=none", **shifted(60 * 86_400)).stderr
    site.run("drill", KVBACKUP_MAX_AGE="none", **shifted(60 * 86_400))


def test_restore_above_the_quota_warns(tmp_path):
    tenants = [{"name": "acme"}, {"name": "small", "quota": {"storage": "2Ki", "keys": 1}}]
    with Site(tmp_path / "site", tmp_path / "repository", tenants) as site:
        site.put(a="x" * 2000, b="x" * 2000)
        site.back_up()
        warnings = site.warnings("restore", "--tenant=acme=small", "--tenant=acme")
        assert re.fullmatch('the tenant "small" has 4002 bytes.*quota.storage\n.* 2 records.*quota.keys', warnings)
        assert site.records("small") == site.records()
