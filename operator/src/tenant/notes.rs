//! What is remembered of a Tenant between looks. It decides only which requests are made, and when.

use std::time::{Duration, Instant};

use kvfleet_crds::Tenant;

/// The least time between two writes of a Tenant's usage.
const USAGE_PERIOD: Duration = Duration::from_secs(30);
/// How long the watch may take to bring back what was written. After a restore of etcd it never does.
const ECHO: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub struct Notes {
    pub usage_written: Option<Instant>,
    /// The resource version that the last write of status made, and when.
    pub status_written: Option<(u64, Instant)>,
    /// What is known of the Secret since its watch last reported a change.
    pub secret: KnownSecret,
    /// Whether the caches differed from the API server at the last look.
    pub caches_lag: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub enum KnownSecret {
    #[default]
    Nothing,
    Exists,
    /// It is the one with this hash.
    Holds(String),
}

impl Notes {
    /// How long usage must not be written.
    pub fn usage_rests(&self, now: Instant) -> Option<Duration> {
        USAGE_PERIOD.checked_sub(now.saturating_duration_since(self.usage_written?))
    }

    /// How long to wait at most, when the cache lacks the status that was written: a look now would write and announce it twice.
    pub fn awaits_echo(&self, tenant: &Tenant, now: Instant) -> Option<Duration> {
        let (written, when) = self.status_written?;
        let is_older = version(tenant)? < written;
        ECHO.checked_sub(now.saturating_duration_since(when)).filter(|_| is_older)
    }
}

pub fn version(tenant: &Tenant) -> Option<u64> {
    tenant.metadata.resource_version.as_ref()?.parse().ok()
}
