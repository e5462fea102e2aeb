//! Which tombstones are to go. In: a view. Out: whose turn it is, and the oldest of them, as many as one command removes. Absent: the removal
//! (`maintenance::tombstones`).

use super::View;
use crate::state::keys;
use crate::state::maintenance::WorkLimit;
use crate::state::tenants::TenantId;
use crate::state::tombstone::charge;
use crate::storage::Direction;
use crate::storage::Keyspace;
use crate::storage::StoreError;

/// Tombstones that are to go: as many as one `ReapTombstones` takes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OldTombstones {
    /// Of which records.
    pub keys: Vec<String>,
    /// They are kept since this moment or before, Unix milliseconds.
    pub until_ms: u64,
    /// No other is kept since before this moment, Unix milliseconds.
    pub next_ms: u64,
}

impl View {
    /// What the tombstones of a tenant take, bytes. From memory.
    pub fn tombstone_bytes(&self, tenant: TenantId) -> u64 {
        self.tables.usage.get(tenant).tombstones
    }

    /// The next tenant behind this one, and then from the first on, that has tombstones to remove. From memory.
    pub fn reap_tombstones_due(&self, last: Option<TenantId>) -> Option<TenantId> {
        let after = |last: Option<TenantId>| {
            let mut tenants = self.tables.usage.with_tombstones(last).map(|(tenant, _)| tenant);
            tenants.find(|tenant| self.tables.tombstones_due(*tenant))
        };
        after(last).or_else(|| last.and_then(|_| after(None)))
    }

    /// The oldest tombstones of this tenant that are to go, as many as the limit allows. Blocks.
    ///
    /// # Errors
    /// Those of the store.
    pub fn old_tombstones(&self, tenant: TenantId, limit: WorkLimit) -> Result<OldTombstones, StoreError> {
        let cutoff = self.tables.tombstone_cutoff(tenant);
        let from = keys::tombstones_from(tenant, self.tables.usage.get(tenant).tombstones_from_ms);
        let (mut record_keys, mut bytes, mut until_ms) = (Vec::new(), 0, 0);
        // What is left later is not older than the view.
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
