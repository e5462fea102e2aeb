//! Finds the data that members retain without a Tenant, and purges it when the KvCluster requests that.

pub mod metrics;
pub mod purge;

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use kvfleet_api::tenant::{TenantReport, TenantState, policy::Unit};
use kvfleet_crds::{
    KvCluster,
    cluster::{Naming, RetainedTenant},
};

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

/// Returns the namespaces that get no new tenant, because their retained data in status exceeds the storage ceiling.
pub fn full_namespaces(cluster: &KvCluster) -> BTreeSet<String> {
    let tenancy = &cluster.spec.tenancy;
    let ceiling = tenancy.ceilings.values().remove("quota.storage");
    let ceiling = ceiling.and_then(|text| Unit::Bytes.parse(&text).ok());
    let Some(ceiling) = ceiling.filter(|_| tenancy.naming() == Naming::Namespaced) else {
        return BTreeSet::new();
    };

    let mut totals = BTreeMap::<&str, u64>::new();
    for entry in cluster.status.iter().flat_map(|status| &status.retained_tenants) {
        let total = totals.entry(entry.owner.split('/').next().unwrap_or_default()).or_default();
        *total = total.saturating_add(entry.storage.bytes().unwrap_or(0));
    }
    totals.retain(|namespace, total| *total > ceiling && Some(*namespace) != cluster.metadata.namespace.as_deref());
    totals.into_keys().map(str::to_owned).collect()
}

/// Identifies one release of one tenant. An adoption or a release changes the revision, and a restore changes the tenant's id. The
/// KvCluster's uid keeps a request in a restored manifest from matching restored volumes.
fn data_id(cluster: &KvCluster, TenantCopy { shard, report }: TenantCopy<'_>) -> String {
    let identity = serde_json::json!([cluster.metadata.uid, shard, report.config.uid, report.id, report.revision]);
    hash::short(identity.to_string().as_bytes())
}
