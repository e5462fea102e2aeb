//! Finds the Tenants for which a cluster stores no tenant.

use std::collections::HashSet;

use kvfleet_crds::{KvCluster, Tenant, conditions::Reason};

use super::{
    apply::route,
    names::{owner, tenant_name},
    observe::members::ShardMembers,
};
use crate::{
    error::Error,
    runtime::{context::Context, key::key},
};

/// Returns `<namespace>/<name>` of each Tenant whose tenant is missing or has another owner, sorted. Fails unless every shard responds.
pub async fn tenants_without_data(context: &Context, cluster: &KvCluster) -> Result<Vec<String>, Error> {
    if !context.caches.tenants_synced(&key(cluster).0) {
        return Err(Error::Pending("the Tenant cache has not synced yet".to_owned()));
    }
    let mut stored = HashSet::new();
    for shard in route::shards(cluster).filter(|shard| !route::is_stuck(cluster, *shard)) {
        let reports = ShardMembers::of(context, cluster, shard).await?.tenants().await?;
        stored.extend(reports.into_iter().map(|report| (report.name, report.config.owner)));
    }
    let keys = context.caches.tenant_keys(&key(cluster), None);
    let mut missing: Vec<_> = keys
        .iter()
        .filter_map(|key| context.caches.tenant(key))
        .filter(|tenant| !is_forbidden(tenant) && !stored.contains(&(tenant_name(tenant, cluster), owner(tenant))))
        .map(|tenant| owner(&tenant))
        .collect();
    missing.sort_unstable();
    Ok(missing)
}

fn is_forbidden(tenant: &Tenant) -> bool {
    let mut conditions = tenant.status.iter().flat_map(|status| &status.conditions);
    conditions.any(|condition| condition.reason == Reason::NAMESPACE_NOT_ALLOWED.as_str())
}
