//! Per-tenant usage counters, kept in memory so that a quota check needs no read.
//!
//! A view must keep its own counters while later batches change them, and a batch touches few tenants. The table is therefore split into
//! copy-on-write chunks: a clone copies only pointers, and a batch copies the chunks that it modifies. Tenant ids are sequential, so the
//! chunk is found by division.

use std::sync::Arc;

use bytes::Bytes;
use kvfleet_api::{tenant::TenantLimits, usage::Used};

use crate::state::codec::{DecodeError, fields};
use crate::state::tenants::TenantId;

const TENANTS_PER_CHUNK: usize = 64;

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
    chunks: Vec<Arc<[Usage; TENANTS_PER_CHUNK]>>,
}

impl UsageTable {
    pub(crate) fn get(&self, tenant: TenantId) -> Usage {
        let (chunk, offset) = locate(tenant);
        self.chunks
            .get(chunk)
            .and_then(|chunk| chunk.get(offset))
            .copied()
            .unwrap_or_default()
    }

    /// Iterates in id order over all storage ids, including those of deleted tenants and staged transfers.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (TenantId, Usage)> {
        let all = self.chunks.iter().flat_map(|chunk| chunk.iter()).copied();
        (0..).map(TenantId).zip(all)
    }

    /// Iterates in id order over the tenants after `last` that have tombstones, including deleted tenants.
    pub(crate) fn with_tombstones(&self, last: Option<TenantId>) -> impl Iterator<Item = (TenantId, Usage)> {
        self.iter()
            .filter(move |(tenant, usage)| usage.tombstones > 0 && Some(*tenant) > last)
    }

    pub(crate) fn change(&mut self, tenant: TenantId, change: impl FnOnce(&mut Usage)) {
        let (chunk, offset) = locate(tenant);
        if self.chunks.len() <= chunk {
            self.chunks
                .resize_with(chunk + 1, || Arc::new([Usage::default(); TENANTS_PER_CHUNK]));
        }
        if let Some(usage) = self.chunks.get_mut(chunk).and_then(|chunk| Arc::make_mut(chunk).get_mut(offset)) {
            change(usage);
        }
    }
}

fn locate(tenant: TenantId) -> (usize, usize) {
    let id = tenant.0 as usize;
    (id / TENANTS_PER_CHUNK, id % TENANTS_PER_CHUNK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clone_is_unaffected_by_later_changes() {
        let mut table = UsageTable::default();
        table.change(TenantId(200), |usage| usage.bytes = 5);
        let before = table.clone();
        table.change(TenantId(200), |usage| usage.bytes = 9);
        assert_eq!(before.get(TenantId(200)).bytes, 5);
        assert_eq!(table.get(TenantId(200)).bytes, 9);
        assert_eq!(table.get(TenantId(u32::MAX)), Usage::default());
        assert!(
            Arc::ptr_eq(before.chunks.first().unwrap(), table.chunks.first().unwrap()),
            "untouched chunks are shared"
        );
    }
}
