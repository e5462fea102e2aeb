//! Decides whether a tenant is near a quota or has reached it. The operator and the plugin both report this verdict.
//!
//! A write is refused as soon as it does not fit, so the storage thresholds also depend on the size of the tenant's writes.

use serde::{Deserialize, Serialize};

use crate::{limits::TenantLimits, unit::Unit};

/// The usage counters of one tenant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Used {
    /// Bytes of keys, values and metadata.
    pub storage: u64,
    /// Number of records, excluding expired ones.
    pub keys: u64,
}

/// The level of pressure on a quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pressure {
    /// There is enough free space.
    Normal,
    /// A large write may be refused.
    Near,
    /// A typical write may be refused.
    Reached,
}

/// The use of one of the two quotas.
#[derive(Clone, Copy, Debug)]
pub struct QuotaUse {
    /// The field in a Tenant.
    pub path: &'static str,
    /// The unit of `limit` and `used`.
    pub unit: Unit,
    /// The quota.
    pub limit: u64,
    /// The amount in use.
    pub used: u64,
    /// The free amount at or below which [`Pressure::Near`] begins.
    near_at: u64,
    /// The free amount at or below which [`Pressure::Reached`] begins.
    reached_at: u64,
}

impl QuotaUse {
    /// Returns the use of the storage quota and of the key quota. Returns `None` for a cache, which evicts records at its quota.
    ///
    /// Both are near at 90%, and reached at 99%. Storage is also near from 75% if the largest allowed write does not fit. It is also
    /// reached if a record of the average size does not fit.
    pub fn of(limits: &TenantLimits, used: Used) -> Option<[QuotaUse; 2]> {
        if limits.evicts() {
            return None;
        }

        // A paged collection is one key of any size, but it grows by smaller writes.
        let average_record = (used.storage / used.keys.max(1)).min(limits.max_value_size);
        let largest_write = limits.max_batch_size.max(limits.max_value_size);
        let storage = QuotaUse {
            path: "quota.storage",
            unit: Unit::Bytes,
            limit: limits.quota_storage,
            used: used.storage,
            near_at: largest_write.clamp(limits.quota_storage / 10, limits.quota_storage / 4),
            reached_at: average_record.saturating_sub(1).max(limits.quota_storage / 100),
        };
        let keys = QuotaUse {
            path: "quota.keys",
            unit: Unit::Count,
            limit: limits.quota_keys,
            used: used.keys,
            near_at: limits.quota_keys / 10,
            reached_at: limits.quota_keys / 100,
        };
        Some([storage, keys])
    }

    /// Returns the verdict. `margin` is added to the usage, with which the operator delays the end of a level.
    pub fn pressure(&self, margin: u64) -> Pressure {
        let free = self.limit.saturating_sub(self.used).saturating_sub(margin);
        if self.used == 0 {
            Pressure::Normal
        } else if free <= self.reached_at {
            Pressure::Reached
        } else if free <= self.near_at {
            Pressure::Near
        } else {
            Pressure::Normal
        }
    }
}
