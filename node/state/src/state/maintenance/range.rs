//! Prefix deletion. One entry hides all matching records, and later entries each remove a bounded number of them.
//!
//! Nothing here scans a range: after many deletions an LSM scan traverses all their tombstones to find the next row, which would stall
//! every member and all later writes. Instead the proposer selects the keys from a view that includes the range delete.

use std::sync::Arc;

use crate::{
    state::{
        batch::Batch,
        entries::{
            refusal::{ApplyError, Refusal},
            request_id::RequestId,
            response::Response,
        },
        operation::checks,
        rows::ranges::{self, RangeDelete, RangeProgress},
        tenants::TenantId,
    },
    storage::StoreError,
};

/// Hides all records whose key starts with `prefix`.
pub(crate) fn delete(
    batch: &mut Batch,
    now_ms: u64,
    tenant: TenantId,
    prefix: String,
    request: Option<Box<RequestId>>,
) -> Result<Response, ApplyError> {
    let target = Arc::clone(batch.tables.write_target(tenant)?);
    checks::writable(&target)?;
    let delete = |batch: &mut Batch| Ok(hide(batch, now_ms, tenant, prefix)?);
    match request {
        Some(request) => request.apply_once(batch, now_ms, &target, None, delete),
        None => delete(batch),
    }
}

fn hide(batch: &mut Batch, now_ms: u64, tenant: TenantId, prefix: String) -> Result<Response, Refusal> {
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
    let revision = range.revision;
    let deleted = 0;
    let more = true;
    batch.put_range(tenant, range);
    Ok(Response::RangeDeleted(RangeProgress { revision, deleted, more }))
}

/// Removes those of `keys` that are hidden; each consumes a revision. No other hidden record precedes `next`, or exists at all if it is
/// `None`: a range delete only hides older records, so none can have been added since the proposer's scan.
pub(crate) fn reap(
    batch: &mut Batch,
    tenant: TenantId,
    revision: u64,
    keys: Vec<String>,
    next: Option<String>,
) -> Result<Response, StoreError> {
    for key in keys {
        // Reading a hidden record removes it. A record that has been rewritten since is kept.
        batch.record(tenant, &key)?;
    }
    let Some(range) = batch.tables.ranges.get(tenant, revision).cloned() else {
        return Ok(Response::Swept { removed: 0, more: false });
    };
    let deleted = range.deleted;
    let more = next.is_some();
    match next {
        // A command based on an earlier scan may be applied later, so never move the cursor back.
        Some(next) if next <= range.next => {}
        Some(next) => batch.put_range(tenant, RangeDelete { next, ..range }),
        None => batch.remove_range(tenant, revision),
    }
    Ok(Response::RangeDeleted(RangeProgress { revision, deleted, more }))
}
