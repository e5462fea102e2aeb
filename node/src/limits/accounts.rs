//! Per-member limits on account requests and password attempts. They are separate from a tenant's data rate, so that neither starves the
//! other.

use std::{
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use quick_cache::unsync::Cache;
use tokio::time::Instant;

use crate::state::TenantId;

/// Requests per second of each bucket.
pub const ACCOUNT_RATE: u32 = 20;
/// Requests that a full bucket allows at once.
const BURST: u32 = 100;
/// Consecutive failures after which a name is throttled.
const FREE_FAILURES: u32 = 5;
/// Minimum time between attempts of a throttled name.
pub const ATTEMPT_INTERVAL: Duration = Duration::from_secs(10);
/// Failures are forgotten after this time without another.
const FAILURE_TTL: Duration = Duration::from_secs(15 * 60);
/// Capacity of each table; about 2 MiB when full. Entries in frequent use survive a flood of new ones.
const MAX_ENTRIES: usize = 8_192;

/// A rate limit bucket.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Bucket {
    /// The admin requests of a tenant, other than revocations.
    Manage(TenantId),
    /// The revocations and session requests of one subject, so that no credential can use up the rate that revoking it needs.
    Subject(TenantId, String),
    /// Logins, by the tenant's name, so that an unknown tenant behaves like an existing one.
    Login(String),
}

/// A tenant's name and a user's name, either of which may not exist.
pub type LoginName = (String, String);

struct Failures {
    count: u32,
    last: Instant,
}

pub struct AccountLimits {
    /// The time at which each bucket is full again.
    buckets: Mutex<Cache<Bucket, Instant>>,
    failures: Mutex<Cache<LoginName, Failures>>,
}

impl Default for AccountLimits {
    fn default() -> Self {
        AccountLimits {
            buckets: Mutex::new(Cache::new(MAX_ENTRIES)),
            failures: Mutex::new(Cache::new(MAX_ENTRIES)),
        }
    }
}

impl AccountLimits {
    /// Counts a request, or returns false if its bucket is empty.
    pub fn try_acquire(&self, bucket: Bucket) -> bool {
        let (now, cost) = (Instant::now(), Duration::from_secs(1) / ACCOUNT_RATE);
        let mut buckets = lock(&self.buckets);
        let full_at = buckets.get(&bucket).map_or(now, |full_at| now.max(*full_at)) + cost;
        let is_allowed = full_at <= now + cost * BURST;
        if is_allowed {
            buckets.insert(bucket, full_at);
        }
        is_allowed
    }

    /// Returns whether a password may be tried now. A throttled name spends its attempt here, so concurrent requests get only one.
    pub fn try_attempt(&self, name: &LoginName) -> bool {
        let mut table = lock(&self.failures);
        let Some(mut failures) = table
            .get_mut(name)
            .filter(|failures| failures.is_recent() && failures.count >= FREE_FAILURES)
        else {
            return true;
        };
        let is_allowed = failures.last.elapsed() >= ATTEMPT_INTERVAL;
        if is_allowed {
            failures.last = Instant::now();
        }
        is_allowed
    }

    pub fn record_failure(&self, name: LoginName) {
        let mut table = lock(&self.failures);
        let earlier = table
            .get(&name)
            .filter(|failures| failures.is_recent())
            .map_or(0, |failures| failures.count);
        let (count, last) = (earlier.saturating_add(1), Instant::now());
        table.insert(name, Failures { count, last });
    }

    pub fn record_success(&self, name: &LoginName) {
        lock(&self.failures).remove(name);
    }
}

impl Failures {
    fn is_recent(&self) -> bool {
        self.last.elapsed() < FAILURE_TTL
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn bucket_allows_its_burst_and_then_its_rate() {
        let limits = AccountLimits::default();
        let allowed = |bucket: Bucket| (0..1_000).filter(|_| limits.try_acquire(bucket.clone())).count();
        assert_eq!(allowed(Bucket::Manage(TenantId(1))), 100);
        advance(Duration::from_secs(1)).await;
        assert_eq!(allowed(Bucket::Manage(TenantId(1))), 20);
        assert_eq!(allowed(Bucket::Subject(TenantId(1), "grant:ops".into())), 100);
    }

    #[tokio::test(start_paused = true)]
    async fn name_gets_one_attempt_per_interval_after_five_failures() {
        let limits = AccountLimits::default();
        let name = ("acme".to_owned(), "ada".to_owned());
        for _ in 0..5 {
            assert!(limits.try_attempt(&name));
            limits.record_failure(name.clone());
        }
        assert!(!limits.try_attempt(&name));
        assert!(limits.try_attempt(&("acme".to_owned(), "bob".to_owned())));
        advance(ATTEMPT_INTERVAL).await;
        assert_eq!([limits.try_attempt(&name), limits.try_attempt(&name)], [true, false]);
        limits.record_success(&name);
        assert!(limits.try_attempt(&name));
    }
}
