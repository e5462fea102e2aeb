//! Queries about expired records that have not been swept. Every scan is bounded, because the expiry index interleaves all tenants.

use super::View;
use crate::{
    state::{
        maintenance::WorkLimit,
        rows::{keys, usage::QuotaUsage},
        tenants::TenantId,
    },
    storage::{Direction, Keyspace, StoreError},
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

    /// Returns a tenant's quota usage at `now_ms`.
    ///
    /// Needs no I/O unless uncounted records may have expired. In that case it blocks while scanning up to 10,000 of them, across all
    /// tenants.
    pub(crate) fn quota_usage_at(&self, tenant: TenantId, now_ms: u64) -> Result<QuotaUsage, StoreError> {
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
