//! Sweeps expired records. Each command resumes where the last one stopped, because an LSM scan would otherwise traverse the tombstones of
//! all rows deleted earlier. Headers are read once, one at a time, for their hash; large values are not read.

use crate::{
    state::{
        batch::Batch,
        entries::response::Response,
        maintenance::WorkLimit,
        rows::{keys, meta::decode_number},
        tenants::TenantId,
    },
    storage::{Keyspace, StoreError},
};

/// Deletes expired records, earliest first. Each consumes a revision, unless its tenant was deleted.
pub(crate) fn sweep(batch: &mut Batch, now_ms: u64, limit: WorkLimit) -> Result<Response, StoreError> {
    let range = keys::ttl_until(batch.tables.ttl_cursor.clone(), now_ms);
    let mut due = Vec::new();
    let mut more = false;
    for row in batch.rows.range(Keyspace::Ttl, range) {
        if due.len() >= limit.rows as usize {
            more = true;
            break;
        }
        let (row, value) = row?;
        let revision = decode_number(&value).map_err(|error| StoreError::damaged(Keyspace::Ttl, error))?;
        due.push((row.to_vec(), revision));
    }
    batch.touch(due.len(), 0);
    let mut removed = 0;
    let mut bytes = 0;
    let mut last = None;
    for (row, revision) in due {
        let (_, tenant, key) = keys::parse_ttl(&row)?;
        // A long write may still need the record. Meanwhile the leader sweeps the other tenants one by one.
        if bytes >= limit.bytes || batch.tables.locked_since(tenant).is_some() {
            more = true;
            break;
        }
        let Some(record) = batch.raw_record(tenant, key)?.filter(|record| record.revision == revision) else {
            // Every other code path removes the `ttl` row together with its record, so this is corruption on disk.
            let reason = "the row's revision does not match its record";
            return Err(StoreError::damaged(Keyspace::Ttl, reason));
        };
        bytes += record.bytes();
        batch.expire_record(tenant, key, &record);
        last = Some(row);
        removed += 1;
    }
    if !more {
        batch.mark_all_swept();
    } else if let Some(last) = last {
        batch.set_ttl_cursor(last);
    }
    Ok(Response::Swept { removed, more })
}

/// Deletes those of the given records that have expired. Each consumes a revision.
pub(crate) fn sweep_tenant(
    batch: &mut Batch,
    now_ms: u64,
    tenant: TenantId,
    keys: Vec<String>,
    max_bytes: u64,
) -> Result<Response, StoreError> {
    let mut removed = 0;
    let mut bytes = 0;
    // The rows of a deleted tenant are left to `Reap`.
    if batch.tables.tenants.by_id(tenant).is_none() || batch.tables.locked_since(tenant).is_some() {
        return Ok(Response::Swept { removed, more: false });
    }
    for key in keys {
        if bytes >= max_bytes {
            return Ok(Response::Swept { removed, more: true });
        }
        let Some(record) = batch.raw_record(tenant, &key)? else { continue };
        bytes += record.bytes();
        if record.is_expired(now_ms) {
            batch.expire_record(tenant, &key, &record);
            removed += 1;
        }
    }
    Ok(Response::Swept { removed, more: false })
}
