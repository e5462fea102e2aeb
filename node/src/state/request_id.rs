//! Requests that may be sent again: a write with an `Idempotency-Key` is done once, however often it comes.
//!
//! In: the id of a request, which stands in the log with its write, and the write. Out: the answer; of a request that was done before, the
//! one that it got then. What remembers it is a row in the same batch as the write's own, so there is no moment at which one is on disk
//! without the other, and a copy that stands further back in the log, or in the same entry, finds it. Only what was done is remembered: a
//! refusal has changed nothing, so the request is judged again. Absent: the header (`http`), and when a row goes (`maintenance::reap`).

use bytes::Bytes;

use super::batch::Batch;
use super::batch::requests::unexpired_payload;
use super::codec::{DecodeError, fields, numbered::message};
use super::operation::OpResponse;
use super::record::Header;
use super::refusal::{ApplyError, Refusal};
use super::response::Response;
use super::tenants::Tenant;
use crate::storage::{Keyspace, StoreError};

/// What is remembered of a tenant's requests may take as many bytes as its storage quota, and at least these.
pub const MIN_BUDGET_BYTES: u64 = 16 << 20;
/// The longest answer that is remembered: all that a list within the default limits can give back at once.
pub const MAX_RESPONSE_BYTES: u64 = 2 << 20;

/// By what a request is known when it is sent again. Both numbers are made of SHA-256: no second request can be found for one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestId {
    /// Of the key that the client has given it.
    pub key: u128,
    /// Of what it asks for: another request under the same key is refused.
    pub content: u128,
    /// Whether the answer shows the record that was written.
    pub returns_record: bool,
}

message!(RequestId {
    1 = key,
    2 = content,
    3 = returns_record,
});

/// What is kept of a request that was done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CachedResponse {
    content: u128,
    response: Response,
}

message!(CachedResponse { 1 = content, 2 = response });

/// What a row remembers, if its time is not over.
pub(super) fn decode_cached(row: &Bytes, now_ms: u64) -> Result<Option<CachedResponse>, StoreError> {
    unexpired_payload(row, now_ms)?.map(|row| CachedResponse::decode(&row)).transpose()
}

impl CachedResponse {
    fn decode(row: &Bytes) -> Result<Self, StoreError> {
        let decoded: Result<_, DecodeError> = fields::decode("a remembered request", row);
        decoded.map_err(|error| StoreError::damaged(Keyspace::Requests, error))
    }

    /// The answer, if it is this request that was done.
    pub(super) fn response_for(self, id: &RequestId) -> Result<Response, Refusal> {
        if self.content == id.content {
            Ok(self.response)
        } else {
            Err(Refusal::RequestIdReused)
        }
    }
}

impl RequestId {
    /// Has the write done, unless it was before. `key` is the first record that it names.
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
        // Before anything is done: what cannot be remembered must not be done, or it would be done again.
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

/// Whether any of it was done, or there was nothing to do.
fn took_effect(response: &Response) -> bool {
    match response {
        Response::Written { results } | Response::Otherwise { results, .. } => results.is_empty() || results.iter().any(Result::is_ok),
        _ => false,
    }
}

/// The answer with the record as it was written, if that is small: by the time of the second answer it may be another.
fn with_record(batch: &mut Batch, tenant: &Tenant, key: &str, response: Response) -> Result<Response, StoreError> {
    if !matches!(response.single_result(), Some(OpResponse::Put(_))) {
        return Ok(response);
    }
    let inline = batch
        .record(tenant.id, key)?
        .filter(|record| !record.is_separate() && record.long_list().is_none());
    Ok(inline.map_or(response, |record| Response::Written {
        results: vec![Ok(OpResponse::PutRecord(Box::new(Header::clone(&record))))],
    }))
}
