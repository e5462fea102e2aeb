//! How many requests and bytes each tenant may still send. In: a tenant's limit, and what it asks for or has had. Out: a refusal that says how
//! long to wait, and what is left. Absent: what a refusal looks like (`app`, `http`), and who leads (`raft`).
//!
//! Each member counts what is brought to it, and the leader also what the others bring on: so the leader's count is the tenant's, and that of
//! another member keeps a tenant from filling the way to the leader with what would be refused there. Local reads have buckets of their own.
//!
//! Own buckets, not `governor`: requests and bytes, limits that change under way, a refusal by another member that is taken over, and the
//! simulation's time take more lines around that crate than the algorithm has.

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

/// Where a request is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RateScope {
    /// With all others that pass the leader.
    Leader,
    /// Here alone: a local read.
    Local,
}

/// The tenant has sent too much.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RateExceeded {
    /// When there is room for the next request.
    pub retry_after: Duration,
}

/// There was room for some requests only.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PartialGrant {
    /// These are counted.
    pub(crate) granted: u64,
    /// The others must wait.
    pub(crate) exceeded: RateExceeded,
}

/// What a tenant may send now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RateStatus {
    /// Its limit.
    pub limit: RateLimit,
    /// Requests.
    pub requests: BucketStatus,
    /// Bytes, where they are limited.
    pub bytes: Option<BucketStatus>,
}

impl RateStatus {
    /// When there is room for the next request.
    pub fn retry_after(&self) -> Duration {
        let empty = [Some(self.requests), self.bytes]
            .into_iter()
            .flatten()
            .filter(|bucket| bucket.remaining == 0);
        empty.map(|bucket| bucket.reset_in).max().unwrap_or_default()
    }
}

/// What is left of one bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BucketStatus {
    /// How much.
    pub remaining: u64,
    /// When there will be more: the first, if there is nothing now, else all.
    pub reset_in: Duration,
}

/// What one tenant has spent: in a line of the cache that no other tenant writes.
#[derive(Default)]
#[repr(align(64))]
struct Account {
    leader: Buckets,
    local: Buckets,
    /// Bytes of reads that the leader has not been told of.
    unreported: AtomicU64,
}

#[derive(Default)]
struct Buckets {
    requests: Bucket,
    bytes: Bucket,
}

/// The buckets of one member.
pub struct RateLimiter {
    started: Instant,
    accounts: TenantTable<Account>,
}

impl RateLimiter {
    /// All of them full.
    pub(crate) fn new() -> Self {
        RateLimiter {
            started: Instant::now(),
            accounts: TenantTable::new(),
        }
    }

    /// Counts a request, if there is room for it.
    ///
    /// # Errors
    /// [`RateExceeded`]
    pub fn try_acquire(&self, tenant: TenantId, limit: &RateLimit, scope: RateScope) -> Result<(), RateExceeded> {
        self.try_acquire_many(tenant, limit, scope, 1).map_err(|partial| partial.exceeded)
    }

    /// Counts as many of these requests as there is room for.
    ///
    /// # Errors
    /// [`PartialGrant`] when that is not all.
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
        let (cost, capacity) = (cost(limit), capacity(limit));
        let granted = buckets.requests.acquire(now, cost, capacity, count);
        if granted == count {
            return Ok(());
        }
        let exceeded = RateExceeded::until_below(buckets.requests.debt(now), capacity - cost);
        Err(PartialGrant { granted, exceeded })
    }

    /// Counts bytes that have come or gone, where they are limited.
    pub fn charge_bytes(&self, tenant: TenantId, scope: RateScope, bytes: u64) {
        if let Some(buckets) = self.buckets(tenant, scope)
            && buckets.bytes.is_enabled()
        {
            buckets.bytes.charge(self.now(), bytes);
        }
    }

    /// The same for a tenant of which nothing may have been counted yet.
    pub(crate) fn charge_with_limit(&self, tenant: TenantId, limit: &RateLimit, scope: RateScope, bytes: u64) {
        if limit.bytes_per_second.is_some()
            && let Some(buckets) = self.buckets(tenant, scope)
        {
            let now = self.now();
            buckets.configure(now, limit);
            buckets.bytes.charge(now, bytes);
        }
    }

    /// Takes over that the leader has refused one of the tenant's requests.
    pub(crate) fn apply_rejection(&self, tenant: TenantId, limit: &RateLimit, exceeded: RateExceeded) {
        let Some(buckets) = self.buckets(tenant, RateScope::Leader) else {
            return;
        };
        let wait = u64::try_from(exceeded.retry_after.as_nanos()).unwrap_or(u64::MAX);
        // A request is never waited for longer than it costs, so that is for bytes.
        let (bucket, max_debt) = if wait > cost(limit) && buckets.bytes.is_enabled() {
            (&buckets.bytes, SECOND)
        } else {
            (&buckets.requests, capacity(limit) - cost(limit))
        };
        bucket.raise_to(self.now().saturating_add(max_debt.saturating_add(wait)));
    }

    /// Keeps bytes for the next call to the leader, at most so many. The bucket here has counted them all, and what is told long
    /// after must not keep the tenant waiting for as long.
    pub(crate) fn defer_bytes(&self, tenant: TenantId, bytes: u64, max: u64) {
        if let Some(account) = self.accounts.get(tenant) {
            let _ = account
                .unreported
                .fetch_update(Relaxed, Relaxed, |bytes_so_far| Some(bytes_so_far.saturating_add(bytes).min(max)));
        }
    }

    /// The bytes that were kept, once.
    pub(crate) fn take_deferred(&self, tenant: TenantId) -> u64 {
        self.accounts.get(tenant).map_or(0, |account| account.unreported.swap(0, Relaxed))
    }

    /// Whether bytes of the tenant are counted.
    pub(crate) fn limits_bytes(&self, tenant: TenantId, scope: RateScope) -> bool {
        self.buckets(tenant, scope).is_some_and(|buckets| buckets.bytes.is_enabled())
    }

    /// What the tenant may send now.
    pub fn status(&self, tenant: TenantId, limit: &RateLimit, scope: RateScope) -> RateStatus {
        let now = self.now();
        let buckets = self.buckets(tenant, scope);
        let debt = |select: fn(&Buckets) -> &Bucket| buckets.map_or(0, |buckets| select(buckets).debt(now));
        let (cost, capacity) = (cost(limit), capacity(limit));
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
        })
    }

    fn now(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }
}

impl BucketStatus {
    /// So much is free; one more costs `price`.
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
            "the tenant sends more than its rate limit: there is room for the next request in {} ms; send fewer, put many operations into one \
             batch, or raise spec.rateLimit of the Tenant",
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

/// Of one request, in time.
fn cost(limit: &RateLimit) -> u64 {
    SECOND.div_ceil(limit.requests_per_second.max(1))
}

/// Of a burst, in time.
fn capacity(limit: &RateLimit) -> u64 {
    cost(limit).saturating_mul(limit.burst.max(1))
}
