//! Tells the controllers of Tenants, backups and restores that their cluster is below the lowest feature level that the operator manages.
//!
//! The KvCluster controller decides that, and records the level of each shard in status.

use kube::ResourceExt;
use kvfleet_api::admin::LEVEL_FLOOR;
use kvfleet_crds::KvCluster;

/// Whether status records a shard below [`LEVEL_FLOOR`]. A new shard has no level.
pub fn is_below(cluster: &KvCluster) -> bool {
    let shards = cluster.status.iter().flat_map(|status| &status.shards);
    shards.filter_map(|shard| shard.level).any(|level| level < LEVEL_FLOOR)
}

/// Returns the cause of a wait, for the status of an object that depends on a cluster below the floor.
pub fn obstacle(cluster: &KvCluster) -> Option<String> {
    let name = cluster.name_any();
    is_below(cluster)
        .then(|| format!("the KvCluster {name} is below feature level {LEVEL_FLOOR}, and its condition Degraded says how to upgrade it"))
}
