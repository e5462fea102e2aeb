"""kvbackup refuses a shard that serves below the floor, and works with the members of 0.7.0 once they have reached it."""

import pytest
from backups import test_stalled_restores as stalled
from backups.bucket import Bucket
from backups.standby.regions import Regions
from harness.programs import RELEASES, output
from harness.shards import Shards
from moves.paged import FLAGS

BELOW_THE_FLOOR = "--max-level=9"


@pytest.fixture(scope="module")
def kvnode():
    return [output("dev/before", RELEASES["0.7.0"], "debug")]


def test_restore_is_refused_and_uses_up_its_consent(kvnode, tmp_path, shifted):
    def with_a_low_shard(cluster, restore):
        cluster.shards.flags = (BELOW_THE_FLOOR,)
        cluster.shards.resize(3)
        expected = cluster.state()
        result = restore.run()
        assert result[0] == 3
        assert cluster.state() == expected
        assert "shard 2 is at feature level 9" in restore.report.read_text()
        cluster.shards.resize(2)
        return result

    with Shards(tmp_path, program=kvnode) as shards, Bucket() as bucket:
        stalled.test_failed_restore_replaces_no_later_write(stalled.Cluster(shards, bucket, shifted), "LevelTooLow", with_a_low_shard)


def test_standby_follows_once_its_level_has_risen(kvnode, tmp_path):
    with Regions(tmp_path) as regions:
        regions.standby = regions.enter_context(Shards(tmp_path / "standby", count=1, flags=[*FLAGS, BELOW_THE_FLOOR], program=kvnode))
        points = regions.start().back_up()
        follower = regions.follower()
        assert "complete the upgrade" in follower.problem("LevelTooLow")["message"]
        assert regions.stages() == {}

        shard = regions.standby[0]
        shard.member().kill()
        shard.flags = FLAGS
        shard.resume(*shard.members)
        follower.catch_up(points)
        regions.force_after(follower)
