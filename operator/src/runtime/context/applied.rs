//! Records the objects that [`crate::runtime::apply`] found or left in their desired state, so that an unchanged object is neither read nor
//! written again.

use std::collections::HashMap;

use crate::runtime::{caches::Caches, locked::Locked};

/// The hash of the desired state and the resource version of each up-to-date object.
#[derive(Debug, Default)]
pub struct AppliedCache {
    entries: Locked<HashMap<ObjectId, Entry>>,
}

/// An object's kind, namespace and name.
pub type ObjectId = (String, String, String);

#[derive(Debug)]
struct Entry {
    hash: String,
    version: String,
}

impl AppliedCache {
    /// Whether this resource version is known to match the desired state with this hash.
    pub fn is_current(&self, key: &ObjectId, hash: &str, version: Option<&str>) -> bool {
        let entries = self.entries.lock();
        entries
            .get(key)
            .is_some_and(|entries| entries.hash == hash && Some(entries.version.as_str()) == version)
    }

    /// Records that the object matches `hash`. Kinds that are not cached are skipped, because there is no version to compare with later.
    pub fn record(&self, key: ObjectId, hash: String, version: Option<String>) {
        let Some(version) = version.filter(|_| Caches::is_cached_kind(&key.0)) else {
            return;
        };
        let mut entries = self.entries.lock();
        entries.insert(key, Entry { hash, version });
    }

    /// Drops the entries of deleted objects.
    pub fn retain_cached(&self, caches: &Caches) {
        let mut entries = self.entries.lock();
        entries.retain(|(kind, namespace, name), _| caches.version(kind, &(namespace.clone(), name.clone())).is_some());
    }
}
