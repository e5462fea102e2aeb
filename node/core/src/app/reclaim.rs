//! Frees a tenant's quota: removes expired and hidden records, and evicts the least recently used ones of a cache.

pub(super) mod eviction;
pub(super) mod read_tracking;
pub(super) mod reap;
pub(super) mod sweep;
