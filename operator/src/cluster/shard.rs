//! One shard of a cluster: its part of a status, and how large it can be.

use kvfleet_crds::{
    KvCluster, KvClusterStatus,
    cluster::{Formation, ShardStatus},
};

/// No cluster has more shards than this, whatever its status or its claims are edited to say.
pub const MAX_SHARDS: u32 = 16;
/// No shard has more pods than this, whatever it was scaled from.
pub const MAX_PODS: u32 = 7;

/// The shard's entry in the status that a look at one shard works with, which lists no other.
pub fn shard(status: &KvClusterStatus) -> Option<&ShardStatus> {
    status.shards.first()
}

/// How many members a stored KvCluster asks for. The API server lets no other numbers through.
pub fn replicas(cluster: &KvCluster) -> u32 {
    u32::try_from(cluster.spec.replicas).unwrap_or_default()
}

/// The status as a look at one shard sees it: that of a cluster which has no other.
pub fn narrow(mut status: KvClusterStatus, index: u32) -> KvClusterStatus {
    let image = status.shards.first().and_then(|first| first.image.clone());
    status.shards.retain(|shard| shard.index == index);
    if index > 0 && status.shards.is_empty() {
        // A new shard runs what the cluster runs, not what a newer operator comes with.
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

/// The status of the whole cluster with what a step has recorded in the narrowed status of its shard.
pub fn widen(mut whole: KvClusterStatus, mut narrowed: KvClusterStatus) -> KvClusterStatus {
    let index = shard(&narrowed).map_or(0, |own| own.index);
    let mut shards = std::mem::take(&mut whole.shards);
    if let Some(mut own) = narrowed.shards.pop() {
        if let Some(position) = shards.iter().position(|shard| shard.index == index) {
            let before = shards.remove(position);
            (own.conditions, own.tenants) = (before.conditions, before.tenants);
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
