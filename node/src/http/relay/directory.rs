//! Finds the shard of a tenant for requests whose credential names none: logins, and ServiceAccount and OIDC tokens.

use std::time::Duration;

use axum::{body::Body, extract::Request, http::StatusCode};
use futures::{StreamExt, stream::FuturesUnordered};
use kvfleet_api::{Code, error::Outcome};
use quick_cache::sync::Cache;
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout_at},
};

use super::{connection::probe_path, link::Links};
use crate::protocol::problem::Failure;

/// Lifetime of a cached shard. A tenant moves only by being deleted and created again.
const FOUND_TTL: Duration = Duration::from_secs(10);
/// Lifetime of a cached absence.
const ABSENT_TTL: Duration = Duration::from_secs(1);
/// Cache capacity; takes about 1 MiB.
const MAX_TENANTS: usize = 8_192;
/// Maximum concurrent searches for each kind of caller. Each search takes a connection to every other shard.
const MAX_SEARCHES: usize = 8;
/// Maximum requests of each kind of caller that wait for a search.
const MAX_WAITING: usize = 256;
/// Time limit of a search, including its wait.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(4);

/// The cause of a search. Anyone can send logins, so they must not use up the searches of verified tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Searcher {
    Token,
    Login,
}

/// The result of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Location {
    Here,
    Shard(u32),
    Nowhere,
}

pub(super) struct Directory {
    /// Each entry has the time at which it expires.
    cache: Cache<String, (Location, Instant)>,
    tokens: SearchQueue,
    logins: SearchQueue,
}

struct SearchQueue {
    waiting: Semaphore,
    running: Semaphore,
}

/// The path at which members of `shard` tell other members whether they have a tenant: 204 if so, and 404 if not.
pub(super) fn lookup_path(shard: u32, tenant: &str) -> String {
    format!("{}/tenants/{tenant}", probe_path(shard))
}

impl Directory {
    pub(super) fn new() -> Self {
        let queue = || SearchQueue {
            waiting: Semaphore::new(MAX_WAITING),
            running: Semaphore::new(MAX_SEARCHES),
        };
        Directory {
            cache: Cache::new(MAX_TENANTS),
            tokens: queue(),
            logins: queue(),
        }
    }

    /// Searches the `others` shards, and this one with `is_here`. `tenant` must be a DNS label.
    pub(super) async fn locate(
        &self,
        tenant: &str,
        searcher: Searcher,
        others: Option<(&Links, Vec<u32>)>,
        is_here: impl Future<Output = Result<bool, Failure>>,
        deadline: Instant,
    ) -> Result<Location, Failure> {
        let fresh = || {
            self.cache
                .get(tenant)
                .filter(|(_, expiry)| Instant::now() < *expiry)
                .map(|(location, _)| location)
        };
        if let Some(location) = fresh() {
            return Ok(location);
        }
        let queue = match searcher {
            Searcher::Token => &self.tokens,
            Searcher::Login => &self.logins,
        };
        let search = async {
            let _waiting = queue.waiting.try_acquire().map_err(|_| overloaded())?;
            let _running = queue.running.acquire().await.map_err(|_| overloaded())?;
            // Another request may have searched in the meantime.
            if let Some(location) = fresh() {
                return Ok(location);
            }
            let location = search(tenant, others, is_here).await?;
            match location {
                Location::Here => drop(self.cache.remove(tenant)),
                Location::Shard(_) => self.cache.insert(tenant.to_owned(), (location, Instant::now() + FOUND_TTL)),
                Location::Nowhere => self.cache.insert(tenant.to_owned(), (location, Instant::now() + ABSENT_TTL)),
            }
            Ok(location)
        };
        let result = timeout_at(deadline.min(Instant::now() + SEARCH_TIMEOUT), search).await;
        // The last known shard is the best guess, and it checks the request itself.
        result
            .unwrap_or_else(|_| Err(incomplete()))
            .or_else(|failure| match self.cache.get(tenant) {
                Some((location @ Location::Shard(_), _)) => Ok(location),
                _ => Err(failure),
            })
    }
}

/// Asks all shards at once. The first that has the tenant decides, so a silent shard delays only a search that finds nothing.
async fn search(
    tenant: &str,
    others: Option<(&Links, Vec<u32>)>,
    is_here: impl Future<Output = Result<bool, Failure>>,
) -> Result<Location, Failure> {
    let lookups = FuturesUnordered::new();
    if let Some((links, shards)) = others {
        for shard in shards {
            lookups.push(async move { (Location::Shard(shard), lookup(links, shard, tenant).await) });
        }
    }
    let local = std::pin::pin!(futures::stream::once(async { (Location::Here, is_here.await.ok()) }));
    let mut responses = futures::stream::select(local, lookups);
    let mut is_complete = true;
    while let Some((location, has_tenant)) = responses.next().await {
        if has_tenant == Some(true) {
            return Ok(location);
        }
        is_complete &= has_tenant.is_some();
    }
    if is_complete { Ok(Location::Nowhere) } else { Err(incomplete()) }
}

/// Returns whether `shard` has the tenant, or `None` if it does not respond. A release without this lookup responds with 404, and has no
/// grants or users either.
async fn lookup(links: &Links, shard: u32, tenant: &str) -> Option<bool> {
    let link = links.get(shard).await?;
    let mut connection = link.connection().await?;
    let request = Request::head(lookup_path(shard, tenant)).body(Body::empty()).ok()?;
    let status = connection.sender.send_request(request).await.ok()?.status();
    link.release(connection);
    match status {
        StatusCode::NO_CONTENT => Some(true),
        StatusCode::NOT_FOUND => Some(false),
        _ => None,
    }
}

fn overloaded() -> Failure {
    let detail = "this member is searching the shards for too many tenants; try again";
    Failure::new(Code::Overloaded, detail).outcome(Outcome::NotApplied)
}

fn incomplete() -> Failure {
    let detail = "a shard that may hold the tenant does not respond; try again";
    Failure::new(Code::NoLeader, detail).outcome(Outcome::NotApplied)
}
