"""The kvbackup of 0.4.0 does not know paged collections, and still copies and restores them."""

from pathlib import Path

from harness.programs import RELEASES, output
from harness.shards import Shards
from moves.paged import FLAGS, back_up_and_restore
from moves.site import Site


def test_pages_are_restored(tmp_path, monkeypatch):
    kvnode = Path(output("dev/before", RELEASES["0.4.0"], "debug", "kvbackup"))
    monkeypatch.setenv("KVBACKUP_BIN", str(kvnode.with_name("kvbackup")))
    with Shards(tmp_path, flags=FLAGS) as shards:
        assert "2 of 2" in back_up_and_restore(Site(shards))
