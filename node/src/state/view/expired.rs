//! What readers see of records that have expired and are still there. In: a view, and a moment. Out: what a tenant uses, its records that wait
//! for a sweep, and when one is due. Absent: the sweeps. Every look is bounded: the expired records of all tenants lie mixed.

use super::View;
use crate::{
    state::{keys, maintenance::WorkLimit, tenants::TenantId, usage::QuotaUsage},
    storage::{Direction, Keyspace, StoreError},
};

/// How many expired records are looked at for one tenant's usage: some 10 ms.
const MAX_USAGE_ROWS: usize = 10_000;
/// How many are searched for those of one tenant: some 100 ms.
const MAX_SEARCH_ROWS: usize = 100_000;
/// Rows of other tenants that a search for an unrecorded expiry skips before it assumes one.
const MAX_SKIPPED_ROWS: usize = 256;
/// Keys for one sweep together, about.
const MAX_KEY_BYTES: usize = 64 << 10;

/// Records of one tenant that wait for a sweep.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpiredKeys {
    /// Their keys.
    pub keys: Vec<String>,
    /// Whether there are no others.
    pub complete: bool,
}

impl View {
    /// Whether any record may have expired after this view's stamp and by `now_ms`. From memory.
    pub fn may_have_unrecorded_expiry(&self, now_ms: u64) -> bool {
        now_ms > self.tables.clock_ms && self.tables.next_expiry_ms <= now_ms
    }

    /// Whether a record of this tenant has expired after this view's stamp and by `now_ms`; also true when more than 256 records of other
    /// tenants have. Blocks.
    ///
    /// # Errors
    /// Those of the store.
    pub fn has_unrecorded_expiry(&self, tenant: TenantId, now_ms: u64) -> Result<bool, StoreError> {
        let unrecorded = keys::ttl_until(keys::ttl_end(self.tables.clock_ms), self.effective_time(now_ms));
        for (skipped, row) in self.reader.range(Keyspace::Ttl, unrecorded, Direction::Ascending).enumerate() {
            if skipped == MAX_SKIPPED_ROWS || keys::parse_ttl(&row?.0)?.1 == tenant {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// What the tenant has at this moment, for its quotas.
    ///
    /// From memory, unless expired records are left uncounted: then up to 10,000 of them, of all tenants, are read, and it blocks on
    /// the store.
    ///
    /// # Errors
    /// Those of the store.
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

    /// The same as far as it has been counted, from memory: records that have expired in the last moments, or together with very many
    /// others, may be among the keys.
    pub(crate) fn quota_usage(&self, tenant: TenantId) -> QuotaUsage {
        self.tables.quota_usage(tenant)
    }

    /// Keys of a tenant's records that are expired and not swept, earliest first: as many as one `SweepTenant` takes. Looks at up to
    /// 100,000 expired records of all tenants, which lie mixed. Blocks.
    ///
    /// # Errors
    /// Those of the store.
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

    /// When a sweep is due, Unix milliseconds: a moment that has passed means now; none when nothing expires until `until_ms`. What expires
    /// up to `looked_ms` is left out, if it is not counted. Blocks.
    ///
    /// # Errors
    /// Those of the store.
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
