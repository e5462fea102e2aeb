//! Records that a full cache may lose. In: a view. Out: how large a tenant's records are and when they were written, and how much room a write
//! lacks. Absent: when they were read, and the choice (`recency`). Every look is bounded, and blocks.

use super::View;
use crate::{
    state::{
        operation::checks,
        tenants::{Tenant, TenantId},
    },
    storage::StoreError,
};

/// Bytes of rows that one look reads: small values lie with their headers.
const MAX_READ_BYTES: u64 = 16 << 20;

/// A record, as far as its header tells.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordStat {
    /// Its key.
    pub key: String,
    /// When it was written last.
    pub revision: u64,
    /// What it takes of the quota.
    pub bytes: u64,
}

/// Room in a tenant's quotas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Capacity {
    /// So many records.
    pub records: u64,
    /// So many bytes.
    pub bytes: u64,
}

impl View {
    /// A tenant's records from this key on, up to 10,000 of them, and where the next one is.
    ///
    /// # Errors
    /// Those of the store.
    pub fn record_stats(&self, tenant: TenantId, from: &str) -> Result<(Vec<RecordStat>, Option<String>), StoreError> {
        let (mut records, mut read_bytes) = (Vec::new(), 0);
        let next = self.walk(tenant, ("", from), |key, header| {
            let within_limit = read_bytes < MAX_READ_BYTES;
            if within_limit {
                let bytes = header.charge(key);
                read_bytes += if header.is_separate() { 0 } else { bytes };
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

    /// When the record at this key was written; none when there is none.
    ///
    /// # Errors
    /// Those of the store.
    pub fn record_revision(&self, tenant: TenantId, key: &str) -> Result<Option<u64>, StoreError> {
        Ok(self.raw_header(tenant, key)?.map(|header| header.revision))
    }

    /// The next cache behind this one, and then from the first on, that has more than its quota: it was lowered. What a range delete hides goes
    /// first. From memory.
    pub fn shrink_due(&self, last: Option<TenantId>) -> Option<TenantId> {
        let is_due = |tenant: &Tenant| {
            let (limits, usage) = (&tenant.config.limits, self.quota_usage(tenant.id));
            limits.evicts() && checks::writable(tenant).is_ok() && usage.exceeds(limits) && !usage.has_hidden
        };
        let due = self.tables.tenants.iter().filter(|tenant| is_due(tenant)).map(|tenant| tenant.id);
        due.min_by_key(|tenant| (Some(*tenant) <= last, *tenant))
    }

    /// What must go before a tenant has this room; nothing when it has. What a write replaces is not known here. From memory.
    pub fn shortfall(&self, tenant: TenantId, needed: Capacity) -> Capacity {
        let Some(limits) = self.tables.tenants.by_id(tenant).map(|tenant| &tenant.config.limits) else {
            return Capacity::default();
        };
        let usage = self.quota_usage(tenant);
        // At least as much as is wanted: others write at the same time, and take the room that there is.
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
