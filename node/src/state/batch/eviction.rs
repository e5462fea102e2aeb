//! Room in a full cache. In: the records that a write may remove, coldest first. Out: one of them less, again and again, until the write fits.
//! Absent: which they are (the leader has chosen them: it knows what is read), and the taking back of what a refused write has removed
//! (`savepoint`).

use super::{Batch, write_state::Victims};
use crate::state::change::ChangeKind;
use crate::state::record::StoredHeader;
use crate::state::refusal::ApplyError;
use crate::state::tenants::Tenant;
use crate::state::tenants::TenantId;

impl Batch {
    /// From here on, until the next write begins, these records may go. None of them may be one that the write names.
    pub(crate) fn set_victims(&mut self, keys: Vec<String>) {
        self.victims = Victims { keys, next: 0 };
    }

    /// Whether a record may be removed for the write under way.
    pub(crate) fn may_evict(&self) -> bool {
        self.victims.next < self.victims.keys.len()
    }

    /// Removes the next record that the write may remove; false when there is none. One that no
    /// reader sees any more goes as it would have later.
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

    /// Removes such records until the tenant is within its quotas: one whose quota was lowered shrinks in steps.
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
