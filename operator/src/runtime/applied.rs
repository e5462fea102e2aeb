//! Which objects are known to be as wanted, so that they are neither read nor written.
//!
//! In: what [`super::apply`] found or wrote. Out: whether an object of the same version is still so. Absent: the objects.

use std::collections::HashMap;

use super::{caches::Caches, locked::Locked};

/// Which objects were found as wanted, at which version.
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
    /// Whether an object of this version is what gives this hash.
    pub fn is_current(&self, key: &ObjectId, hash: &str, version: Option<&str>) -> bool {
        let entries = self.entries.lock();
        entries.get(key)
            .is_some_and(|entries| entries.hash == hash && Some(entries.version.as_str()) == version)
    }

    /// Notes that it is. Of a kind that is not in the caches no version is known to compare with.
    pub fn record(&self, key: ObjectId, hash: String, version: Option<String>) {
        let Some(version) = version.filter(|_| Caches::is_cached_kind(&key.0)) else {
            return;
        };
        let mut entries = self.entries.lock();
        entries.insert(key, Entry { hash, version });
    }

    /// Forgets the objects that are gone.
    pub fn retain_cached(&self, caches: &Caches) {
        let mut entries = self.entries.lock();
        entries.retain(|(kind, namespace, name), _| caches.version(kind, &(namespace.clone(), name.clone())).is_some());
    }
}
