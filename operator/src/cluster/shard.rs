//! Shard limits, and conversion between the cluster's status and that of a single shard.

use kvfleet_crds::{
    KvCluster, KvClusterStatus,
    cluster::{Formation, ShardStatus},
};

/// Upper bound on the number of shards, even if status or PVCs are edited.
pub const MAX_SHARDS: u32 = 16;
/// Upper bound on the number of pods in a shard, including during scaling.
pub const MAX_PODS: u32 = 7;

/// Returns the only shard of a narrowed status.
pub fn shard(status: &KvClusterStatus) -> Option<&ShardStatus> {
    status.shards.first()
}

/// Returns `spec.replicas`. The CRD schema rules out negative values.
pub fn replicas(cluster: &KvCluster) -> u32 {
    u32::try_from(cluster.spec.replicas).unwrap_or_default()
}

/// Returns the number of shards that keep their tenants. Only a decrease that this object has seen empties a shard: a KvCluster that is
/// recreated over retained volumes may omit `shards` by mistake.
pub fn kept_count(cluster: &KvCluster, status: &KvClusterStatus, running: u32) -> u32 {
    let desired = cluster.spec.shards.unsigned_abs();
    if status.most_shards >= Some(running) {
        desired
    } else {
        desired.max(running)
    }
}

/// Narrows the status to one shard, as if the cluster had no other.
pub fn narrow(mut status: KvClusterStatus, index: u32) -> KvClusterStatus {
    let image = status.shards.first().and_then(|first| first.image.clone());
    status.shards.retain(|shard| shard.index == index);
    if index > 0 && status.shards.is_empty() {
        // A new shard uses the cluster's running image, not the default of a newer operator.
        status.shards.push(ShardStatus {
            image,
            ..ShardStatus::new(index, Formation::Pending)
        });
    }
    if let Some(own) = status.shards.first_mut().filter(|own| index > 0 || !own.conditions.is_empty()) {
        status.conditions = std::mem::take(&mut own.conditions);
        status.tenants = own.tenants.take();
    }
    status
}

/// Merges a shard's narrowed status back into the status of the whole cluster.
pub fn widen(mut whole: KvClusterStatus, mut narrowed: KvClusterStatus) -> KvClusterStatus {
    let index = shard(&narrowed).map_or(0, |own| own.index);
    let mut shards = std::mem::take(&mut whole.shards);
    if let Some(mut own) = narrowed.shards.pop() {
        if let Some(position) = shards.iter().position(|shard| shard.index == index) {
            let before = shards.remove(position);
            own.conditions = before.conditions;
            own.tenants = before.tenants;
        }
        shards.push(own);
        shards.sort_by_key(|shard| shard.index);
    }
    match (index, shards.len()) {
        (0, ..=1) => KvClusterStatus { shards, ..narrowed },
        (0, _) => KvClusterStatus {
            shards,
            conditions: whole.conditions,
            tenants: whole.tenants,
            ..narrowed
        },
        _ => KvClusterStatus { shards, ..whole },
    }
}
