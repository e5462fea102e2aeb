//! Caches the shards of tenants that have moved or whose callers name no shard, and limits the searches for them.

use std::{sync::Arc, time::Duration};

use kvfleet_api::{Code, error::Outcome};
use quick_cache::{Equivalent, sync::Cache};
use tokio::{
    sync::{Mutex, Semaphore},
    time::{Instant, timeout_at},
};

use super::search::incomplete;
use crate::{app::TenantRef, protocol::problem::Failure};

/// Lifetime of a search result. A token's route outlives it: see [`Directory::route`].
const RESULT_TTL: Duration = Duration::from_secs(10);
/// Lifetime of the absence of a name, which a new tenant may take, and of a failed search.
const ABSENT_TTL: Duration = Duration::from_secs(1);
/// Capacity of the cache by name; takes about 1 MiB.
const MAX_NAMES: usize = 8_192;
/// Capacity of the cache by name and origin; takes about 8 MiB when it is full.
const MAX_ORIGINS: usize = 65_536;
/// Maximum concurrent searches for each kind of caller. Each search takes a connection to every other shard.
const MAX_SEARCHES: usize = 8;
/// Maximum searches of each kind of caller that wait.
const MAX_WAITING: usize = 256;
/// Maximum requests that wait for the search of one tenant.
const MAX_SHARING: usize = 1_024;
/// Time limit of a search, including its wait.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(4);

/// The cause of a search. Anyone can send logins, and any pod has an external token, so they must not use up the searches of others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Searcher {
    Token,
    /// A token that may be newer than a cached absence, because its released tenant has just been adopted.
    NewToken,
    ExternalToken,
    /// A login, or a request with a grant's password.
    Login,
}

/// The knowledge that a request is routed with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Routing {
    /// The cache and the token's shard are trusted. If they are wrong, that shard forwards the request once more.
    Cached,
    /// Only a search that starts after the request counts.
    Fresh,
    /// Like `Fresh`, after this shard has not responded.
    Avoiding(u32),
}

pub(super) struct Directory {
    /// Separate, so that logins cannot evict the routes of tokens.
    by_name: Cache<TenantRef<String>, Entry>,
    by_origin: Cache<TenantRef<String>, Entry>,
    /// Lets the requests with one tenant's tokens share a search. Holds the start of the last one that failed.
    flights: Cache<TenantRef<String>, Arc<Mutex<Option<Instant>>>>,
    tokens: SearchQueue,
    external_tokens: SearchQueue,
    logins: SearchQueue,
}

#[derive(Clone, Copy)]
struct Entry {
    /// `None` if no shard has the tenant.
    shard: Option<u32>,
    /// The start of the search or request that found this.
    at: Instant,
}

struct SearchQueue {
    waiting: Semaphore,
    running: Semaphore,
}

impl Equivalent<TenantRef<String>> for TenantRef<&str> {
    fn equivalent(&self, key: &TenantRef<String>) -> bool {
        self.name == key.name && self.origin == key.origin
    }
}

fn to_key(TenantRef { name, origin }: TenantRef<&str>) -> TenantRef<String> {
    TenantRef {
        name: name.to_owned(),
        origin,
    }
}

impl Directory {
    pub(super) fn new() -> Self {
        let queue = || SearchQueue {
            waiting: Semaphore::new(MAX_WAITING),
            running: Semaphore::new(MAX_SEARCHES),
        };
        Directory {
            by_name: Cache::new(MAX_NAMES),
            by_origin: Cache::new(MAX_ORIGINS),
            flights: Cache::new(MAX_NAMES),
            tokens: queue(),
            external_tokens: queue(),
            logins: queue(),
        }
    }

    fn cache(&self, tenant: TenantRef<&str>) -> &Cache<TenantRef<String>, Entry> {
        if tenant.origin.is_some() { &self.by_origin } else { &self.by_name }
    }

    /// Returns the last known shard of a tenant. Responses correct it, so it does not expire while it is below `shards`.
    pub(super) fn route(&self, tenant: TenantRef<&str>, shards: u32) -> Option<u32> {
        let entry = self.cache(tenant).get(&tenant)?;
        entry.shard.filter(|shard| *shard < shards || entry.at.elapsed() < RESULT_TTL)
    }

    pub(super) fn insert(&self, tenant: TenantRef<&str>, shard: Option<u32>, at: Instant) {
        self.cache(tenant).insert(to_key(tenant), Entry { shard, at });
    }

    /// Returns the tenant's shard from the cache, or else from `search`.
    pub(super) async fn locate(
        &self,
        tenant: TenantRef<&str>,
        searcher: Searcher,
        routing: Routing,
        search: impl Future<Output = Result<Option<u32>, Failure>>,
        deadline: Instant,
    ) -> Result<Option<u32>, Failure> {
        let asked_at = Instant::now();
        let cached = || {
            let entry = self.cache(tenant).get(&tenant)?;
            let is_usable = match (entry.shard, tenant.origin, routing) {
                (None, ..) if searcher == Searcher::NewToken => false,
                (None, None, _) => entry.at.elapsed() < ABSENT_TTL,
                (None, Some(_), _) | (Some(_), _, Routing::Cached) => entry.at.elapsed() < RESULT_TTL,
                (Some(_), ..) => false,
            };
            (is_usable || entry.at > asked_at).then_some(entry.shard)
        };
        if let Some(shard) = cached() {
            return Ok(shard);
        }
        let (queue, flight) = match searcher {
            Searcher::Token | Searcher::NewToken => (&self.tokens, self.flight(tenant)?),
            Searcher::ExternalToken => (&self.external_tokens, Arc::default()),
            Searcher::Login => (&self.logins, Arc::default()),
        };
        let queued = async {
            let mut failed_at = flight.lock().await;
            // While a shard is down, every request for it ends here.
            let is_avoiding = matches!(routing, Routing::Avoiding(_));
            if failed_at.is_some_and(|at| at > asked_at || (is_avoiding && at.elapsed() < ABSENT_TTL)) {
                return cached().ok_or_else(incomplete);
            }
            let _waiting = queue.waiting.try_acquire().map_err(|_| overloaded())?;
            let _running = queue.running.acquire().await.map_err(|_| overloaded())?;
            // Another request may have searched in the meantime.
            if let Some(shard) = cached() {
                return Ok(shard);
            }
            let started_at = Instant::now();
            let found = search.await;
            *failed_at = found.is_err().then_some(started_at);
            found.inspect(|shard| self.insert(tenant, *shard, started_at))
        };
        let result = timeout_at(deadline.min(asked_at + SEARCH_TIMEOUT), queued).await;
        // The last known shard is the best guess, and it checks the request itself.
        let last_known = || self.route(tenant, u32::MAX).filter(|_| routing == Routing::Cached);
        result
            .unwrap_or_else(|_| Err(incomplete()))
            .or_else(|failure| last_known().map(Some).ok_or(failure))
    }

    fn flight(&self, tenant: TenantRef<&str>) -> Result<Arc<Mutex<Option<Instant>>>, Failure> {
        let flight = self
            .flights
            .get_or_insert_with(&to_key(tenant), || Ok::<_, Failure>(Arc::default()))?;
        (Arc::strong_count(&flight) <= MAX_SHARING).then_some(flight).ok_or_else(overloaded)
    }
}

fn overloaded() -> Failure {
    let detail = "this member is searching the shards for too many tenants; try again";
    Failure::new(Code::Overloaded, detail).outcome(Outcome::NotApplied)
}
