//! The exact usage of tenants, and the warnings about their quotas.

use kvfleet_api::tenant::{
    TenantLimits, Used, bounds,
    policy::{Pressure, QuotaUse},
};
use kvfleet_crds::conditions::Reason;
use serde::Serialize;

use super::related::TenantSummary;
use crate::{metrics::Activity, output};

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

fn percent(quota: &QuotaUse) -> u64 {
    quota.used.saturating_mul(100) / quota.limit.max(1)
}

/// Returns the quota with the highest pressure, or `None` for a cache. `write_bytes` stands in for unknown limits on the size of a write.
fn fullest(tenant: &TenantSummary, write_bytes: u64) -> Option<QuotaUse> {
    let limits = match &tenant.limits {
        Some(limits) => limits.clone(),
        None if tenant.is_cache => return None,
        None => TenantLimits {
            quota_storage: tenant.storage_quota_bytes?,
            quota_keys: tenant.key_quota?,
            max_value_size: write_bytes.min(bounds::VALUE_SIZE_MAX),
            max_batch_size: write_bytes,
            ..TenantLimits::default()
        },
    };
    let used = Used {
        storage: tenant.storage_bytes?,
        keys: tenant.keys?,
    };
    let quotas = QuotaUse::of(&limits, used)?;
    quotas.into_iter().max_by_key(|quota| (quota.pressure(0), percent(quota)))
}

impl QuotaWarning {
    /// Returns `None` for a cache, which is full by design.
    pub fn of(tenant: &TenantSummary) -> Option<Self> {
        // The verdict depends on the limits of a write, which a Tenant's status lacks. It lies between the verdicts for the lowest and
        // the highest limits, and the operator's condition decides within that range. If the limits are known, the two are the same.
        let lowest = fullest(tenant, 0)?;
        let highest = fullest(tenant, bounds::BATCH_BYTES_MAX)?;
        let mut condition = match tenant.quota_pressure.as_deref() {
            None => Pressure::Normal,
            Some(reason) if reason == Reason::QUOTA_REACHED.as_str() => Pressure::Reached,
            Some(_) => Pressure::Near,
        };
        // The condition can be 30 seconds old, so it does not count if the tenant has since freed its quota.
        if tenant.usage_exact {
            condition = condition.min(highest.pressure(0));
        }

        let (quota, pressure) = if condition > lowest.pressure(0) {
            (highest, condition)
        } else {
            (lowest, lowest.pressure(0))
        };
        let (reason, state) = match pressure {
            Pressure::Normal => return None,
            Pressure::Near => (Reason::NEAR_QUOTA, "is near"),
            Pressure::Reached => (Reason::QUOTA_REACHED, "has reached"),
        };

        let is_early = lowest.pressure(0) == Pressure::Reached && percent(&quota) < 99;
        let cause = if is_early {
            ", and a record of its average size does not fit"
        } else {
            ""
        };
        let message = format!(
            "tenant {} {state} {}: {} of {} ({}%){cause}. Find what fills it with `kubectl kv du {}`, or raise the quota",
            tenant.name,
            quota.path,
            output::amount(quota.unit, quota.used),
            output::amount(quota.unit, quota.limit),
            percent(&quota),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verdict_is_the_operators_also_for_one_large_collection() {
        let known = || Some(TenantLimits::default());
        for (mebibytes, limits, condition, expected) in [
            (720, known(), None, None),
            (720, None, None, None),
            (930, known(), None, Some("NearQuota")),
            (1_020, None, None, Some("QuotaReached")),
            // The tenant has freed its quota since the operator wrote the condition.
            (720, None, Some("QuotaReached"), None),
            (930, None, Some("QuotaReached"), Some("NearQuota")),
        ] {
            let tenant = TenantSummary {
                storage_bytes: Some(mebibytes << 20),
                storage_quota_bytes: Some(1 << 30),
                keys: Some(1),
                key_quota: Some(1_000_000),
                usage_exact: true,
                limits,
                quota_pressure: condition.map(str::to_owned),
                ..TenantSummary::default()
            };
            assert_eq!(QuotaWarning::of(&tenant).map(|warning| warning.reason), expected, "{tenant:?}");
        }
    }

    #[test]
    fn condition_decides_if_the_limits_of_a_write_are_unknown() {
        let mut tenant = TenantSummary {
            storage_bytes: Some(810),
            storage_quota_bytes: Some(1_000),
            keys: Some(3),
            key_quota: Some(100),
            usage_exact: true,
            ..TenantSummary::default()
        };
        assert!(QuotaWarning::of(&tenant).is_none());

        tenant.quota_pressure = Some("QuotaReached".to_owned());
        assert!(QuotaWarning::of(&tenant).unwrap().message.contains("has reached quota.storage"));

        tenant.limits = Some(TenantLimits {
            quota_storage: 1_000,
            ..TenantLimits::default()
        });
        let message = QuotaWarning::of(&tenant).unwrap().message;
        assert!(
            message.contains("(81%), and a record of its average size does not fit."),
            "{message}"
        );
    }
}
