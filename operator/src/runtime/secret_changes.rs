//! Whether what was read from a cluster's Secrets still holds, so that they are not read again and again.
//!
//! In: word from [`super::secret_watch`]. Out: that answer, and the namespaces to watch. Absent: the Secrets.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use tokio::sync::Notify;

use super::{key::Key, locked::Locked};

/// Even what has not changed is read again after this: certificates age.
const LONGEST: Duration = Duration::from_secs(3_600);

#[derive(Default)]
pub struct SecretChanges {
    namespaces: Locked<HashMap<String, Watched>>,
    /// Those of them whose watch has yet to be opened.
    wanted: Locked<Vec<String>>,
    wake: Notify,
}

#[derive(Default)]
struct Watched {
    /// Since when the watch has missed nothing; none before its first list.
    since: Option<Instant>,
    /// By cluster, when one of its Secrets changed last, if that was within [`LONGEST`].
    changed: HashMap<String, Instant>,
}

impl SecretChanges {
    /// Has the Secrets of a namespace watched. Call it once the operator has the right to.
    pub fn watch(&self, namespace: &str) {
        let mut namespaces = self.namespaces.lock();
        if !namespaces.contains_key(namespace) {
            namespaces.insert(namespace.to_owned(), Watched::default());
            self.wanted.lock().push(namespace.to_owned());
            self.wake.notify_one();
        }
    }

    /// Whether a read that began at `read` still holds. Where no watch vouches for it, it holds for `unwatched`.
    pub fn is_current(&self, (namespace, cluster): &Key, read: Instant, unwatched: Duration) -> bool {
        match self.namespaces.lock().get(namespace) {
            Some(watched) if watched.changed.get(cluster).is_some_and(|changed| *changed >= read) => false,
            Some(watched) if watched.since.is_some_and(|since| since <= read) => read.elapsed() < LONGEST,
            _ => read.elapsed() < unwatched,
        }
    }

    pub(super) fn namespace_count(&self) -> usize {
        self.namespaces.lock().len()
    }

    pub(super) async fn next_wanted(&self) -> String {
        loop {
            if let Some(namespace) = self.wanted.lock().pop() {
                return namespace;
            }
            self.wake.notified().await;
        }
    }

    /// The watch vouches for nothing that was read until now.
    pub(super) fn begin_again(&self, namespace: &str) {
        if let Some(watched) = self.namespaces.lock().get_mut(namespace) {
            watched.since = Some(Instant::now());
        }
    }

    pub(super) fn note(&self, (namespace, cluster): &Key) {
        if let Some(watched) = self.namespaces.lock().get_mut(namespace) {
            let now = Instant::now();
            watched.changed.retain(|_, changed| now.duration_since(*changed) < LONGEST);
            watched.changed.insert(cluster.clone(), now);
        }
    }

    pub(super) fn forget(&self, namespace: &str) {
        self.namespaces.lock().remove(namespace);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_holds_until_a_secret_changes_or_the_watch_breaks() {
        let changes = SecretChanges::default();
        let [prod, other] = ["prod", "other"].map(|name| ("apps".to_owned(), name.to_owned()));
        changes.watch("apps");
        assert!(!changes.is_current(&prod, Instant::now(), Duration::ZERO), "nothing is listed yet");
        changes.begin_again("apps");
        let read = Instant::now();
        changes.note(&prod);
        assert!(!changes.is_current(&prod, read, LONGEST));
        assert!(changes.is_current(&other, read, Duration::ZERO));
        changes.begin_again("apps");
        assert!(!changes.is_current(&other, read, Duration::ZERO));
    }
}
