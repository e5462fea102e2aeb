//! Queries about the expired records and old tombstones that `maintenance` has yet to remove. Every scan is bounded, because the expiry
//! index interleaves all tenants.

use std::ops::Bound;

use super::View;
use crate::{
    state::{
        maintenance::WorkLimit,
        rows::{keys, pages::draft_key, tombstone::charge, usage::QuotaUsage},
        tenants::TenantId,
    },
    storage::{Direction, KeyRange, Keyspace, StoreError},
};

/// Limit on rows scanned to compute a tenant's usage: about 10 ms.
const MAX_USAGE_ROWS: usize = 10_000;
/// Limit on rows scanned to find a tenant's expired records: about 100 ms.
const MAX_SEARCH_ROWS: usize = 100_000;
/// Rows of other tenants that a search for an unrecorded expiry skips before it assumes one.
const MAX_SKIPPED_ROWS: usize = 256;
/// Approximate limit on the total size of the keys in one sweep.
const MAX_KEY_BYTES: usize = 64 << 10;

/// Expired records of one tenant that await a sweep.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpiredKeys {
    pub keys: Vec<String>,
    /// Whether these are all of them.
    pub complete: bool,
}

impl View {
    /// Whether any record may have expired between the view's clock and `now_ms`. No I/O.
    pub fn may_have_unrecorded_expiry(&self, now_ms: u64) -> bool {
        now_ms > self.tables.clock_ms && self.tables.next_expiry_ms <= now_ms
    }

    /// Whether a record of this tenant has expired between the view's clock and `now_ms`. Also true if more than 256 records of other
    /// tenants have. Blocks.
    pub fn has_unrecorded_expiry(&self, tenant: TenantId, now_ms: u64) -> Result<bool, StoreError> {
        let unrecorded = keys::ttl_until(keys::ttl_end(self.tables.clock_ms), self.effective_time(now_ms));
        for (skipped, row) in self.reader.range(Keyspace::Ttl, unrecorded, Direction::Ascending).enumerate() {
            if skipped == MAX_SKIPPED_ROWS || keys::parse_ttl(&row?.0)?.1 == tenant {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether the key has a record that has expired by `now_ms`. Blocks if any record may have.
    pub fn awaits_sweep(&self, tenant: TenantId, key: &str, now_ms: u64) -> Result<bool, StoreError> {
        Ok(self.next_expiry_ms() <= now_ms && self.raw_header(tenant, key)?.is_some_and(|header| header.is_expired(now_ms)))
    }

    /// Returns a tenant's quota usage at `now_ms`.
    ///
    /// Needs no I/O unless uncounted records may have expired. In that case it blocks while scanning up to 10,000 of them, across all
    /// tenants.
    pub fn quota_usage_at(&self, tenant: TenantId, now_ms: u64) -> Result<QuotaUsage, StoreError> {
        let mut usage = QuotaUsage {
            has_uncounted: false,
            ..self.tables.quota_usage(tenant)
        };
        if self.tables.next_expiry_ms > now_ms {
            return Ok(usage);
        }
        let rows = self
            .reader
            .range(Keyspace::Ttl, self.tables.uncounted(now_ms), Direction::Ascending);
        for (scanned, row) in rows.enumerate() {
            if scanned == MAX_USAGE_ROWS {
                usage.has_uncounted = true;
                break;
            }
            if keys::parse_ttl(&row?.0)?.1 == tenant {
                usage.keys = usage.keys.saturating_sub(1);
                usage.expired += 1;
            }
        }
        Ok(usage)
    }

    /// Returns the number of a tenant's visible records from its usage, or `None` if only a scan can tell. Blocks like
    /// [`View::quota_usage_at`].
    pub fn record_count(&self, tenant: TenantId, now_ms: u64) -> Result<Option<u64>, StoreError> {
        let usage = self.quota_usage_at(tenant, self.effective_time(now_ms))?;
        // The usage includes drafts, which no client sees.
        let draft = |random| Bound::Included(keys::record(tenant, &draft_key(random)));
        let drafts = KeyRange {
            start: draft(0),
            end: draft(u128::MAX),
        };
        let has_draft = self
            .reader
            .range(Keyspace::Records, drafts, Direction::Ascending)
            .next()
            .transpose()?
            .is_some();
        Ok((!usage.has_hidden && !usage.has_uncounted && !has_draft).then_some(usage.keys))
    }

    /// Returns a tenant's quota usage as counted so far. The keys may include records that expired very recently or in a large burst. No
    /// I/O.
    pub(crate) fn quota_usage(&self, tenant: TenantId) -> QuotaUsage {
        self.tables.quota_usage(tenant)
    }

    /// Returns the keys of a tenant's expired, unswept records, earliest first, up to the limit of one `SweepTenant`. Scans at most 100,000
    /// expired records of all tenants. Blocks.
    pub fn expired_keys(&self, tenant: TenantId, now_ms: u64) -> Result<ExpiredKeys, StoreError> {
        let mut expired = ExpiredKeys {
            keys: Vec::new(),
            complete: true,
        };
        let mut bytes = 0;
        let range = keys::ttl_until(self.tables.ttl_cursor.clone(), self.effective_time(now_ms));
        for (scanned, row) in self.reader.range(Keyspace::Ttl, range, Direction::Ascending).enumerate() {
            if scanned == MAX_SEARCH_ROWS || expired.keys.len() >= WorkLimit::STEP.rows as usize || bytes >= MAX_KEY_BYTES {
                expired.complete = false;
                break;
            }
            let (row, _) = row?;
            let (_, owner, key) = keys::parse_ttl(&row)?;
            if owner == tenant {
                bytes += key.len();
                expired.keys.push(key.to_owned());
            }
        }
        Ok(expired)
    }

    /// Returns the time of the next sweep in Unix milliseconds, or `None` if nothing expires by `until_ms`. A past time means now.
    /// Uncounted records that expire at or before `scanned_ms` are ignored. Blocks.
    pub fn sweep_due(&self, scanned_ms: u64, until_ms: u64) -> Result<Option<u64>, StoreError> {
        if self.tables.expired > 0 || self.tables.has_uncounted() {
            return Ok(Some(self.tables.clock_ms));
        }
        let from = self.tables.ttl_counted.clone().max(keys::ttl_end(scanned_ms));
        let mut rows = self
            .reader
            .range(Keyspace::Ttl, keys::ttl_until(from, until_ms), Direction::Ascending);
        rows.next().map(|row| Ok(keys::parse_ttl(&row?.0)?.0)).transpose()
    }
}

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
        let mut record_keys = Vec::new();
        let mut bytes = 0;
        let mut until_ms = 0;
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
        if self.is_staged(tenant) {
            // A load that precedes the removal may add any tombstone that the source still has.
            next_ms = next_ms.min(cutoff.time_ms.saturating_add(1));
        }
        Ok(OldTombstones {
            keys: record_keys,
            until_ms,
            next_ms,
        })
    }
}
