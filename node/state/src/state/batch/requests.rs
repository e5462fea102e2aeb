//! Stores idempotency records. Each has one row with the payload (see `request_id`) and one index row ordered by expiry. Both count towards
//! the digest and the tenant's usage counters.

use bytes::Bytes;

use super::Batch;
use crate::{
    state::{codec::fields, maintenance::WorkLimit, rows::keys, tenants::TenantId},
    storage::{Keyspace, StoreError},
};

#[derive(Default)]
pub(crate) struct ReapedRequests {
    pub(crate) rows: u32,
    pub(crate) bytes: u64,
    /// The tenant's next request, or `None` if none remain.
    pub(crate) next: Option<u128>,
}

struct RequestRow {
    tenant: TenantId,
    id: u128,
    row: Bytes,
}

impl Batch {
    /// Returns the row of an idempotency record, whether expired or not.
    pub(crate) fn request(&mut self, tenant: TenantId, id: u128) -> Result<Option<Bytes>, StoreError> {
        let row = self.rows.get(Keyspace::Requests, &keys::request(tenant, id))?;
        let bytes = row.as_ref().map_or(0, |row| row.len() as u64);
        self.touch(1, bytes);
        self.entry_read_bytes += bytes;
        Ok(row)
    }

    /// Stores an idempotency record until `expires_ms`, replacing any with the same id.
    pub(crate) fn put_request(&mut self, tenant: TenantId, id: u128, expires_ms: u64, payload: Bytes) -> Result<(), StoreError> {
        let key = keys::request(tenant, id);
        let old = self.rows.get(Keyspace::Requests, &key)?;
        let old_expires_ms = old.as_ref().map(decode).transpose()?.map(|(expires_ms, _)| expires_ms);
        let row = fields::encode(&(expires_ms, payload));
        self.touch(2, row.len() as u64);
        let freed = old.as_ref().map_or(0, charge);
        self.change_usage(tenant, |usage| {
            usage.request_bytes = usage.request_bytes.saturating_sub(freed) + charge(&row)
        });
        self.replace_request_row(key, old.as_ref(), Some(row));
        // Every removed index row is a tombstone that the next reap has to pass.
        if old_expires_ms == Some(expires_ms) {
            return Ok(());
        }

        if let Some(old_expires_ms) = old_expires_ms {
            self.replace_request_row(keys::request_expiry(old_expires_ms, tenant, id), Some(&Bytes::new()), None);
        }
        self.replace_request_row(keys::request_expiry(expires_ms, tenant, id), None, Some(Bytes::new()));
        let first = self.tables.request_expiry_ms.map_or(expires_ms, |first| first.min(expires_ms));
        self.tables.request_expiry_ms = Some(first);
        Ok(())
    }

    /// Removes expired idempotency records, oldest first.
    pub(crate) fn reap_requests(&mut self, now_ms: u64, limit: WorkLimit) -> Result<ReapedRequests, StoreError> {
        let mut reaped = ReapedRequests::default();
        let Some(first_ms) = self.tables.request_expiry_ms else {
            return Ok(reaped);
        };
        let mut requests = Vec::new();
        let mut next_ms = None;
        for row in self.rows.range(Keyspace::Requests, keys::request_expiries(first_ms)) {
            let (expires_ms, tenant, id) = keys::parse_request_expiry(&row?.0)?;
            if expires_ms > now_ms || requests.len() >= limit.rows as usize || reaped.bytes >= limit.bytes {
                next_ms = Some(expires_ms);
                break;
            }
            let row = self.rows.get(Keyspace::Requests, &keys::request(tenant, id))?;
            let row = row.ok_or_else(|| StoreError::damaged(Keyspace::Requests, "the expiry index refers to a missing request"))?;
            reaped.bytes += row.len() as u64;
            requests.push(RequestRow { tenant, id, row });
        }
        reaped.rows = self.remove_requests(&requests, reaped.bytes)?;
        self.tables.request_expiry_ms = next_ms;
        Ok(reaped)
    }

    /// Removes idempotency records of a deleted tenant, starting at `from`.
    pub(crate) fn reap_tenant_requests(&mut self, tenant: TenantId, from: u128, limit: WorkLimit) -> Result<ReapedRequests, StoreError> {
        let mut reaped = ReapedRequests::default();
        let mut requests = Vec::new();
        for row in self.rows.range(Keyspace::Requests, keys::requests_of(tenant, from)) {
            let (key, row) = row?;
            let id = keys::parse_request(&key)?;
            if requests.len() >= limit.rows as usize || reaped.bytes >= limit.bytes {
                reaped.next = Some(id);
                break;
            }
            reaped.bytes += row.len() as u64;
            requests.push(RequestRow { tenant, id, row });
        }
        reaped.rows = self.remove_requests(&requests, reaped.bytes)?;
        Ok(reaped)
    }

    fn remove_requests(&mut self, requests: &[RequestRow], bytes: u64) -> Result<u32, StoreError> {
        self.touch(requests.len(), bytes);
        for request in requests {
            self.remove_request(request)?;
        }
        Ok(u32::try_from(requests.len()).unwrap_or(u32::MAX))
    }

    fn remove_request(&mut self, RequestRow { tenant, id, row }: &RequestRow) -> Result<(), StoreError> {
        let (expires_ms, _) = decode(row)?;
        self.replace_request_row(keys::request(*tenant, *id), Some(row), None);
        self.replace_request_row(keys::request_expiry(expires_ms, *tenant, *id), Some(&Bytes::new()), None);
        // A deleted tenant has no usage counters.
        if self.tables.is_in_use(*tenant) {
            self.change_usage(*tenant, |usage| {
                usage.request_bytes = usage.request_bytes.saturating_sub(charge(row))
            });
        }
        Ok(())
    }

    fn replace_request_row(&mut self, key: Vec<u8>, old: Option<&Bytes>, new: Option<Bytes>) {
        self.tables.digest.replace(Keyspace::Requests, &key, old, new.as_ref());
        self.rows.change(Keyspace::Requests, key, new);
    }
}

/// Returns the payload of an idempotency record, or `None` if it has expired.
pub(crate) fn unexpired_payload(row: &Bytes, now_ms: u64) -> Result<Option<Bytes>, StoreError> {
    let (expires_ms, payload) = decode(row)?;
    Ok((expires_ms > now_ms).then_some(payload))
}

/// Returns the expiry and the payload.
pub(crate) fn decode(row: &Bytes) -> Result<(u64, Bytes), StoreError> {
    fields::decode("an idempotency record", row).map_err(|error| StoreError::damaged(Keyspace::Requests, error))
}

/// Returns the size of both rows on disk.
fn charge(row: &Bytes) -> u64 {
    row.len() as u64 + keys::REQUEST_KEY_BYTES
}
