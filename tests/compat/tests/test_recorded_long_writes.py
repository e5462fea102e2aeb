"""This version ends the long writes that each release has left unfinished (tests/compat/make-long-writes)."""

import pytest
from compat import long_writes
from compat.recording import releases_since
from compat.sharded_cluster import ReplicatedCluster, contents, metric
from harness.programs import built, wait_for
from harness.shards import checked

# Earlier releases have no long writes.
pytestmark = pytest.mark.parametrize("release", releases_since("0.6.0"))


def assert_members_agree(shard):
    """One member has read the unfinished write from its rows, one from its log, and one from a peer."""

    def states():
        return {(metric(shard, member, "state_digest_index"), metric(shard, member, "state_digest")) for member in shard.members}

    wait_for("equal digests", lambda: len(states()) == 1)
    for member in shard.members:
        scrub = checked(shard.call("POST", "scrub", member=member))
        assert (scrub["clean"], scrub["correctedAtMs"]) == (True, 0)


def test_staged_write_vanishes_and_sealed_write_completes(unpack, tmp_path):
    recorded = unpack("long-writes")
    expires_at = recorded["expiresAt"]
    with ReplicatedCluster(built("kvnode"), tmp_path, recorded, long_writes.FLAGS) as cluster:
        for name, generation, shard in [("staged", 0, cluster[0]), ("sealed", 1, cluster[1])]:
            tenant = cluster.recorded_tenant(name).through(shard.leader())
            long_writes.assert_keys(tenant, generation, expires_at)
            assert shard.report(name)["usage"]["keys"] == len(long_writes.keys(generation, expires_at))

            # The journal must be free for the next long write.
            replies = long_writes.send_transaction(tenant, generation + 1, expires_at).read()
            assert isinstance(replies, list), replies
            long_writes.assert_keys(tenant, generation + 1, expires_at)

            neighbour = cluster.recorded_tenant(f"beside-{name}").through(shard)
            assert contents(neighbour) == recorded["contents"][neighbour.name]
            assert_members_agree(shard)
