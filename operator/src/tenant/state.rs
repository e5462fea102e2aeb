//! Per-Tenant state kept between reconciles. It affects only which requests are made, and when.

use std::time::{Duration, Instant};

use kvfleet_crds::Tenant;

/// Minimum interval between two writes of a Tenant's usage.
pub const MIN_USAGE_INTERVAL: Duration = Duration::from_secs(30);
/// Minimum interval before a decrease below 1% of the quota is written. A tenant that keeps emptying would otherwise be written constantly.
pub const SMALL_DECREASE_INTERVAL: Duration = Duration::from_secs(300);
/// Maximum wait for the watch to deliver the controller's own status write. After an etcd restore it never arrives.
const CACHE_SYNC_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for which a Tenant keeps its status while a move prevents its reconcile. Longer than any freeze.
const MOVE_GRACE_PERIOD: Duration = Duration::from_secs(90);

#[derive(Debug, Default)]
pub struct ReconcileState {
    pub usage_written: Option<Instant>,
    /// Resource version and time of the last status write.
    pub status_written: Option<(u64, Instant)>,
    /// State of the Secret, reset whenever its watch reports a change.
    pub secret: CachedSecret,
    /// Hash of the grants' Secrets while all are up to date. Reset together with `secret`.
    pub grant_secrets: Option<String>,
    /// Whether the caches differed from the API server in the last reconcile.
    pub caches_lag: bool,
    /// Start of the current run of reconciles that a move has prevented.
    pub moving_since: Option<Instant>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub enum CachedSecret {
    #[default]
    Unknown,
    Exists,
    /// The Secret's content has this hash.
    Hash(String),
}

impl ReconcileState {
    /// Records that a move has prevented this reconcile. Returns whether status should report it.
    pub fn is_move_overdue(&mut self, now: Instant) -> bool {
        now.saturating_duration_since(*self.moving_since.get_or_insert(now)) >= MOVE_GRACE_PERIOD
    }

    /// Returns the time until `interval` has passed since the last write of the usage.
    pub fn usage_cooldown(&self, interval: Duration, now: Instant) -> Option<Duration> {
        interval.checked_sub(now.saturating_duration_since(self.usage_written?))
    }

    /// Returns the remaining time to wait if the cache lacks the last status write. Reconciling now would repeat that write and its events.
    pub fn cache_sync_delay(&self, tenant: &Tenant, now: Instant) -> Option<Duration> {
        if !self.lacks_last_write(tenant) {
            return None;
        }
        let (_, written_at) = self.status_written?;
        CACHE_SYNC_TIMEOUT.checked_sub(now.saturating_duration_since(written_at))
    }

    pub fn lacks_last_write(&self, tenant: &Tenant) -> bool {
        version(tenant)
            .zip(self.status_written)
            .is_some_and(|(cached, (written, _))| cached < written)
    }
}

pub fn version(tenant: &Tenant) -> Option<u64> {
    tenant.metadata.resource_version.as_ref()?.parse().ok()
}
