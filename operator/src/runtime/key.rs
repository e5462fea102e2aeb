//! An object's namespace and name, used as the key of all caches and queues.

use kube::{Resource, ResourceExt, runtime::reflector::ObjectRef};

pub type Key = (String, String);

pub fn key<K: Resource>(object: &K) -> Key {
    (object.namespace().unwrap_or_default(), object.name_any())
}

/// Converts a key to a kube-runtime object reference.
pub fn reference<K: Resource<DynamicType = ()>>(key: &Key) -> ObjectRef<K> {
    ObjectRef::new(&key.1).within(&key.0)
}
