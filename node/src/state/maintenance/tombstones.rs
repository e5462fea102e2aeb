//! Removes tombstones that are past their retention, exceed their tenant's limit or belong to a deleted tenant. The removals are invisible
//! to readers and consume no revision.
//!
//! As for a range delete, the proposer selects the keys, so nothing here scans a range.

use crate::{
    state::{batch::Batch, entries::response::Response, tenants::TenantId},
    storage::StoreError,
};

/// Removes the tombstones of `keys` that were created at or before `until_ms`. Afterwards the tenant has none older than `next_ms`.
pub(crate) fn reap(batch: &mut Batch, tenant: TenantId, keys: Vec<String>, until_ms: u64, next_ms: u64) -> Result<Response, StoreError> {
    let mut removed = 0;
    for key in keys {
        // Keep a tombstone that has been renewed since the proposer's scan.
        if let Some(tombstone) = batch.tombstone(tenant, &key)?.filter(|found| found.since_ms <= until_ms) {
            batch.remove_tombstone(tenant, &key, &tombstone);
            removed += 1;
        }
    }
    batch.advance_tombstones(tenant, next_ms);
    let more = batch.tables.tombstones_due(tenant);
    Ok(Response::Swept { removed, more })
}
