//! Removes tombstones that are old, or more than their tenant keeps, and those of deleted tenants. They take no revision: no reader sees them.
//!
//! No range is read here: the proposer has looked for the keys, as for a range delete.

use crate::state::batch::Batch;
use crate::state::response::Response;
use crate::state::tenants::TenantId;
use crate::storage::StoreError;

/// Removes those of these keys that are kept since `until_ms` or before. None of the tenant is older than `next_ms` then.
pub(crate) fn reap(batch: &mut Batch, tenant: TenantId, keys: Vec<String>, until_ms: u64, next_ms: u64) -> Result<Response, StoreError> {
    let mut removed = 0;
    for key in keys {
        // One that was renewed since the proposer looked is young again.
        if let Some(tombstone) = batch.tombstone(tenant, &key)?.filter(|found| found.since_ms <= until_ms) {
            batch.remove_tombstone(tenant, &key, &tombstone);
            removed += 1;
        }
    }
    batch.advance_tombstones(tenant, next_ms);
    let more = batch.tables.tombstones_due(tenant);
    Ok(Response::Swept { removed, more })
}
