"""The kvbackup of 0.4.0 does not know paged collections or notification settings, and still copies and restores the records."""

from pathlib import Path

from backups.standby.regions import Regions, different_keys, export
from harness.programs import RELEASES, output
from harness.shards import Shards
from moves.paged import ELEMENTS, FLAGS, back_up_and_restore
from moves.site import Site


def use_earlier_kvbackup(monkeypatch):
    kvnode = Path(output("dev/before", RELEASES["0.4.0"], "debug", "kvbackup"))
    monkeypatch.setenv("KVBACKUP_BIN", str(kvnode.with_name("kvbackup")))


def test_pages_are_restored(tmp_path, monkeypatch):
    use_earlier_kvbackup(monkeypatch)
    with Shards(tmp_path, flags=FLAGS) as shards:
        assert "2 of 2" in back_up_and_restore(Site(shards))


def test_backup_of_this_version_is_restored(tmp_path, monkeypatch):
    with Regions(tmp_path) as regions:
        # One tenant has these in its full copy, and the other in an increment.
        for tenant in regions.start().tenants.values():
            tenant.client().config_set("notify-keyspace-events", "Ex")
            tenant.client().rpush("jobs", *ELEMENTS)
            regions.change()
        use_earlier_kvbackup(monkeypatch)
        regions.run("restore")
        for name, tenant in regions.tenants.items():
            assert different_keys(export(tenant), export(regions.adopt(name))) == []
