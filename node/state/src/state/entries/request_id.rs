//! Idempotent writes: a write with an `Idempotency-Key` is applied once, and retries return the original response.
//!
//! The request id is logged with the write. The idempotency record is written in the same batch as the write's rows, so neither is ever on
//! disk without the other, and a duplicate later in the log or in the same entry finds it. Refusals are not recorded: they change nothing,
//! so a retry is evaluated again. `maintenance::reap` removes expired records.

use bytes::Bytes;

use super::{
    refusal::{ApplyError, Refusal},
    response::Response,
};
use crate::{
    state::{
        batch::{Batch, requests::unexpired_payload},
        codec::{DecodeError, fields, numbered::message},
        operation::OpResponse,
        rows::record::Header,
        tenants::Tenant,
    },
    storage::{Keyspace, StoreError},
};

/// A tenant's idempotency records may use as many bytes as its storage quota, but at least this many.
pub const MIN_BUDGET_BYTES: u64 = 16 << 20;
/// The largest response that is cached. It fits the largest pop from a list within the default limits.
pub const MAX_RESPONSE_BYTES: u64 = 2 << 20;

/// Identifies a request across retries. Both hashes are derived from SHA-256, so collisions are infeasible.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestId {
    /// Hash of the client's idempotency key.
    pub key: u128,
    /// Hash of the request. A different request with the same key is refused.
    pub content: u128,
    /// Whether the response includes the written record.
    pub returns_record: bool,
}

message!(RequestId {
    1 = key,
    2 = content,
    3 = returns_record,
});

/// The payload of an idempotency record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CachedResponse {
    content: u128,
    response: Response,
}

message!(CachedResponse { 1 = content, 2 = response });

/// Decodes an idempotency record, or returns `None` if it has expired.
pub(crate) fn decode_cached(row: &Bytes, now_ms: u64) -> Result<Option<CachedResponse>, StoreError> {
    unexpired_payload(row, now_ms)?.map(|row| CachedResponse::decode(&row)).transpose()
}

impl CachedResponse {
    pub(crate) fn decode(row: &Bytes) -> Result<Self, StoreError> {
        let decoded: Result<_, DecodeError> = fields::decode("an idempotency record", row);
        decoded.map_err(|error| StoreError::damaged(Keyspace::Requests, error))
    }

    /// Returns the cached response if `id` identifies the same request.
    pub(crate) fn response_for(self, id: &RequestId) -> Result<Response, Refusal> {
        if self.content == id.content {
            Ok(self.response)
        } else {
            Err(Refusal::RequestIdReused)
        }
    }
}

impl RequestId {
    /// Runs `write`, or returns the cached response if the request was already applied. `key` is the first key of the write.
    pub(super) fn apply_once(
        self,
        batch: &mut Batch,
        now_ms: u64,
        tenant: &Tenant,
        key: Option<&str>,
        write: impl FnOnce(&mut Batch) -> Result<Response, ApplyError>,
    ) -> Result<Response, ApplyError> {
        if let Some(row) = batch.request(tenant.id, self.key)?
            && let Some(cached) = decode_cached(&row, now_ms)?
        {
            return Ok(cached.response_for(&self)?);
        }
        // Check first: a write that cannot be recorded must not be applied, or a retry would apply it again.
        let limit = tenant.config.limits.quota_storage.max(MIN_BUDGET_BYTES);
        if batch.usage(tenant.id).request_bytes >= limit {
            return Err(Refusal::TooManyRequestIds { limit }.into());
        }
        let savepoint = batch.savepoint();
        let outcome = write(batch).and_then(|response| self.cache_response(batch, now_ms, tenant, key, response));
        match outcome {
            Ok(_) => batch.release(savepoint),
            Err(_) => batch.roll_back(savepoint),
        }
        outcome
    }

    fn cache_response(
        self,
        batch: &mut Batch,
        now_ms: u64,
        tenant: &Tenant,
        key: Option<&str>,
        response: Response,
    ) -> Result<Response, ApplyError> {
        if !took_effect(&response) {
            return Ok(response);
        }
        let response = match key {
            Some(key) if self.returns_record => with_record(batch, tenant, key, response)?,
            _ => response,
        };
        let cached = CachedResponse {
            content: self.content,
            response,
        };
        let row = fields::encode(&cached);
        if row.len() as u64 > MAX_RESPONSE_BYTES {
            return Err(Refusal::ResponseTooLarge { limit: MAX_RESPONSE_BYTES }.into());
        }
        let expires_ms = now_ms.saturating_add(batch.tables.settings.settings.idempotency_retention_ms);
        batch.put_request(tenant.id, self.key, expires_ms, row)?;
        Ok(cached.response)
    }
}

/// Whether at least one operation succeeded, or there were none.
fn took_effect(response: &Response) -> bool {
    match response {
        Response::Written { results } | Response::Otherwise { results, .. } => results.is_empty() || results.iter().any(Result::is_ok),
        _ => false,
    }
}

/// Adds the written record to the response if its value is inline, because the record may change before a retry.
fn with_record(batch: &mut Batch, tenant: &Tenant, key: &str, response: Response) -> Result<Response, StoreError> {
    if !matches!(response.single_result(), Some(OpResponse::Put(_))) {
        return Ok(response);
    }
    let inline = batch.record(tenant.id, key)?.filter(|record| record.is_self_contained());
    Ok(inline.map_or(response, |record| Response::Written {
        results: vec![Ok(OpResponse::PutRecord(Box::new(Header::clone(&record))))],
    }))
}
