//! What each tenant used and was allowed at the last survey of its cluster.
//!
//! In: surveys. Out: [`Figure`]s, at most one for each Tenant. Absent: clusters that cannot be asked: an old figure is not passed off as new.

use std::collections::HashMap;

use kvfleet_api::tenant::TenantStatus;

use crate::runtime::{key::Key, locked::Locked};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Figure {
    pub used_bytes: u64,
    pub used_keys: u64,
    pub quota_bytes: u64,
    pub quota_keys: u64,
    pub requests_per_second: u64,
}

impl Figure {
    pub fn of(stored: &TenantStatus) -> Self {
        let limits = &stored.config.limits;
        Figure {
            used_bytes: stored.usage.storage,
            used_keys: stored.usage.keys,
            quota_bytes: limits.quota_storage,
            quota_keys: limits.quota_keys,
            requests_per_second: limits.rate_limit.requests_per_second,
        }
    }
}

/// By cluster, and by the uid of the Tenant.
#[derive(Default)]
pub struct Figures(Locked<HashMap<Key, HashMap<String, Figure>>>);

impl Figures {
    pub fn replace(&self, cluster: &Key, figures: HashMap<String, Figure>) {
        self.0.lock().insert(cluster.clone(), figures);
    }

    pub fn forget(&self, cluster: &Key) {
        self.0.lock().remove(cluster);
    }

    pub fn get(&self, cluster: &Key, uid: Option<&str>) -> Option<Figure> {
        self.0.lock().get(cluster)?.get(uid?).copied()
    }
}
