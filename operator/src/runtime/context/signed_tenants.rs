//! Tells the KvCluster controller which Tenants' Secrets the Tenant controller has signed with a new key.
//!
//! Only clusters in that step of a rotation have an entry. After a restart, all their Tenants are reconciled and recorded again.

use std::{
    collections::{HashMap, HashSet},
    time::{Duration, Instant},
};

use crate::runtime::{key::Key, locked::Locked};

#[derive(Default)]
pub struct SignedTenants(Locked<HashMap<Key, Progress>>);

struct Progress {
    key_id: String,
    /// The uids of the Tenants whose Secrets all hold tokens of that key.
    signed: HashSet<String>,
    /// The lowest number of pending Tenants so far, and when it was reached.
    fewest: (usize, Instant),
}

impl SignedTenants {
    /// Starts recording the cluster's Tenants for this key. Returns false if that has already started.
    pub fn start(&self, cluster: &Key, key_id: &str) -> bool {
        let mut clusters = self.0.lock();
        let is_new = clusters.get(cluster).is_none_or(|progress| progress.key_id != key_id);
        if is_new {
            let progress = Progress {
                key_id: key_id.to_owned(),
                signed: HashSet::new(),
                fewest: (usize::MAX, Instant::now()),
            };
            clusters.insert(cluster.clone(), progress);
        }
        is_new
    }

    /// Records that all Secrets of a Tenant hold tokens of this key.
    pub fn record(&self, cluster: &Key, uid: &str, key_id: &str) {
        if let Some(progress) = self.0.lock().get_mut(cluster).filter(|progress| progress.key_id == key_id) {
            progress.signed.insert(uid.to_owned());
        }
    }

    /// Removes the recorded Tenants from `tenants`, which is keyed by uid. Returns the time since fewer remained than ever before.
    pub fn remove_signed<T>(&self, cluster: &Key, tenants: &mut HashMap<String, T>) -> Duration {
        let mut clusters = self.0.lock();
        let Some(progress) = clusters.get_mut(cluster) else {
            return Duration::ZERO;
        };
        progress.signed.retain(|uid| tenants.remove(uid).is_some());
        if tenants.len() < progress.fewest.0 {
            progress.fewest = (tenants.len(), Instant::now());
        }
        progress.fewest.1.elapsed()
    }

    pub fn stop(&self, cluster: &Key) {
        self.0.lock().remove(cluster);
    }

    pub fn retain(&self, keep: impl Fn(&Key) -> bool) {
        self.0.lock().retain(|cluster, _| keep(cluster));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_secrets_of_the_new_key_count() {
        let signed = SignedTenants::default();
        let cluster = Key::default();
        assert!(signed.start(&cluster, "new") && !signed.start(&cluster, "new"));
        signed.record(&cluster, "done", "new");
        signed.record(&cluster, "late", "old");
        let pending = || {
            let mut tenants = HashMap::from(["done", "late"].map(|uid| (uid.to_owned(), ())));
            signed.remove_signed(&cluster, &mut tenants);
            tenants.into_keys().collect::<Vec<_>>()
        };
        assert_eq!(pending(), ["late"]);
        assert!(signed.start(&cluster, "newer"));
        assert_eq!(pending().len(), 2);
    }
}
