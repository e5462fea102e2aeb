//! Removes rows that no reader can see: elements of deleted lists, expired idempotency records, old tombstones and rows of deleted tenants.
//! Each command resumes where the last one stopped. Headers are read once, one at a time, for their hash; large values are not read.

use crate::{
    state::{batch::Batch, entries::response::Response, maintenance::WorkLimit, rows::keys, tenants::TenantId},
    storage::{Keyspace, StoreError},
};

/// Removes elements of deleted lists, then expired idempotency records, then rows of deleted tenants, each oldest first. The removals are
/// invisible to readers and consume no revision.
pub(crate) fn reap(batch: &mut Batch, limit: WorkLimit) -> Result<Response, StoreError> {
    let elements = batch.reap_elements(limit.rows)?;
    let rows = limit.rows.saturating_sub(elements);
    let requests = batch.reap_requests(batch.tables.clock_ms, WorkLimit { rows, ..limit })?;
    let mut removed = elements + requests.rows;
    let mut bytes = requests.bytes;
    let mut tombstones = 0;
    // Each tenant counts as one row, so that the work is bounded even with many empty tenants.
    while removed + tombstones < limit.rows
        && bytes < limit.bytes
        && let Some((tenant, from)) = batch.tables.tenants.first_tombstone()
    {
        let remaining = WorkLimit {
            rows: limit.rows - removed,
            bytes: limit.bytes - bytes,
        };
        let (rows, read_bytes, next) = reap_tenant(batch, tenant, from, remaining)?;
        removed += rows;
        bytes += read_bytes;
        tombstones += 1;
        batch.set_tenant_tombstone(tenant, next);
    }
    Ok(Response::Swept {
        removed,
        more: batch.tables.reap_due(),
    })
}

/// Reaps as release 0.1.0 did: only records count against the limit, and a deleted tenant's cursor points exactly at its next record. The
/// cursor is part of the digest.
pub(crate) fn reap_legacy(batch: &mut Batch, limit: u32) -> Result<Response, StoreError> {
    let mut removed = 0;
    while let Some((tenant, from)) = batch.tables.tenants.first_tombstone() {
        let remaining = WorkLimit {
            rows: limit - removed,
            bytes: u64::MAX,
        };
        removed += batch.reap_records(tenant, from.clone(), remaining)?.rows;
        let next = batch.rows.range(Keyspace::Records, keys::records_of(tenant, from)).next();
        let next = next.transpose()?.map(|(key, _)| key.to_vec());
        let has_more = next.is_some();
        batch.set_tenant_tombstone(tenant, next);
        if has_more {
            break;
        }
    }
    Ok(Response::Swept {
        removed,
        more: batch.tables.reap_due(),
    })
}

/// Removes a tenant's records, then its idempotency records. Returns the rows removed, the bytes read and the cursor to resume from.
fn reap_tenant(batch: &mut Batch, tenant: TenantId, from: Vec<u8>, limit: WorkLimit) -> Result<(u32, u64, Option<Vec<u8>>), StoreError> {
    let request = keys::request_of_tombstone(&from).unwrap_or(0);
    let records = batch.reap_records(tenant, from, limit)?;
    if records.next.is_some() {
        return Ok((records.rows, records.bytes, records.next));
    }
    let remaining = WorkLimit {
        rows: limit.rows.saturating_sub(records.rows),
        bytes: limit.bytes.saturating_sub(records.bytes),
    };
    let requests = batch.reap_tenant_requests(tenant, request, remaining)?;
    let next = requests.next.map(|next| keys::tombstone_at_request(tenant, next));
    Ok((records.rows + requests.rows, records.bytes + requests.bytes, next))
}

/// Removes the tombstones of `keys` that were created at or before `until_ms`. Afterwards the tenant has none older than `next_ms`.
///
/// The proposer selects those that are past their retention, exceed their tenant's limit or belong to a deleted tenant, so this scans no
/// range. The removals consume no revision.
pub(crate) fn reap_tombstones(
    batch: &mut Batch,
    tenant: TenantId,
    keys: Vec<String>,
    until_ms: u64,
    next_ms: u64,
) -> Result<Response, StoreError> {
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
