//! What is remembered of a Tenant between looks. It decides only which requests are made, and when.

use std::time::{Duration, Instant};

use kvfleet_crds::Tenant;

/// The least time between two writes of a Tenant's usage.
const MIN_USAGE_INTERVAL: Duration = Duration::from_secs(30);
/// How long the watch may take to bring back what was written. After a restore of etcd it never does.
const CACHE_SYNC_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub struct ReconcileState {
    pub usage_written: Option<Instant>,
    /// The resource version that the last write of status made, and when.
    pub status_written: Option<(u64, Instant)>,
    /// What is known of the Secret since its watch last reported a change.
    pub secret: CachedSecret,
    /// Whether the caches differed from the API server at the last look.
    pub caches_lag: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub enum CachedSecret {
    #[default]
    Unknown,
    Exists,
    /// It is the one with this hash.
    Hash(String),
}

impl ReconcileState {
    /// How long usage must not be written.
    pub fn usage_cooldown(&self, now: Instant) -> Option<Duration> {
        MIN_USAGE_INTERVAL.checked_sub(now.saturating_duration_since(self.usage_written?))
    }

    /// How long to wait at most, when the cache lacks the status that was written: a look now would write and announce it twice.
    pub fn cache_sync_delay(&self, tenant: &Tenant, now: Instant) -> Option<Duration> {
        let (written, written_at) = self.status_written?;
        let is_older = version(tenant)? < written;
        CACHE_SYNC_TIMEOUT.checked_sub(now.saturating_duration_since(written_at)).filter(|_| is_older)
    }
}

pub fn version(tenant: &Tenant) -> Option<u64> {
    tenant.metadata.resource_version.as_ref()?.parse().ok()
}
