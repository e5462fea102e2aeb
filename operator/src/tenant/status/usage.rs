//! Rounds a tenant's usage for its status, so that traffic does not cause constant writes.

use kvfleet_api::tenant as api;
use kvfleet_crds::{quantity::Quantity, tenant::TenantUsage};

/// Returns the usage that status should show. `recorded` is the one that it shows now.
pub fn rounded(stored: &api::TenantReport, recorded: Option<&TenantUsage>) -> TenantUsage {
    let limits = &stored.config.limits;
    let recorded_bytes = recorded.and_then(|usage| usage.storage.bytes().ok());
    let bytes = in_steps(stored.usage.storage, limits.quota_storage, recorded_bytes);
    let percent = u128::from(stored.usage.storage) * 100 / u128::from(limits.quota_storage.max(1));

    TenantUsage {
        storage: Quantity::approximate(bytes),
        keys: in_steps(stored.usage.keys, limits.quota_keys, recorded.map(|usage| usage.keys)),
        storage_percent: u32::try_from(percent).unwrap_or(u32::MAX),
    }
}

/// Rounds down to steps of 1% of the quota. Below the first step, keeps the recorded value until the usage has doubled or halved.
fn in_steps(used: u64, quota: u64, recorded: Option<u64>) -> u64 {
    let step = (quota / 100).max(1);
    if used >= step {
        return used / step * step;
    }

    let is_close = |recorded: &u64| *recorded < step && used < recorded.saturating_mul(2) && *recorded < used.saturating_mul(2);
    recorded.filter(is_close).unwrap_or(used)
}

/// Whether the usage falls while the storage is below 1% of the quota. A queue or a set of locks does that all the time.
pub fn is_small_decrease(old: &TenantUsage, new: &TenantUsage) -> bool {
    let bytes = |usage: &TenantUsage| usage.storage.bytes().unwrap_or(0);
    old.storage_percent == 0 && bytes(new) <= bytes(old) && new.keys <= old.keys
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tenant::fixtures::stored_tenant;

    fn show(quota: u64, storage: u64, keys: u64, recorded: Option<&TenantUsage>) -> TenantUsage {
        let mut stored = stored_tenant();
        stored.config.limits.quota_storage = quota;
        stored.usage = api::Used { storage, keys };
        rounded(&stored, recorded)
    }

    #[test]
    fn usage_below_one_percent_follows_in_factors_of_two_and_is_zero_only_without_records() {
        let mut recorded = None;
        for (storage, keys, expected) in [
            (0, 0, ("0", 0)),
            (13, 1, ("13", 1)),
            (25, 1, ("13", 1)),
            (26, 2, ("26", 2)),
            (14, 3, ("26", 2)),
            (5_000, 300, ("4.88Ki", 300)),
            (9_000, 151, ("4.88Ki", 300)),
            (13, 150, ("13", 150)),
            (0, 0, ("0", 0)),
        ] {
            let usage = show(1 << 30, storage, keys, recorded.as_ref());
            assert_eq!((usage.storage.as_str(), usage.keys), expected);
            recorded = Some(usage);
        }
    }

    #[test]
    fn storage_is_readable() {
        assert_eq!(show(20 << 20, 10_100_000, 1, None).storage.as_str(), "9.6Mi");
        assert_eq!(show(20 << 20, 20 << 20, 1, None).storage.as_str(), "20Mi");
    }

    #[test]
    fn unchanged_usage_settles_in_status() {
        for quota in [1_000, 150_000, 20 << 20, 1 << 30, 3 << 40] {
            let step = quota / 100;
            for storage in (0..50).map(|shift| 3 << shift).chain([step - 1, step, step + 1, quota]) {
                let first = show(quota, storage, 1, None);
                assert_eq!(show(quota, storage, 1, Some(&first)), first, "{storage} of {quota}");
            }
        }
    }
}
