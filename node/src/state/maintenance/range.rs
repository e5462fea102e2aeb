//! Deletes all records whose keys begin with a prefix: hides them all in one entry, and removes them in later ones, a bounded number each.
//!
//! No range is read here. Where many rows were deleted, an LSM tree walks all their tombstones to find the next row, and every member and
//! every write behind it would wait. The proposer of a removal has looked for the keys, in a view that has the range delete.

use crate::state::batch::Batch;
use crate::state::operation::checks;
use crate::state::ranges::{self, RangeDelete, RangeProgress};
use crate::state::refusal::Refusal;
use crate::state::response::Response;
use crate::state::tenants::TenantId;
use crate::storage::StoreError;

/// Hides what begins with `prefix`.
pub(crate) fn delete(batch: &mut Batch, now_ms: u64, tenant: TenantId, prefix: String) -> Result<Response, Refusal> {
    checks::writable(batch.tables.tenants.by_id(tenant).ok_or(Refusal::TenantUnknown)?)?;
    if batch.tables.ranges.of(tenant).len() >= ranges::MAX_PENDING {
        let limit = ranges::MAX_PENDING as u64;
        return Err(Refusal::TooManyRangeDeletes { limit });
    }
    let range = RangeDelete {
        revision: batch.next_revision(),
        at_ms: now_ms,
        next: prefix.clone(),
        prefix,
        deleted: 0,
    };
    let (revision, deleted, more) = (range.revision, 0, true);
    batch.put_range(tenant, range);
    Ok(Response::RangeDeleted(RangeProgress { revision, deleted, more }))
}

/// Removes those of these records that are hidden; each takes a revision. There are no others before `next`, or none at all: what a range
/// delete hides is older than it, so nothing has come to it since the proposer looked.
pub(crate) fn reap(
    batch: &mut Batch,
    tenant: TenantId,
    revision: u64,
    keys: Vec<String>,
    next: Option<String>,
) -> Result<Response, StoreError> {
    for key in keys {
        // Finding a hidden record removes it. One that was written since is found, and stays.
        batch.record(tenant, &key)?;
    }
    let Some(range) = batch.tables.ranges.get(tenant, revision).cloned() else {
        return Ok(Response::Swept { removed: 0, more: false });
    };
    let (deleted, more) = (range.deleted, next.is_some());
    match next {
        // Another one may have looked earlier, and come later.
        Some(next) if next <= range.next => {}
        Some(next) => batch.put_range(tenant, RangeDelete { next, ..range }),
        None => batch.remove_range(tenant, revision),
    }
    Ok(Response::RangeDeleted(RangeProgress { revision, deleted, more }))
}
