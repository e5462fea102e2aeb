//! Per-tenant rate limits for requests and bytes.
//!
//! Each member counts the requests that it receives, and the leader also counts those forwarded to it. The leader's count is therefore the
//! tenant's total. A follower's count keeps a tenant from filling the forwarding path with requests that the leader would reject. Local
//! reads and renewals use separate buckets.
//!
//! The buckets do not use `governor`. Adapting that crate to combined request and byte limits, limit changes at run time, rejections by
//! another member and simulated time takes more code than the algorithm itself.

mod bucket;
mod table;
#[cfg(test)]
mod tests;

use std::{
    fmt,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use bucket::{Bucket, SECOND};
use kvfleet_api::tenant::RateLimit;
use table::TenantTable;
use tokio::time::Instant;

use crate::state::TenantId;

/// Selects the buckets that a request counts against.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RateScope {
    /// Requests that go through the leader.
    Leader,
    /// Local reads, which only this member counts.
    Local,
    /// Renewals that the other buckets have rejected, which only this member counts.
    Renewal,
}

/// The tenant has exceeded its rate limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RateExceeded {
    /// Time until the next request is allowed.
    pub retry_after: Duration,
}

/// The rate limit allowed only some of the requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PartialGrant {
    /// Number of requests that were allowed and counted.
    pub(crate) granted: u64,
    /// The rejection for the remaining requests.
    pub(crate) exceeded: RateExceeded,
}

/// A tenant's remaining allowance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RateStatus {
    pub limit: RateLimit,
    pub requests: BucketStatus,
    /// `None` if bytes are not limited.
    pub bytes: Option<BucketStatus>,
}

impl RateStatus {
    /// Returns the time until the next request is allowed.
    pub fn retry_after(&self) -> Duration {
        let empty = [Some(self.requests), self.bytes]
            .into_iter()
            .flatten()
            .filter(|bucket| bucket.remaining == 0);
        empty.map(|bucket| bucket.reset_in).max().unwrap_or_default()
    }
}

/// The remaining allowance of one bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BucketStatus {
    pub remaining: u64,
    /// Time until the next unit is available if none remains, and otherwise until the bucket is full.
    pub reset_in: Duration,
}

/// One tenant's buckets, aligned so that tenants do not share a cache line.
#[derive(Default)]
#[repr(align(64))]
struct Account {
    leader: Buckets,
    local: Buckets,
    renewal: Buckets,
    /// Bytes of reads that have not been reported to the leader.
    unreported: AtomicU64,
}

#[derive(Default)]
struct Buckets {
    requests: Bucket,
    bytes: Bucket,
}

/// The rate limit buckets of all tenants on one member.
pub struct RateLimiter {
    started: Instant,
    accounts: TenantTable<Account>,
}

impl RateLimiter {
    /// Creates a limiter whose buckets are all full.
    pub(crate) fn new() -> Self {
        RateLimiter {
            started: Instant::now(),
            accounts: TenantTable::new(),
        }
    }

    /// Counts one request if the limit allows it.
    pub fn try_acquire(&self, tenant: TenantId, limit: &RateLimit, scope: RateScope) -> Result<(), RateExceeded> {
        self.try_acquire_many(tenant, limit, scope, 1).map_err(|partial| partial.exceeded)
    }

    /// Counts as many of `count` requests as the limit allows. Fails if that is not all of them.
    pub(crate) fn try_acquire_many(&self, tenant: TenantId, limit: &RateLimit, scope: RateScope, count: u64) -> Result<(), PartialGrant> {
        let Some(buckets) = self.buckets(tenant, scope) else {
            return Ok(());
        };
        let now = self.now();
        buckets.configure(now, limit);
        let debt = buckets.bytes.debt(now);
        if buckets.bytes.is_enabled() && debt >= SECOND {
            let exceeded = RateExceeded::until_below(debt, SECOND);
            return Err(PartialGrant { granted: 0, exceeded });
        }
        let cost = cost(limit);
        let capacity = capacity(limit);
        let granted = buckets.requests.acquire(now, cost, capacity, count);
        if granted == count {
            return Ok(());
        }
        let exceeded = RateExceeded::until_below(buckets.requests.debt(now), capacity - cost);
        Err(PartialGrant { granted, exceeded })
    }

    /// Counts received or sent bytes, if the tenant has a byte limit.
    pub fn charge_bytes(&self, tenant: TenantId, scope: RateScope, bytes: u64) {
        if let Some(buckets) = self.buckets(tenant, scope)
            && buckets.bytes.is_enabled()
        {
            buckets.bytes.charge(self.now(), bytes);
        }
    }

    /// Like `charge_bytes`, but also works for a tenant whose buckets have not been configured yet.
    pub(crate) fn charge_with_limit(&self, tenant: TenantId, limit: &RateLimit, scope: RateScope, bytes: u64) {
        if limit.bytes_per_second.is_some()
            && let Some(buckets) = self.buckets(tenant, scope)
        {
            let now = self.now();
            buckets.configure(now, limit);
            buckets.bytes.charge(now, bytes);
        }
    }

    /// Applies a rejection by the leader to the local buckets.
    pub(crate) fn apply_rejection(&self, tenant: TenantId, limit: &RateLimit, exceeded: RateExceeded) {
        let Some(buckets) = self.buckets(tenant, RateScope::Leader) else {
            return;
        };
        let wait = u64::try_from(exceeded.retry_after.as_nanos()).unwrap_or(u64::MAX);
        // The request limit never causes a wait longer than one request's cost, so a longer wait is due to the byte limit.
        let (bucket, max_debt) = if wait > cost(limit) && buckets.bytes.is_enabled() {
            (&buckets.bytes, SECOND)
        } else {
            (&buckets.requests, capacity(limit) - cost(limit))
        };
        bucket.raise_to(self.now().saturating_add(max_debt.saturating_add(wait)));
    }

    /// Accumulates up to `max` bytes to report with the next call to the leader. The local bucket has counted all of them already, and the
    /// cap keeps a late report from blocking the tenant for a long time.
    pub(crate) fn defer_bytes(&self, tenant: TenantId, bytes: u64, max: u64) {
        if let Some(account) = self.accounts.get(tenant) {
            let _ = account
                .unreported
                .try_update(Relaxed, Relaxed, |bytes_so_far| Some(bytes_so_far.saturating_add(bytes).min(max)));
        }
    }

    /// Returns the deferred bytes and resets them to zero.
    pub(crate) fn take_deferred(&self, tenant: TenantId) -> u64 {
        self.accounts.get(tenant).map_or(0, |account| account.unreported.swap(0, Relaxed))
    }

    /// Checks whether a byte limit is in effect for the tenant.
    pub(crate) fn limits_bytes(&self, tenant: TenantId, scope: RateScope) -> bool {
        self.buckets(tenant, scope).is_some_and(|buckets| buckets.bytes.is_enabled())
    }

    /// Returns the tenant's remaining allowance.
    pub fn status(&self, tenant: TenantId, limit: &RateLimit, scope: RateScope) -> RateStatus {
        let now = self.now();
        let buckets = self.buckets(tenant, scope);
        let debt = |select: fn(&Buckets) -> &Bucket| buckets.map_or(0, |buckets| select(buckets).debt(now));
        let cost = cost(limit);
        let capacity = capacity(limit);
        let debts = (debt(|buckets| &buckets.requests), debt(|buckets| &buckets.bytes));
        RateStatus {
            limit: *limit,
            requests: BucketStatus::new(debts.0, capacity, cost, capacity.saturating_sub(debts.0) / cost),
            bytes: limit.bytes_per_second.map(|rate| {
                let free = u128::from(SECOND.saturating_sub(debts.1)) * u128::from(rate) / u128::from(SECOND);
                BucketStatus::new(debts.1, SECOND, 0, u64::try_from(free).unwrap_or(u64::MAX))
            }),
        }
    }

    fn buckets(&self, tenant: TenantId, scope: RateScope) -> Option<&Buckets> {
        let account = self.accounts.get(tenant)?;
        Some(match scope {
            RateScope::Leader => &account.leader,
            RateScope::Local => &account.local,
            RateScope::Renewal => &account.renewal,
        })
    }

    fn now(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }
}

impl BucketStatus {
    /// `free` is the number of remaining units, and `cost` the cost of one more.
    fn new(debt: u64, capacity: u64, cost: u64, free: u64) -> Self {
        let reset_in = if free > 0 { debt } else { debt.saturating_sub(capacity - cost) };
        BucketStatus {
            remaining: free,
            reset_in: Duration::from_nanos(reset_in),
        }
    }
}

impl Buckets {
    fn configure(&self, now: u64, limit: &RateLimit) {
        self.requests.configure(now, limit.requests_per_second.max(1), capacity(limit));
        self.bytes.configure(now, limit.bytes_per_second.unwrap_or(0), SECOND);
    }
}

impl fmt::Display for RateExceeded {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "the tenant sends more than its rate limit: retry in {} ms; send fewer requests, put many operations into one batch, or \
             get a higher rateLimit for the tenant",
            self.retry_after.as_millis() + 1
        )
    }
}

impl RateExceeded {
    fn until_below(debt: u64, threshold: u64) -> Self {
        RateExceeded {
            retry_after: Duration::from_nanos(debt.saturating_sub(threshold).max(1)),
        }
    }
}

/// Returns the cost of one request, in nanoseconds.
fn cost(limit: &RateLimit) -> u64 {
    SECOND.div_ceil(limit.requests_per_second.max(1))
}

/// Returns the cost of a full burst, in nanoseconds.
fn capacity(limit: &RateLimit) -> u64 {
    cost(limit).saturating_mul(limit.burst.max(1))
}
