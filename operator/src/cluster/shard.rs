//! One shard of a cluster: its part of a status, and how large it can be.

use kvfleet_crds::{KvCluster, KvClusterStatus, cluster::ShardStatus};

/// No shard has more pods than this, whatever it was scaled from.
pub const MOST_PODS: u32 = 7;

/// The shard's entry in the status that a look at one shard works with, which lists no other.
pub fn shard(status: &KvClusterStatus) -> Option<&ShardStatus> {
    status.shards.first()
}

/// How many members a stored KvCluster asks for. The API server lets no other numbers through.
pub fn replicas(cluster: &KvCluster) -> u32 {
    u32::try_from(cluster.spec.replicas).unwrap_or_default()
}
