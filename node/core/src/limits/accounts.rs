//! Per-member limits on account requests and password attempts. They are separate from a tenant's data rate, so that neither starves the
//! other.

use std::{
    hash::{BuildHasher, RandomState},
    time::Duration,
};

use kvfleet_api::account::Secret;
use quick_cache::unsync::Cache;
use tokio::time::Instant;

use crate::{
    locked::Locked,
    state::{TenantId, accounts::PasswordHash},
};

/// Requests per second of each bucket.
pub const ACCOUNT_RATE: u32 = 20;
/// Requests that a full bucket allows at once.
const BURST: u32 = 100;
/// Different wrong passwords after which a name is throttled.
const FREE_FAILURES: usize = 5;
/// Wrong passwords of one name whose repetition is recognized.
const MAX_REMEMBERED: usize = 16;
/// Minimum time between attempts of a throttled name.
pub const ATTEMPT_INTERVAL: Duration = Duration::from_secs(10);
/// Failures are forgotten after this time without another.
const FAILURE_TTL: Duration = Duration::from_secs(15 * 60);
/// Capacity of each table; about 3 MiB when full. Entries in frequent use survive a flood of new ones.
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

/// One try of a password.
pub struct Attempt {
    name: LoginName,
    /// Keyed digests of the user's stored hash and of the password. The second is too short to identify a password.
    stored: u64,
    password: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AttemptVerdict {
    Allowed,
    /// The password has already failed. It spends no attempt, so that a client with an old password cannot lock its user out.
    KnownWrong,
    Throttled,
}

struct Failures {
    /// The failures count only against this stored hash, so a new password clears them on every member.
    stored: u64,
    passwords: Vec<u32>,
    last: Instant,
}

pub struct AccountLimits {
    /// The time at which each bucket is full again.
    buckets: Locked<Cache<Bucket, Instant>>,
    failures: Locked<Cache<LoginName, Failures>>,
    digest_key: RandomState,
}

impl Default for AccountLimits {
    fn default() -> Self {
        AccountLimits {
            buckets: Locked::new(Cache::new(MAX_ENTRIES)),
            failures: Locked::new(Cache::new(MAX_ENTRIES)),
            digest_key: RandomState::new(),
        }
    }
}

impl AccountLimits {
    /// Counts a request, or returns false if its bucket is empty.
    pub fn try_acquire(&self, bucket: Bucket) -> bool {
        let now = Instant::now();
        let cost = Duration::from_secs(1) / ACCOUNT_RATE;
        let mut buckets = self.buckets.lock();
        let full_at = buckets.get(&bucket).map_or(now, |full_at| now.max(*full_at)) + cost;
        let is_allowed = full_at <= now + cost * BURST;
        if is_allowed {
            buckets.insert(bucket, full_at);
        }
        is_allowed
    }

    /// Describes a try of `password`. `stored` is `None` if the user does not exist.
    pub fn attempt(&self, name: LoginName, password: &Secret, stored: Option<&PasswordHash>) -> Attempt {
        Attempt {
            stored: self.digest_key.hash_one(stored.map(|hash| &hash.0)),
            password: self.digest_key.hash_one((&name, password.expose())) as u32,
            name,
        }
    }

    /// Decides whether the password is verified now. A throttled name spends its attempt here, so concurrent requests get only one.
    pub fn check_attempt(&self, attempt: &Attempt) -> AttemptVerdict {
        let mut table = self.failures.lock();
        let Some(mut failures) = table.get_mut(&attempt.name).filter(|failures| failures.apply_to(attempt)) else {
            return AttemptVerdict::Allowed;
        };
        // This comes first, or the response would let anyone test guesses against the user's typing errors at full speed.
        if failures.passwords.len() >= FREE_FAILURES && failures.last.elapsed() < ATTEMPT_INTERVAL {
            return AttemptVerdict::Throttled;
        }
        if failures.passwords.contains(&attempt.password) {
            return AttemptVerdict::KnownWrong;
        }
        failures.last = Instant::now();
        AttemptVerdict::Allowed
    }

    pub fn record_failure(&self, attempt: Attempt) {
        let mut table = self.failures.lock();
        let earlier = table.get(&attempt.name).filter(|failures| failures.apply_to(&attempt));
        let others = earlier
            .iter()
            .flat_map(|failures| &failures.passwords)
            .filter(|other| **other != attempt.password);
        let passwords = [&attempt.password]
            .into_iter()
            .chain(others)
            .take(MAX_REMEMBERED)
            .copied()
            .collect();
        let stored = attempt.stored;
        let last = Instant::now();
        table.insert(attempt.name, Failures { stored, passwords, last });
    }

    pub fn record_success(&self, attempt: &Attempt) {
        self.failures.lock().remove(&attempt.name);
    }
}

impl Failures {
    fn apply_to(&self, attempt: &Attempt) -> bool {
        self.stored == attempt.stored && self.last.elapsed() < FAILURE_TTL
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::{AttemptVerdict::*, *};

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
        let attempt = |user: &str, guess: u32| limits.attempt(("acme".to_owned(), user.to_owned()), &guess.to_string().into(), None);
        let check = |guess| limits.check_attempt(&attempt("ada", guess));
        for guess in 0..5 {
            assert_eq!(check(guess), Allowed);
            limits.record_failure(attempt("ada", guess));
        }
        assert_eq!([0, 5].map(check), [Throttled; 2]);
        assert_eq!(limits.check_attempt(&attempt("bob", 0)), Allowed);
        advance(ATTEMPT_INTERVAL).await;
        assert_eq!([0, 0, 5, 6].map(check), [KnownWrong, KnownWrong, Allowed, Throttled]);
        limits.record_success(&attempt("ada", 5));
        assert_eq!(check(6), Allowed);
    }
}
