//! The data that a cluster retains without a Tenant, from the KvCluster's status.

use k8s_openapi::jiff::Timestamp;
use kvfleet_crds::{KvClusterStatus, cluster::RetainedTenant};
use serde::Serialize;

#[derive(Clone, Debug, Default, Serialize)]
pub struct RetainedSummary {
    /// Largest first.
    pub tenants: Vec<RetainedData>,
    /// The number of smaller tenants that status omits.
    pub unlisted: usize,
}

#[derive(Clone, Debug, Serialize)]
pub struct RetainedData {
    /// The name in URLs.
    pub name: String,
    /// `<namespace>/<name>` of the last Tenant.
    pub owner: String,
    pub shard: u32,
    pub bytes: u64,
    pub since: Timestamp,
    pub id: String,
}

impl RetainedSummary {
    pub fn of(status: &KvClusterStatus) -> Self {
        let describe = |entry: &RetainedTenant| RetainedData {
            name: entry.name.clone(),
            owner: entry.owner.clone(),
            shard: entry.shard,
            bytes: entry.storage.bytes().unwrap_or(0),
            since: entry.since.0,
            id: entry.id.clone(),
        };
        let totals = status.shards.iter().filter_map(|shard| shard.retained.as_ref());
        let count: usize = totals.map(|total| total.tenants as usize).sum();
        RetainedSummary {
            tenants: status.retained_tenants.iter().map(describe).collect(),
            unlisted: count.saturating_sub(status.retained_tenants.len()),
        }
    }
}
