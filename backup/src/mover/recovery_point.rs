//! Looks for a moved tenant's first recovery point. It reads only the names of objects, so it needs no key.

use kvfleet_api::backup::ShardListing;

use crate::{
    catalog::{self, Scope, TimelineIndex},
    error::Result,
    repository::{Repository, names::TenantKey},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Found {
    Point,
    NoPoint,
    NoTenant,
}

/// Looks for a recovery point of the copy that the shard of `listing` serves.
pub(super) async fn find(repository: &Repository, cluster: &str, listing: &ShardListing, name: &str) -> Result<Found> {
    let Some(tenant) = listing.tenants.iter().find(|tenant| tenant.name == name) else {
        return Ok(Found::NoTenant);
    };
    let key = TenantKey {
        name: name.to_owned(),
        id: tenant.id,
    };
    // A shard that has lost data uses its storage ids again.
    let arrived_ms = listing.moves.arrived_ms.get(name).copied();
    let has_copy = |index: &TimelineIndex| {
        index
            .tenants
            .get(&key)
            .is_some_and(|tenant| tenant.has_copy() && tenant.arrived_ms == arrived_ms)
    };
    for timeline in catalog::timelines(repository, cluster).await? {
        // The increments are far more objects, so they are listed only once the full copy is complete.
        if timeline.shard != listing.shard || !has_copy(&TimelineIndex::load_tenants(repository, &timeline).await?) {
            continue;
        }
        let mut index = Box::pin(TimelineIndex::load_for(repository, &timeline, &Scope::default())).await?;
        index.remove_damaged();
        if index.history(&key).is_some_and(|history| !history.periods().is_empty()) {
            return Ok(Found::Point);
        }
    }
    Ok(Found::NoPoint)
}
