//! What is left of a record that had a client's timestamp: without it, an older write that arrives late would bring the record back.
//!
//! A key has a record or a tombstone, never both. Tombstones are kept for a time (a setting) and up to a size per tenant, outside its quota;
//! the oldest go first. In: limits and bytes. Out: what one counts, and how many there may be. Absent: rows (`draft::tombstones`), and which go
//! (`view::tombstones`).

use kvfleet_api::tenant::TenantLimits;

use super::codec::numbered::message;

/// One tombstone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Tombstone {
    /// An older write is refused, Unix milliseconds.
    pub(super) timestamp_ms: u64,
    /// Since when it is kept, by the shard's clock, Unix milliseconds.
    pub(super) since_ms: u64,
}

message!(Tombstone { 1 = timestamp_ms, 2 = since_ms });

/// What a tombstone has beside its key, which it has twice.
const OVERHEAD_BYTES: u64 = 40;
/// Every tenant may have as many, however small its quota is.
const MIN_BUDGET_BYTES: u64 = 16 << 20;

/// What the tombstone of a key counts, bytes.
pub(super) fn charge(key: &str) -> u64 {
    2 * key.len() as u64 + OVERHEAD_BYTES
}

/// How many bytes of tombstones a tenant keeps.
pub(super) fn budget(limits: &TenantLimits) -> u64 {
    limits.quota_storage.max(MIN_BUDGET_BYTES)
}

/// How many it has at most until the oldest are removed. Beyond that, deletions that would leave another wait.
pub(super) fn hard_limit(limits: &TenantLimits) -> u64 {
    budget(limits).saturating_add(budget(limits) / 4)
}
