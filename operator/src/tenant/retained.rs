//! Finds the data that members retain without a Tenant, and purges it when the KvCluster requests that.

pub mod metrics;
pub mod purge;

use std::cmp::Reverse;

use kvfleet_api::tenant::{TenantReport, TenantState};
use kvfleet_crds::{KvCluster, cluster::RetainedTenant};

use super::observe::copies::TenantCopy;
use crate::{
    hash,
    runtime::{
        context::{
            Context,
            retained::{RetainedData, RetainedListing},
        },
        key::{key, reference},
    },
};

/// Reports the released tenants among all those of a shard to the KvCluster controller.
pub fn record(context: &Context, cluster: &KvCluster, shard: u32, tenants: &[TenantReport]) {
    let copies = tenants.iter().map(|report| TenantCopy { shard, report });
    let mut released: Vec<_> = copies
        .filter(|copy| copy.report.state == TenantState::Released && copy.left_for().is_none())
        .collect();
    released.sort_by_key(|copy| Reverse(copy.report.usage.storage));

    let describe = |copy: &TenantCopy<'_>| RetainedData {
        name: copy.report.name.clone(),
        owner: copy.report.config.owner.clone(),
        id: data_id(cluster, *copy),
        bytes: copy.report.usage.storage,
    };
    let listing = RetainedListing {
        tenants: u32::try_from(released.len()).unwrap_or(u32::MAX),
        bytes: released.iter().map(|copy| copy.report.usage.storage).sum(),
        largest: released.iter().take(RetainedTenant::MAX_LISTED).map(describe).collect(),
    };
    if context.retained.record_listing(cluster, shard, &listing) {
        context.triggers.cluster(reference(&key(cluster)));
    }
}

/// Identifies one release of one tenant. An adoption or a release changes the revision, and a restore changes the tenant's id. The
/// KvCluster's uid keeps a request in a restored manifest from matching restored volumes.
fn data_id(cluster: &KvCluster, TenantCopy { shard, report }: TenantCopy<'_>) -> String {
    let identity = serde_json::json!([cluster.metadata.uid, shard, report.config.uid, report.id, report.revision]);
    hash::short(identity.to_string().as_bytes())
}
