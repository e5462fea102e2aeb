//! Evicts records from a full cache, coldest first, until a write fits.
//!
//! The leader chooses the candidates, because it tracks reads. `savepoint` restores the records evicted for a refused write.

use super::{Batch, Victims};
use crate::state::change::ChangeKind;
use crate::state::entries::refusal::ApplyError;
use crate::state::rows::record::StoredHeader;
use crate::state::tenants::{Tenant, TenantId};

impl Batch {
    /// Sets the eviction candidates for the current write. They must not include a key that the write refers to.
    pub(crate) fn set_victims(&mut self, keys: Vec<String>) {
        self.victims = Victims { keys, next: 0 };
    }

    /// Whether the current write has eviction candidates left.
    pub(crate) fn may_evict(&self) -> bool {
        self.victims.next < self.victims.keys.len()
    }

    /// Evicts the next candidate, or returns `false` if none remain. An expired or hidden record is removed as a sweep or reap would remove
    /// it.
    pub(crate) fn evict_next(&mut self, tenant: TenantId, now_ms: u64) -> Result<bool, ApplyError> {
        while let Some(key) = self.victims.keys.get(self.victims.next).cloned() {
            self.charge_eviction()?;
            self.victims.next += 1;
            let Some(record) = self.raw_record(tenant, &key)? else { continue };
            if record.is_expired(now_ms) || self.tables.ranges.hiding(tenant, &key, record.revision).is_some() {
                self.expire_record(tenant, &key, &record);
            } else {
                self.evict_record(tenant, &key, &record);
            }
            return Ok(true);
        }
        Ok(false)
    }

    /// Evicts candidates until the tenant is within its quotas. A tenant whose quota was lowered shrinks in steps.
    pub(crate) fn shrink(&mut self, tenant: &Tenant, now_ms: u64) -> Result<(), ApplyError> {
        while self.tables.quota_usage(tenant.id).exceeds(&tenant.config.limits) && self.evict_next(tenant.id, now_ms)? {}
        Ok(())
    }

    fn evict_record(&mut self, tenant: TenantId, key: &str, old: &StoredHeader) {
        self.next_revision();
        let timestamp_ms = self.tombstone_timestamp(tenant, old.timestamp_ms);
        self.remove(tenant, key, old, timestamp_ms);
        self.emit_removal(tenant, key, ChangeKind::Evict);
    }
}
