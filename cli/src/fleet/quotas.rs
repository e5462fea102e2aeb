//! The exact usage of tenants, and the warnings about their quotas.

use kvfleet_crds::conditions::Reason;
use serde::Serialize;

use super::{page::number, related::TenantSummary};
use crate::{metrics::Activity, output};

const NEAR_PERCENT: u64 = 90;
const REACHED_PERCENT: u64 = 99;
/// The operator warns earlier about a quota that a few large writes would fill, but not below this.
const MIN_PRESSURE_PERCENT: u64 = 70;

/// A tenant that is near or at a quota.
#[derive(Clone, Debug, Serialize)]
pub struct QuotaWarning {
    pub tenant: String,
    /// `NearQuota` or `QuotaReached`, as in the condition QuotaPressure.
    pub reason: &'static str,
    pub message: String,
}

/// Replaces the rounded usage of a Tenant's status with the exact one, if a member of its shard has reported that.
pub fn set_exact_usage(tenant: &mut TenantSummary, activity: &Activity) {
    // During a move, the other shard has an incomplete copy.
    let own_shard = activity.reports.iter().filter(|report| Some(report.shard) == tenant.shard);
    let found = own_shard.filter_map(|report| {
        let usage = report.usage.iter().find(|usage| tenant.uids.contains(&usage.tenant.uid))?;
        Some((report.is_leader, usage))
    });
    if let Some((_, usage)) = found.max_by_key(|(is_leader, _)| *is_leader) {
        tenant.storage_bytes = Some(usage.storage);
        tenant.keys = Some(usage.keys);
        tenant.usage_exact = true;
    }
}

/// Returns the warnings, those about a full quota first.
pub fn warnings<'a>(tenants: impl IntoIterator<Item = &'a TenantSummary>) -> Vec<QuotaWarning> {
    let mut warnings: Vec<_> = tenants.into_iter().filter_map(QuotaWarning::of).collect();
    warnings.sort_by_key(|warning| !warning.is_reached());
    warnings
}

/// The use of one quota.
struct QuotaUsage {
    field: &'static str,
    used: u64,
    limit: u64,
    /// The usage that a record of the tenant's average size adds.
    record: u64,
    format: fn(u64) -> String,
}

impl QuotaUsage {
    fn percent(&self) -> u64 {
        self.used.saturating_mul(100) / self.limit.max(1)
    }

    /// Writes are refused before the last byte is used.
    fn is_reached(&self) -> bool {
        let is_record_refused = self.used.saturating_add(self.record) > self.limit;
        self.percent() >= REACHED_PERCENT || (is_record_refused && self.percent() >= MIN_PRESSURE_PERCENT)
    }
}

impl QuotaWarning {
    /// Returns `None` for a cache, which is full by design.
    pub fn of(tenant: &TenantSummary) -> Option<Self> {
        if tenant.is_cache {
            return None;
        }

        let storage = QuotaUsage {
            field: "quota.storage",
            used: tenant.storage_bytes?,
            limit: tenant.storage_quota_bytes?,
            record: tenant.storage_bytes?.checked_div(tenant.keys?).unwrap_or(0).max(1),
            format: output::bytes,
        };
        let keys = QuotaUsage {
            field: "quota.keys",
            used: tenant.keys?,
            limit: tenant.key_quota?,
            record: 1,
            format: number,
        };
        let fuller = [storage, keys]
            .into_iter()
            .max_by_key(|usage| (usage.is_reached(), usage.percent()))?;

        // The condition can be 30 seconds old, so it does not count if the tenant has since freed much of its quota.
        let is_outdated = tenant.usage_exact && fuller.percent() < MIN_PRESSURE_PERCENT;
        let condition = tenant.quota_pressure.as_deref().filter(|_| !is_outdated);
        let (reason, state) = if fuller.is_reached() || condition == Some(Reason::QUOTA_REACHED.as_str()) {
            (Reason::QUOTA_REACHED, "has reached")
        } else if fuller.percent() >= NEAR_PERCENT || condition.is_some() {
            (Reason::NEAR_QUOTA, "is near")
        } else {
            return None;
        };

        let message = format!(
            "tenant {} {state} {}: {} of {} ({}%). Find what fills it with `kubectl kv du {}`, or raise the quota",
            tenant.name,
            fuller.field,
            (fuller.format)(fuller.used),
            (fuller.format)(fuller.limit),
            fuller.percent(),
            tenant.flags(),
        );
        Some(QuotaWarning {
            tenant: tenant.name.clone(),
            reason: reason.as_str(),
            message,
        })
    }

    pub fn is_reached(&self) -> bool {
        self.reason == Reason::QUOTA_REACHED.as_str()
    }
}
