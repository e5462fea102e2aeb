//! Which objects are known to be as wanted, so that they are neither read nor written.
//!
//! In: what [`super::apply`] found or wrote. Out: whether an object of the same version is still so. Absent: the objects.

use std::collections::HashMap;

use super::{caches::Caches, locked::Locked};

/// Which objects were found as wanted, at which version.
#[derive(Debug, Default)]
pub struct Applied {
    seen: Locked<HashMap<Name, Seen>>,
}

/// An object's kind, namespace and name.
pub type Name = (String, String, String);

#[derive(Debug)]
struct Seen {
    hash: String,
    version: String,
}

impl Applied {
    /// Whether an object of this version is what gives this hash.
    pub fn holds(&self, key: &Name, hash: &str, version: Option<&str>) -> bool {
        let seen = self.seen.lock();
        seen.get(key)
            .is_some_and(|seen| seen.hash == hash && Some(seen.version.as_str()) == version)
    }

    /// Notes that it is. Of a kind that is not in the caches no version is known to compare with.
    pub fn record(&self, key: Name, hash: String, version: Option<String>) {
        let Some(version) = version.filter(|_| Caches::keeps(&key.0)) else {
            return;
        };
        let mut seen = self.seen.lock();
        seen.insert(key, Seen { hash, version });
    }

    /// Forgets the objects that are gone.
    pub fn retain_cached(&self, caches: &Caches) {
        let mut seen = self.seen.lock();
        seen.retain(|(kind, namespace, name), _| caches.version(kind, &(namespace.clone(), name.clone())).is_some());
    }
}
