//! Caches each tenant's usage and limits from the last resync of its cluster. An unreachable cluster's entries are dropped, so that stale
//! values are not reported.

use std::collections::HashMap;

use kvfleet_api::tenant::TenantReport;

use crate::runtime::{key::Key, locked::Locked};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TenantStats {
    pub used_bytes: u64,
    pub used_keys: u64,
    pub quota_bytes: u64,
    pub quota_keys: u64,
    pub requests_per_second: u64,
}

impl TenantStats {
    pub fn of(stored: &TenantReport) -> Self {
        let limits = &stored.config.limits;
        TenantStats {
            used_bytes: stored.usage.storage,
            used_keys: stored.usage.keys,
            quota_bytes: limits.quota_storage,
            quota_keys: limits.quota_keys,
            requests_per_second: limits.rate_limit.requests_per_second,
        }
    }
}

/// Keyed by cluster and Tenant uid.
#[derive(Default)]
pub struct StatsCache(Locked<HashMap<Key, HashMap<String, TenantStats>>>);

impl StatsCache {
    pub fn replace(&self, cluster: &Key, stats: HashMap<String, TenantStats>) {
        self.0.lock().insert(cluster.clone(), stats);
    }

    pub fn forget(&self, cluster: &Key) {
        self.0.lock().remove(cluster);
    }

    pub fn get(&self, cluster: &Key, uid: Option<&str>) -> Option<TenantStats> {
        self.0.lock().get(cluster)?.get(uid?).copied()
    }
}
