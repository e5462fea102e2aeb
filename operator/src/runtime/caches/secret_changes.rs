//! Tracks whether data read from a cluster's Secrets is still current, to avoid repeated reads. [`crate::runtime::secret_watch`] reports
//! the changes.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use tokio::sync::Notify;

use crate::runtime::{key::Key, locked::Locked};

/// Even an unchanged Secret is read again after this time, because certificates expire.
const MAX_AGE: Duration = Duration::from_secs(3_600);

#[derive(Default)]
pub struct SecretChanges {
    namespaces: Locked<HashMap<String, WatchState>>,
    /// Namespaces whose watch has not been started yet.
    pending: Locked<Vec<String>>,
    wake: Notify,
}

#[derive(Default)]
struct WatchState {
    /// The time since which the watch has missed no event. `None` before its first list.
    since: Option<Instant>,
    /// For each cluster, the time of the last change to one of its Secrets, if within [`MAX_AGE`].
    changed: HashMap<String, Instant>,
    /// Notified once the Secrets that the operator did not create must be watched too.
    foreign: Arc<Notify>,
}

impl SecretChanges {
    /// Requests a watch of a namespace's Secrets. Call it once the operator has permission to read them.
    pub fn watch(&self, namespace: &str) {
        let mut namespaces = self.namespaces.lock();
        if !namespaces.contains_key(namespace) {
            namespaces.insert(namespace.to_owned(), WatchState::default());
            self.pending.lock().push(namespace.to_owned());
            self.wake.notify_one();
        }
    }

    /// Extends the watch of a namespace to the Secrets that the operator did not create. Call it after [`SecretChanges::watch`].
    pub fn watch_foreign(&self, namespace: &str) {
        self.foreign_request(namespace).notify_one();
    }

    pub(in crate::runtime) fn foreign_request(&self, namespace: &str) -> Arc<Notify> {
        self.namespaces
            .lock()
            .get(namespace)
            .map(|state| state.foreign.clone())
            .unwrap_or_default()
    }

    /// Whether a read that started at `read_at` is still current. A read that no watch covers is valid for `unwatched_ttl`.
    pub fn is_current(&self, (namespace, cluster): &Key, read_at: Instant, unwatched_ttl: Duration) -> bool {
        match self.namespaces.lock().get(namespace) {
            Some(state) if state.changed.get(cluster).is_some_and(|changed| *changed >= read_at) => false,
            Some(state) if state.since.is_some_and(|since| since <= read_at) => read_at.elapsed() < MAX_AGE,
            _ => read_at.elapsed() < unwatched_ttl,
        }
    }

    pub(in crate::runtime) fn namespace_count(&self) -> usize {
        self.namespaces.lock().len()
    }

    pub(in crate::runtime) async fn next_pending(&self) -> String {
        loop {
            if let Some(namespace) = self.pending.lock().pop() {
                return namespace;
            }
            self.wake.notified().await;
        }
    }

    /// Marks all earlier reads as not covered by the watch.
    pub(in crate::runtime) fn reset(&self, namespace: &str) {
        if let Some(state) = self.namespaces.lock().get_mut(namespace) {
            state.since = Some(Instant::now());
        }
    }

    /// Marks all earlier reads of the cluster's Secrets as outdated.
    pub fn record_change(&self, (namespace, cluster): &Key) {
        if let Some(state) = self.namespaces.lock().get_mut(namespace) {
            let now = Instant::now();
            state.changed.retain(|_, changed| now.duration_since(*changed) < MAX_AGE);
            state.changed.insert(cluster.clone(), now);
        }
    }

    pub(in crate::runtime) fn remove(&self, namespace: &str) {
        self.namespaces.lock().remove(namespace);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn read_is_current_until_a_change_or_watch_reset() {
        let changes = SecretChanges::default();
        let [prod, other] = ["prod", "other"].map(|name| ("apps".to_owned(), name.to_owned()));
        changes.watch("apps");
        assert!(!changes.is_current(&prod, Instant::now(), Duration::ZERO), "nothing is listed yet");
        changes.reset("apps");
        let read_at = Instant::now();
        changes.record_change(&prod);
        assert!(!changes.is_current(&prod, read_at, MAX_AGE));
        assert!(changes.is_current(&other, read_at, Duration::ZERO));
        changes.reset("apps");
        assert!(!changes.is_current(&other, read_at, Duration::ZERO));
    }
}
