//! Idempotent writes: a write with an `Idempotency-Key` is applied once, and retries return the original response.
//!
//! The request id is logged with the write. The idempotency record is written in the same batch as the write's rows, so neither is ever on
//! disk without the other, and a duplicate later in the log or in the same entry finds it. Refusals are not recorded: they change nothing,
//! so a retry is evaluated again. `maintenance::reap` removes expired records.
//!
//! The requests of a key with sequences share one record, the key's *slot*, which holds the latest of them. Below [`Level::SEQUENCES`],
//! each has a record of its own, as members that skip the field `sequence` would store it. A lookup therefore tries both places.

use std::cmp::Ordering;

use bytes::Bytes;

use super::{
    refusal::{ApplyError, Refusal},
    response::Response,
    savepoint::with_savepoint,
};
use crate::{
    state::{
        batch::{Batch, requests::unexpired_payload},
        codec::{DecodeError, fields, numbered::message},
        level::Level,
        operation::OpResponse,
        rows::record::Header,
        tenants::{Tenant, TenantId},
    },
    storage::{Keyspace, StoreError},
};

/// A tenant's idempotency records may use as many bytes as its storage quota, but at least this many.
pub const MIN_BUDGET_BYTES: u64 = 16 << 20;
/// The largest response that is cached. It fits the largest pop from a list within the default limits.
pub const MAX_RESPONSE_BYTES: u64 = 2 << 20;
/// Slots may fill this multiple of the budget, so that keys without a sequence cannot block them.
const SLOT_BUDGET_FACTOR: u64 = 2;
/// The largest response that a slot caches while the budget is used up. It fits a put, a delete or a counter.
const SMALL_RESPONSE_BYTES: u64 = 256;
/// A slot's expiry is rounded up to this fraction of the retention, so that few of its writes change the expiry index.
const SLOT_EXPIRY_STEPS: u64 = 8;

/// Identifies a request across retries. The hashes are derived from SHA-256, so collisions of keys are infeasible.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestId {
    /// Hash of the client's idempotency key, plus `sequence`.
    pub key: u128,
    /// Hash of the request. A different request with the same key is refused.
    pub content: u128,
    /// Whether the response includes the written record.
    pub returns_record: bool,
    /// The request's number among those of its key, or 0 if the key names only this request.
    pub sequence: u64,
}

message!(RequestId {
    1 = key,
    2 = content,
    3 = returns_record,
    4 = sequence,
});

/// The payload of an idempotency record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CachedResponse {
    content: u128,
    response: Response,
    /// 0 unless the record is a slot.
    sequence: u64,
}

message!(CachedResponse { 1 = content, 2 = response, 3 = sequence });

impl CachedResponse {
    pub(crate) fn decode(row: &Bytes) -> Result<Self, StoreError> {
        let decoded: Result<_, DecodeError> = fields::decode("an idempotency record", row);
        decoded.map_err(|error| StoreError::damaged(Keyspace::Requests, error))
    }

    pub(crate) fn is_slot(&self) -> bool {
        self.sequence > 0
    }

    /// Returns the cached response if `id` identifies the same request.
    fn response_for(self, id: &RequestId) -> Result<Response, Refusal> {
        match self.response {
            _ if self.content != id.content => Err(Refusal::RequestIdReused),
            Response::Refused(refusal) => Err(refusal),
            response => Ok(response),
        }
    }
}

/// What the idempotency records say about a request.
pub(crate) enum Lookup {
    /// The request must not be applied, and gets this response.
    Settled(Result<Response, Refusal>),
    /// The request is new, and its slot holds an earlier one.
    Successor,
    Unknown,
}

impl RequestId {
    /// Returns the id of the request's slot, if it has one at this level.
    fn slot(&self, level: Level) -> Option<u128> {
        (self.sequence > 0 && level >= Level::SEQUENCES).then(|| self.key.wrapping_sub(self.sequence.into()))
    }

    /// Looks the request up. `read` returns the row of the tenant's idempotency record with an id.
    pub(crate) fn look_up(
        &self,
        level: Level,
        now_ms: u64,
        mut read: impl FnMut(u128) -> Result<Option<Bytes>, StoreError>,
    ) -> Result<Lookup, StoreError> {
        let mut read_cached = |id| {
            let payload = read(id)?.map(|row| unexpired_payload(&row, now_ms)).transpose()?;
            payload.flatten().as_ref().map(CachedResponse::decode).transpose()
        };
        if let Some(cached) = read_cached(self.key)? {
            return Ok(Lookup::Settled(cached.response_for(self)));
        }
        let Some(latest) = self.slot(level).map(read_cached).transpose()?.flatten() else {
            return Ok(Lookup::Unknown);
        };
        Ok(match self.sequence.cmp(&latest.sequence) {
            Ordering::Less => Lookup::Settled(Err(Refusal::SequenceOutdated { latest: latest.sequence })),
            Ordering::Equal => Lookup::Settled(latest.response_for(self)),
            Ordering::Greater => Lookup::Successor,
        })
    }

    /// Runs `write`, or returns the cached response if the request was already applied. `key` is the key of the record to return.
    pub(in crate::state) fn apply_once(
        self,
        batch: &mut Batch,
        now_ms: u64,
        tenant: &Tenant,
        key: Option<&str>,
        write: impl FnOnce(&mut Batch) -> Result<Response, ApplyError>,
    ) -> Result<Response, ApplyError> {
        let has_slot = self.slot(batch.tables.level).is_some();
        let budget = tenant.config.limits.quota_storage.max(MIN_BUDGET_BYTES);
        let limit = budget.saturating_mul(if has_slot { SLOT_BUDGET_FACTOR } else { 1 });
        let used = batch.usage(tenant.id).request_bytes;
        match self.look_up(batch.tables.level, now_ms, |id| batch.request(tenant.id, id))? {
            Lookup::Settled(response) => return Ok(response?),
            // Check first: a write that cannot be recorded must not be applied, or a retry would apply it again.
            Lookup::Unknown if used >= limit => return Err(Refusal::TooManyRequestIds { limit }.into()),
            Lookup::Unknown | Lookup::Successor => {}
        }

        // The space above the budget is for new slots, so a few large responses cannot keep a new client out.
        let is_full = used >= budget;
        let capacity = if is_full { SMALL_RESPONSE_BYTES } else { MAX_RESPONSE_BYTES };
        let write_and_cache = |batch: &mut Batch| {
            let response = write(batch)?;
            if !took_effect(&response) {
                return Ok(response);
            }
            let response = match key {
                Some(key) if !is_full => with_record(batch, tenant, key, response)?,
                _ => response,
            };
            self.cache(batch, now_ms, tenant.id, response, capacity)
        };
        // A slot refuses no response, so nothing has to be rolled back.
        if has_slot {
            return write_and_cache(batch);
        }
        Ok(with_savepoint(batch, write_and_cache)??)
    }

    /// Replaces the cached response of a request that ends in a later entry, unless another request has taken its place.
    pub(super) fn amend(self, batch: &mut Batch, now_ms: u64, tenant: TenantId, response: Response) -> Result<Response, ApplyError> {
        match self.look_up(batch.tables.level, now_ms, |id| batch.request(tenant, id))? {
            Lookup::Settled(Ok(_)) => self.cache(batch, now_ms, tenant, response, MAX_RESPONSE_BYTES),
            _ => Ok(response),
        }
    }

    /// Stores and returns the response. If it exceeds `capacity` bytes, a slot records only that the request was applied.
    fn cache(self, batch: &mut Batch, now_ms: u64, tenant: TenantId, response: Response, capacity: u64) -> Result<Response, ApplyError> {
        let slot = self.slot(batch.tables.level);
        let cached = CachedResponse {
            content: self.content,
            response,
            sequence: slot.map_or(0, |_| self.sequence),
        };
        let mut row = fields::encode(&cached);
        if row.len() as u64 > capacity {
            if slot.is_none() {
                return Err(Refusal::ResponseTooLarge { limit: capacity }.into());
            }
            let response = Response::Refused(Refusal::ResponseDropped);
            row = fields::encode(&CachedResponse { response, ..cached });
        }

        let retention_ms = batch.tables.settings.settings.idempotency_retention_ms;
        let step_ms = slot.map_or(1, |_| retention_ms / SLOT_EXPIRY_STEPS);
        let expires_ms = now_ms.saturating_add(retention_ms);
        let expires_ms = expires_ms.checked_next_multiple_of(step_ms).unwrap_or(expires_ms);
        batch.put_request(tenant, slot.unwrap_or(self.key), expires_ms, row)?;
        Ok(cached.response)
    }
}

/// Whether at least one operation succeeded, or there were none.
fn took_effect(response: &Response) -> bool {
    match response {
        Response::Written { results } | Response::Otherwise { results, .. } => results.is_empty() || results.iter().any(Result::is_ok),
        Response::RangeDeleted(_) => true,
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
