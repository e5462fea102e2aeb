//! Queries that support cache eviction: the size and revision of records, and the capacity that a write lacks. `raft::lru` tracks reads and
//! chooses the victims. Every scan is bounded and blocks.

use super::View;
use crate::{
    state::{
        operation::checks,
        tenants::{Tenant, TenantId},
    },
    storage::StoreError,
};

/// Limit on the bytes read by one scan. Inline values are read with their headers.
const MAX_READ_BYTES: u64 = 16 << 20;

/// The attributes of a record that matter for eviction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordStat {
    pub key: String,
    /// The revision of the last write.
    pub revision: u64,
    /// The quota charge.
    pub bytes: u64,
}

/// An amount of key and storage quota.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Capacity {
    pub records: u64,
    pub bytes: u64,
}

impl View {
    /// Returns up to 10,000 of a tenant's records starting at `from`, and the key to resume from.
    pub fn record_stats(&self, tenant: TenantId, from: &str) -> Result<(Vec<RecordStat>, Option<String>), StoreError> {
        let mut records = Vec::new();
        let mut read_bytes = 0;
        let next = self.walk(tenant, "", from, |key, header| {
            let within_limit = read_bytes < MAX_READ_BYTES;
            if within_limit {
                let bytes = header.charge(key);
                read_bytes += if header.is_separate() { 0 } else { header.own_bytes(key) };
                records.push(RecordStat {
                    key: key.to_owned(),
                    revision: header.revision,
                    bytes,
                });
            }
            within_limit
        })?;
        Ok((records, next))
    }

    /// Returns the revision of the record at `key`, if it exists.
    pub fn record_revision(&self, tenant: TenantId, key: &str) -> Result<Option<u64>, StoreError> {
        Ok(self.raw_header(tenant, key)?.map(|header| header.revision))
    }

    /// Returns the next cache tenant after `last`, wrapping around, that exceeds a lowered quota. Skips tenants with pending range deletes,
    /// which are reaped first. No I/O.
    pub fn shrink_due(&self, last: Option<TenantId>) -> Option<TenantId> {
        let is_due = |tenant: &Tenant| {
            let limits = &tenant.config.limits;
            let usage = self.quota_usage(tenant.id);
            limits.evicts()
                && checks::writable(tenant).is_ok()
                && usage.exceeds(limits)
                && !usage.has_hidden
                && self.tables.write_target(tenant.id).is_ok()
        };
        let due = self.tables.tenants.iter().filter(|tenant| is_due(tenant)).map(|tenant| tenant.id);
        due.min_by_key(|tenant| (Some(*tenant) <= last, *tenant))
    }

    /// Returns the capacity to free before `needed` fits, or zero if it already fits. Ignores records that the write replaces. No I/O.
    pub fn shortfall(&self, tenant: TenantId, needed: Capacity) -> Capacity {
        let Some(limits) = self.tables.tenants.by_id(tenant).map(|tenant| &tenant.config.limits) else {
            return Capacity::default();
        };
        let usage = self.quota_usage(tenant);
        // Free at least the needed amount, because concurrent writes consume the remaining capacity.
        let missing = |usage: u64, needed: u64, quota: u64| match usage.saturating_add(needed).saturating_sub(quota) {
            0 => 0,
            over => over.max(needed),
        };
        Capacity {
            records: missing(usage.keys, needed.records, limits.quota_keys),
            bytes: missing(usage.bytes, needed.bytes, limits.quota_storage),
        }
    }
}
