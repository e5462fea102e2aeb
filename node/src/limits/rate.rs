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
use table::Table;
use tokio::time::Instant;

use crate::state::TenantId;

/// Where a request is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// With all others that pass the leader.
    Leader,
    /// Here alone: a local read.
    Local,
}

/// The tenant has sent too much.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Over {
    /// When there is room for the next request.
    pub wait: Duration,
}

/// There was room for some requests only.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Short {
    /// These are counted.
    pub(crate) served: u64,
    /// The others must wait.
    pub(crate) over: Over,
}

/// What a tenant may send now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standing {
    /// Its limit.
    pub limit: RateLimit,
    /// Requests.
    pub requests: Left,
    /// Bytes, where they are limited.
    pub bytes: Option<Left>,
}

impl Standing {
    /// When there is room for the next request.
    pub fn wait(&self) -> Duration {
        let empty = [Some(self.requests), self.bytes].into_iter().flatten().filter(|left| left.now == 0);
        empty.map(|left| left.more_in).max().unwrap_or_default()
    }
}

/// What is left of one bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Left {
    /// How much.
    pub now: u64,
    /// When there will be more: the first, if there is nothing now, else all.
    pub more_in: Duration,
}

/// What one tenant has spent: in a line of the cache that no other tenant writes.
#[derive(Default)]
#[repr(align(64))]
struct Account {
    leader: Buckets,
    local: Buckets,
    /// Bytes of reads that the leader has not been told of.
    untold: AtomicU64,
}

#[derive(Default)]
struct Buckets {
    requests: Bucket,
    bytes: Bucket,
}

/// The buckets of one member.
pub struct Rates {
    started: Instant,
    accounts: Table<Account>,
}

impl Rates {
    /// All of them full.
    pub(crate) fn new() -> Self {
        Rates {
            started: Instant::now(),
            accounts: Table::new(),
        }
    }

    /// Counts a request, if there is room for it.
    ///
    /// # Errors
    /// [`Over`]
    pub fn take(&self, tenant: TenantId, limit: &RateLimit, way: Way) -> Result<(), Over> {
        self.take_some(tenant, limit, way, 1).map_err(|short| short.over)
    }

    /// Counts as many of these requests as there is room for.
    ///
    /// # Errors
    /// [`Short`] when that is not all.
    pub(crate) fn take_some(&self, tenant: TenantId, limit: &RateLimit, way: Way, wanted: u64) -> Result<(), Short> {
        let Some(buckets) = self.buckets(tenant, way) else { return Ok(()) };
        let now = self.now();
        buckets.settle(now, limit);
        let late = buckets.bytes.debt(now);
        if buckets.bytes.counts() && late >= SECOND {
            let over = Over::until_below(late, SECOND);
            return Err(Short { served: 0, over });
        }
        let (price, room) = (price(limit), room(limit));
        let served = buckets.requests.take(now, price, room, wanted);
        if served == wanted {
            return Ok(());
        }
        let over = Over::until_below(buckets.requests.debt(now), room - price);
        Err(Short { served, over })
    }

    /// Counts bytes that have come or gone, where they are limited.
    pub fn spend(&self, tenant: TenantId, way: Way, bytes: u64) {
        if let Some(buckets) = self.buckets(tenant, way)
            && buckets.bytes.counts()
        {
            buckets.bytes.spend(self.now(), bytes);
        }
    }

    /// The same for a tenant of which nothing may have been counted yet.
    pub(crate) fn spend_within(&self, tenant: TenantId, limit: &RateLimit, way: Way, bytes: u64) {
        if limit.bytes_per_second.is_some()
            && let Some(buckets) = self.buckets(tenant, way)
        {
            let now = self.now();
            buckets.settle(now, limit);
            buckets.bytes.spend(now, bytes);
        }
    }

    /// Takes over that the leader has refused one of the tenant's requests.
    pub(crate) fn learn(&self, tenant: TenantId, limit: &RateLimit, over: Over) {
        let Some(buckets) = self.buckets(tenant, Way::Leader) else { return };
        let wait = u64::try_from(over.wait.as_nanos()).unwrap_or(u64::MAX);
        // A request is never waited for longer than it costs, so that is for bytes.
        let (bucket, full) = if wait > price(limit) && buckets.bytes.counts() {
            (&buckets.bytes, SECOND)
        } else {
            (&buckets.requests, room(limit) - price(limit))
        };
        bucket.raise(self.now().saturating_add(full.saturating_add(wait)));
    }

    /// Keeps bytes for the next call to the leader, at most so many. The bucket here has counted them all, and what is told long
    /// after must not keep the tenant waiting for as long.
    pub(crate) fn keep(&self, tenant: TenantId, bytes: u64, most: u64) {
        if let Some(account) = self.accounts.get(tenant) {
            let _ = account
                .untold
                .fetch_update(Relaxed, Relaxed, |kept| Some(kept.saturating_add(bytes).min(most)));
        }
    }

    /// The bytes that were kept, once.
    pub(crate) fn kept(&self, tenant: TenantId) -> u64 {
        self.accounts.get(tenant).map_or(0, |account| account.untold.swap(0, Relaxed))
    }

    /// Whether bytes of the tenant are counted.
    pub(crate) fn counts_bytes(&self, tenant: TenantId, way: Way) -> bool {
        self.buckets(tenant, way).is_some_and(|buckets| buckets.bytes.counts())
    }

    /// What the tenant may send now.
    pub fn standing(&self, tenant: TenantId, limit: &RateLimit, way: Way) -> Standing {
        let now = self.now();
        let buckets = self.buckets(tenant, way);
        let debt = |of: fn(&Buckets) -> &Bucket| buckets.map_or(0, |buckets| of(buckets).debt(now));
        let (price, room) = (price(limit), room(limit));
        let debts = (debt(|buckets| &buckets.requests), debt(|buckets| &buckets.bytes));
        Standing {
            limit: *limit,
            requests: Left::of(debts.0, room, price, room.saturating_sub(debts.0) / price),
            bytes: limit.bytes_per_second.map(|rate| {
                let free = u128::from(SECOND.saturating_sub(debts.1)) * u128::from(rate) / u128::from(SECOND);
                Left::of(debts.1, SECOND, 0, u64::try_from(free).unwrap_or(u64::MAX))
            }),
        }
    }

    fn buckets(&self, tenant: TenantId, way: Way) -> Option<&Buckets> {
        let account = self.accounts.get(tenant)?;
        Some(match way {
            Way::Leader => &account.leader,
            Way::Local => &account.local,
        })
    }

    fn now(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }
}

impl Left {
    /// So much is free; one more costs `price`.
    fn of(debt: u64, room: u64, price: u64, free: u64) -> Self {
        let more_in = if free > 0 { debt } else { debt.saturating_sub(room - price) };
        Left {
            now: free,
            more_in: Duration::from_nanos(more_in),
        }
    }
}

impl Buckets {
    fn settle(&self, now: u64, limit: &RateLimit) {
        self.requests.settle(now, limit.requests_per_second.max(1), room(limit));
        self.bytes.settle(now, limit.bytes_per_second.unwrap_or(0), SECOND);
    }
}

impl fmt::Display for Over {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "the tenant sends more than its rate limit: there is room for the next request in {} ms; send fewer, put many operations into one \
             batch, or raise spec.rateLimit of the Tenant",
            self.wait.as_millis() + 1
        )
    }
}

impl Over {
    fn until_below(debt: u64, enough: u64) -> Self {
        Over {
            wait: Duration::from_nanos(debt.saturating_sub(enough).max(1)),
        }
    }
}

/// Of one request, in time.
fn price(limit: &RateLimit) -> u64 {
    SECOND.div_ceil(limit.requests_per_second.max(1))
}

/// Of a burst, in time.
fn room(limit: &RateLimit) -> u64 {
    price(limit).saturating_mul(limit.burst.max(1))
}
