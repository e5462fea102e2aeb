//! Tombstones of removed records that had a client timestamp. Without one, a delayed older write would resurrect the record.
//!
//! A key has a record or a tombstone, never both. Tombstones are kept for a configurable time and up to a per-tenant size budget that is
//! separate from the quota; the oldest are removed first. `batch::tombstones` stores them, and `view::expired` selects those to remove.

use kvfleet_api::tenant::TenantLimits;

use crate::state::codec::numbered::message;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tombstone {
    /// Writes older than this are refused. Unix milliseconds.
    pub(crate) timestamp_ms: u64,
    /// Creation time by the shard's clock, in Unix milliseconds.
    pub(crate) since_ms: u64,
}

message!(Tombstone { 1 = timestamp_ms, 2 = since_ms });

/// The size of a tombstone in addition to the two copies of its key.
const OVERHEAD_BYTES: u64 = 40;
/// The minimum tombstone budget, however small the tenant's quota.
const MIN_BUDGET_BYTES: u64 = 16 << 20;

/// Returns the bytes charged for the tombstone of `key`.
pub(crate) fn charge(key: &str) -> u64 {
    2 * key.len() as u64 + OVERHEAD_BYTES
}

/// Returns the bytes of tombstones that a tenant retains.
pub(crate) fn budget(limits: &TenantLimits) -> u64 {
    limits.quota_storage.max(MIN_BUDGET_BYTES)
}

/// Returns the size at which deletions that would add a tombstone are refused until the oldest have been reaped.
pub(crate) fn hard_limit(limits: &TenantLimits) -> u64 {
    budget(limits).saturating_add(budget(limits) / 4)
}
