//! Fetches the keys of token issuers in the background, so that no reconcile waits for an issuer.
//!
//! Clusters with the same issuer share one fetch. A changed result triggers their reconciles, and an unchanged one triggers nothing.

pub mod discovery;
mod https;
#[cfg(test)]
mod tests;

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt, stream::FuturesUnordered};
use kube::Client;
use kvfleet_crds::cluster::OidcIssuer;
use kvfleet_sync::backoff::doubled;
use tokio::{
    sync::Notify,
    time::{Instant, sleep, timeout_at},
};

use self::discovery::{FetchError, IssuerKeys};
use super::{key::Key, locked::Locked};

const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// Delay after the first failure. It doubles with each further one, up to [`REFRESH_INTERVAL`].
const FIRST_RETRY: Duration = Duration::from_secs(5);
/// Number of consecutive failures after which an issuer that has worked is reported as failing.
const FAILURES_UNTIL_REPORT: u32 = 3;
/// Minimum time between a fetch that a member has requested and the next fetch.
const REQUEST_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum wait for a requested fetch. The member repeats its request if the fetch takes longer.
const REQUEST_WAIT: Duration = Duration::from_millis(1_500);
const MAX_CONCURRENT_FETCHES: usize = 16;
/// Time after the start of a term during which a reconcile may wait for the keys of Kubernetes.
const STARTUP_WAIT: Duration = Duration::from_secs(3);

/// The origin of an issuer's keys.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Source {
    /// The API server.
    Kubernetes,
    Oidc {
        url: String,
        ca_bundle: Option<String>,
    },
}

impl Source {
    /// Returns `None` for an issuer with inline keys.
    pub fn of(issuer: &OidcIssuer) -> Option<Self> {
        issuer.jwks.is_none().then(|| Source::Oidc {
            url: issuer.url.clone(),
            ca_bundle: issuer.ca_bundle.clone(),
        })
    }
}

/// The result of fetching one source. Both fields are `None` until the first attempt ends.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Fetched {
    /// The last good keys.
    pub keys: Option<Arc<IssuerKeys>>,
    pub error: Option<String>,
}

/// The clusters that use the sources.
pub trait Subscribers: Sync {
    /// Whether the cluster exists and still needs the source.
    fn uses(&self, cluster: &Key, source: &Source) -> bool;
    fn notify(&self, cluster: &Key);
}

struct Entry {
    fetched: Fetched,
    clusters: HashSet<Key>,
    /// The time of the next fetch. `None` while one is running.
    due: Option<Instant>,
    failures: u32,
    /// Whether a member has requested the next or the running fetch.
    is_requested: bool,
    not_before: Instant,
}

impl Entry {
    fn new() -> Self {
        Entry {
            fetched: Fetched::default(),
            clusters: HashSet::new(),
            due: Some(Instant::now()),
            failures: 0,
            is_requested: false,
            not_before: Instant::now(),
        }
    }

    /// Records the result of a fetch, and returns whether `fetched` has changed.
    fn update(&mut self, result: Result<IssuerKeys, FetchError>) -> bool {
        let before = self.fetched.clone();
        let delay = match result {
            Ok(keys) => {
                self.failures = 0;
                self.fetched = Fetched {
                    keys: Some(Arc::new(keys)),
                    error: None,
                };
                REFRESH_INTERVAL
            }
            Err(error) => {
                let delay = doubled(FIRST_RETRY, self.failures, REFRESH_INTERVAL);
                self.failures = self.failures.saturating_add(1);
                if self.fetched.keys.is_none() || self.failures >= FAILURES_UNTIL_REPORT {
                    self.fetched.error = Some(error.to_string());
                }
                delay
            }
        };
        if std::mem::take(&mut self.is_requested) {
            self.not_before = Instant::now() + REQUEST_INTERVAL;
        }
        self.due = Some(self.not_before.max(Instant::now() + delay));
        self.fetched != before
    }
}

/// Holds one entry for Kubernetes, and one for each issuer that a KvCluster lists.
pub struct IssuerCache {
    entries: Locked<HashMap<Source, Entry>>,
    added: Notify,
    updated: Notify,
    created: Instant,
}

impl Default for IssuerCache {
    fn default() -> Self {
        IssuerCache {
            entries: Locked::new(HashMap::from([(Source::Kubernetes, Entry::new())])),
            added: Notify::new(),
            updated: Notify::new(),
            created: Instant::now(),
        }
    }
}

impl IssuerCache {
    /// Returns the current result without waiting, and subscribes the cluster to its changes.
    pub fn get(&self, cluster: &Key, source: Source) -> Fetched {
        let mut entries = self.entries.lock();
        let entry = entries.entry(source).or_insert_with(|| {
            self.added.notify_one();
            Entry::new()
        });
        entry.clusters.insert(cluster.clone());
        entry.fetched.clone()
    }

    /// Fetches a source as soon as its rate limit allows, and returns the latest keys. Waits for the fetch only if it can run now.
    pub async fn refresh(&self, source: &Source) -> Option<Arc<IssuerKeys>> {
        let now = Instant::now();
        let not_before = self.entries.lock().get_mut(source).map(|entry| {
            entry.is_requested = true;
            entry.due = entry.due.map(|due| due.min(entry.not_before.max(now)));
            entry.not_before
        })?;
        self.added.notify_one();
        loop {
            let updated = self.updated.notified();
            let (keys, is_fetched) = self
                .entries
                .lock()
                .get(source)
                .map(|entry| (entry.fetched.keys.clone(), entry.not_before > not_before))?;
            if is_fetched || not_before > now || timeout_at(now + REQUEST_WAIT, updated).await.is_err() {
                return keys;
            }
        }
    }

    /// Waits for the first attempt to fetch the keys of Kubernetes, so that the first pods of a new cluster start with them. Returns at
    /// once from 3 s after the operator has started.
    pub async fn wait_for_kubernetes(&self) {
        let is_pending = |entry: &Entry| entry.fetched == Fetched::default();
        loop {
            let updated = self.updated.notified();
            let pending = self.entries.lock().get(&Source::Kubernetes).is_some_and(is_pending);
            if !pending || timeout_at(self.created + STARTUP_WAIT, updated).await.is_err() {
                return;
            }
        }
    }

    /// Fetches the sources when they are due, until the future is dropped. `allowed_hosts` has entries of the form `host:port`.
    pub async fn run(&self, client: &Client, allowed_hosts: &[String], subscribers: &impl Subscribers) {
        self.run_with(subscribers, |source| async move {
            match source {
                Source::Kubernetes => discovery::kubernetes(client).await,
                Source::Oidc { url, ca_bundle } => discovery::oidc(&url, ca_bundle.as_deref(), allowed_hosts).await,
            }
        })
        .await;
    }

    async fn run_with<F>(&self, subscribers: &impl Subscribers, fetch: impl Fn(Source) -> F)
    where
        F: Future<Output = Result<IssuerKeys, FetchError>>,
    {
        let mut running = FuturesUnordered::new();
        loop {
            for source in self.take_due(MAX_CONCURRENT_FETCHES - running.len(), subscribers) {
                let result = Box::pin(fetch(source.clone()));
                running.push(async move { (source, result.await) });
            }
            tokio::select! {
                Some((source, result)) = running.next() => self.finish(&source, result).iter().for_each(|cluster| subscribers.notify(cluster)),
                () = self.added.notified() => {}
                () = sleep(FIRST_RETRY / 5) => {}
            }
        }
    }

    /// Marks up to `limit` due sources as running, the most overdue first. Removes those that no cluster uses.
    fn take_due(&self, limit: usize, subscribers: &impl Subscribers) -> Vec<Source> {
        let mut entries = self.entries.lock();
        let now = Instant::now();
        let is_due = |entry: &Entry| entry.due.is_some_and(|due| due <= now);
        entries.retain(|source, entry| {
            if is_due(entry) {
                entry.clusters.retain(|cluster| subscribers.uses(cluster, source));
            }
            *source == Source::Kubernetes || !entry.clusters.is_empty()
        });
        let mut due: Vec<_> = entries.iter_mut().filter(|(_, entry)| is_due(entry)).collect();
        due.sort_by_key(|(source, entry)| (**source != Source::Kubernetes, entry.due));
        let start = |(source, entry): (&Source, &mut Entry)| {
            entry.due = None;
            source.clone()
        };
        due.into_iter().take(limit).map(start).collect()
    }

    /// Stores a result, and returns the clusters to notify.
    fn finish(&self, source: &Source, result: Result<IssuerKeys, FetchError>) -> Vec<Key> {
        let mut entries = self.entries.lock();
        let Some(entry) = entries.get_mut(source) else { return Vec::new() };
        let has_changed = entry.update(result);
        self.updated.notify_waiters();
        if has_changed {
            entry.clusters.iter().cloned().collect()
        } else {
            Vec::new()
        }
    }
}
