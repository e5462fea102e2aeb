//! Selects the tombstones for `maintenance::tombstones` to remove.

use super::View;
use crate::{
    state::{
        maintenance::WorkLimit,
        rows::{keys, tombstone::charge},
        tenants::TenantId,
    },
    storage::{Direction, Keyspace, StoreError},
};

/// Tombstones to remove, up to the limit of one `ReapTombstones`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OldTombstones {
    pub keys: Vec<String>,
    /// All were created at or before this time. Unix milliseconds.
    pub until_ms: u64,
    /// No other tombstone was created before this time. Unix milliseconds.
    pub next_ms: u64,
}

impl View {
    /// Returns the size of a tenant's tombstones. No I/O.
    pub fn tombstone_bytes(&self, tenant: TenantId) -> u64 {
        self.tables.usage.get(tenant).tombstones
    }

    /// Returns the next tenant after `last`, wrapping around, that has tombstones to reap. No I/O.
    pub fn reap_tombstones_due(&self, last: Option<TenantId>) -> Option<TenantId> {
        let after = |last: Option<TenantId>| {
            let mut tenants = self.tables.usage.with_tombstones(last).map(|(tenant, _)| tenant);
            tenants.find(|tenant| self.tables.tombstones_due(*tenant))
        };
        after(last).or_else(|| last.and_then(|_| after(None)))
    }

    /// Returns the tenant's oldest tombstones that are due for removal, up to `limit`. Blocks.
    pub fn old_tombstones(&self, tenant: TenantId, limit: WorkLimit) -> Result<OldTombstones, StoreError> {
        let cutoff = self.tables.tombstone_cutoff(tenant);
        let from = keys::tombstones_from(tenant, self.tables.usage.get(tenant).tombstones_from_ms);
        let (mut record_keys, mut bytes, mut until_ms) = (Vec::new(), 0, 0);
        // Tombstones created after this view cannot be older than its clock.
        let mut next_ms = self.tables.clock_ms;
        for row in self.reader.range(Keyspace::Tombstones, from, Direction::Ascending) {
            let (row, _) = row?;
            let (since_ms, key) = keys::parse_tombstone_by_age(&row)?;
            let is_due = since_ms <= cutoff.time_ms || bytes < cutoff.bytes;
            if !is_due || record_keys.len() >= limit.rows as usize || bytes >= limit.bytes {
                next_ms = since_ms;
                break;
            }
            bytes += charge(key);
            until_ms = since_ms;
            record_keys.push(key.to_owned());
        }
        Ok(OldTombstones {
            keys: record_keys,
            until_ms,
            next_ms,
        })
    }
}
