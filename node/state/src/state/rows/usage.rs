//! Per-tenant usage counters, kept in memory so that a quota check needs no read.
//!
//! A view must keep its own counters while later batches change them, and a batch touches few tenants. The table is therefore split into
//! copy-on-write chunks: a clone copies only pointers, and a batch copies the chunks that it modifies. Tenant ids are sequential, so the
//! chunk is found by division. Ids are never reused, so a chunk is removed when all its counters are zero.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use kvfleet_api::{tenant::TenantLimits, usage::Used};

use crate::state::codec::{DecodeError, fields};
use crate::state::tenants::TenantId;

const TENANTS_PER_CHUNK: u32 = 64;

/// The counters of one tenant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    /// Bytes charged, including expired records until they are swept.
    pub(crate) bytes: u64,
    /// Records, including expired ones until they are swept.
    pub(crate) rows: u64,
    /// Number of `rows` counted as expired. Derived from keyspace `ttl`, so it is not stored.
    pub(crate) expired: u64,
    /// Bytes of idempotency records. Not part of the quota.
    pub(crate) request_bytes: u64,
    /// Bytes of tombstones. Not part of the quota.
    pub(crate) tombstones: u64,
    /// A lower bound on the creation time of the tenant's tombstones, in Unix milliseconds.
    pub(crate) tombstones_from_ms: u64,
    /// Number of paged collections without an owner. Derived from keyspace `elements`, so it is not stored.
    pub(crate) unowned: u64,
    /// The id at which the leader starts to search for them. Only a hint, which may differ between members.
    pub(crate) unowned_from: u64,
}

impl Usage {
    /// Returns the usage that the API reports, in which expired records do not count as keys.
    pub(crate) fn used(self) -> Used {
        Used {
            storage: self.bytes,
            keys: self.live_keys(),
        }
    }

    pub(crate) fn live_keys(self) -> u64 {
        self.rows.saturating_sub(self.expired)
    }

    pub(crate) fn encode(self) -> Bytes {
        fields::encode(&(self.bytes, self.rows, self.request_bytes, self.tombstones, self.tombstones_from_ms))
    }

    pub(crate) fn decode(row: &Bytes) -> Result<Self, DecodeError> {
        let (bytes, rows, request_bytes, tombstones, tombstones_from_ms) = fields::decode("a usage", row)?;
        Ok(Usage {
            bytes,
            rows,
            request_bytes,
            tombstones,
            tombstones_from_ms,
            ..Usage::default()
        })
    }
}

/// Encodes the usage row of a tenant that has only records.
pub fn encode_usage(bytes: u64, rows: u64) -> Bytes {
    let usage = Usage {
        bytes,
        rows,
        ..Usage::default()
    };
    usage.encode()
}

/// A tenant's usage for quota checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuotaUsage {
    /// Bytes charged, including expired records until they are swept.
    pub(crate) bytes: u64,
    /// Keys, excluding those counted as expired.
    pub keys: u64,
    /// Rows counted as expired.
    pub(crate) expired: u64,
    /// Whether more rows may have expired than are counted.
    pub(crate) has_uncounted: bool,
    /// Whether the usage includes records that a range delete hides.
    pub(crate) has_hidden: bool,
}

impl QuotaUsage {
    /// Whether the usage exceeds a quota, which happens when the quota is lowered.
    pub(crate) fn exceeds(self, limits: &TenantLimits) -> bool {
        self.keys > limits.quota_keys || self.bytes > limits.quota_storage
    }
}

/// The counters of all tenants. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub(crate) struct UsageTable {
    /// By the first id of the chunk.
    chunks: BTreeMap<u32, Arc<[Usage; TENANTS_PER_CHUNK as usize]>>,
}

impl UsageTable {
    pub(crate) fn get(&self, tenant: TenantId) -> Usage {
        let (first, offset) = locate(tenant);
        self.chunks
            .get(&first)
            .and_then(|chunk| chunk.get(offset))
            .copied()
            .unwrap_or_default()
    }

    /// Iterates in id order over the storage ids, including those of deleted tenants and staged transfers. May skip an id whose counters
    /// are all zero.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (TenantId, Usage)> {
        self.chunks
            .iter()
            .flat_map(|(first, chunk)| (*first..=u32::MAX).map(TenantId).zip(chunk.iter().copied()))
    }

    /// Iterates in id order over the tenants after `last` that have tombstones, including deleted tenants.
    pub(crate) fn with_tombstones(&self, last: Option<TenantId>) -> impl Iterator<Item = (TenantId, Usage)> {
        self.iter()
            .filter(move |(tenant, usage)| usage.tombstones > 0 && Some(*tenant) > last)
    }

    pub(crate) fn change(&mut self, tenant: TenantId, change: impl FnOnce(&mut Usage)) {
        let (first, offset) = locate(tenant);
        let empty = || Arc::new([Usage::default(); TENANTS_PER_CHUNK as usize]);
        let chunk = Arc::make_mut(self.chunks.entry(first).or_insert_with(empty));
        let Some(usage) = chunk.get_mut(offset) else { return };
        change(usage);

        let is_zero = |usage: &Usage| *usage == Usage::default();
        if is_zero(usage) && chunk.iter().all(is_zero) {
            self.chunks.remove(&first);
        }
    }
}

/// Returns the first id of the tenant's chunk, and the tenant's offset in it.
fn locate(tenant: TenantId) -> (u32, usize) {
    let offset = tenant.0 % TENANTS_PER_CHUNK;
    (tenant.0 - offset, offset as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clone_is_unaffected_by_later_changes() {
        let mut table = UsageTable::default();
        table.change(TenantId(1), |usage| usage.bytes = 1);
        table.change(TenantId(200), |usage| usage.bytes = 5);
        let before = table.clone();
        table.change(TenantId(200), |usage| usage.bytes = 9);
        assert_eq!(before.get(TenantId(200)).bytes, 5);
        assert_eq!(table.get(TenantId(200)).bytes, 9);
        assert_eq!(table.get(TenantId(u32::MAX)), Usage::default());
        assert!(Arc::ptr_eq(&before.chunks[&0], &table.chunks[&0]), "untouched chunks are shared");
    }

    #[test]
    fn deleted_tenants_leave_no_chunks() {
        let mut table = UsageTable::default();
        let kept = [TenantId(1), TenantId(700)];
        for tenant in (1..1_000).map(TenantId) {
            table.change(tenant, |usage| usage.tombstones = 5);
            if !kept.contains(&tenant) {
                table.change(tenant, |usage| *usage = Usage::default());
            }
        }

        assert_eq!(table.chunks.len(), kept.len());
        let listed: Vec<_> = table.with_tombstones(None).map(|(tenant, _)| tenant).collect();
        assert_eq!(listed, kept);
    }
}
