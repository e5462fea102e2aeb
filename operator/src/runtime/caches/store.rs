//! [`Store`] holds the objects of one kind, sorted by namespace and name. Tenants are numerous, so they are held as compressed JSON and
//! parsed on each read (docs/internals/adr/0032).

use std::{collections::BTreeMap, fmt::Debug, sync::Arc};

use k8s_openapi::api::core::v1::Node;
use kube::{Resource, api::PartialObjectMeta};
use kvfleet_crds::{KvBackup, KvCluster, KvRestore, Tenant};
use serde::{Serialize, de::DeserializeOwned};
use tokio::sync::SetOnce;

use super::dictionary::{Compressed, Compressor};
use crate::runtime::{
    key::{Key, key},
    locked::Locked,
};

/// A kind that a [`Store`] can hold.
pub trait Storable: Resource<DynamicType = ()> + Clone + Debug + Serialize + DeserializeOwned + Send + Sync + 'static {
    const IS_COMPRESSED: bool = false;
}

impl Storable for KvCluster {}
impl Storable for KvBackup {}
impl Storable for KvRestore {}
impl Storable for PartialObjectMeta<Node> {}
impl Storable for Tenant {
    const IS_COMPRESSED: bool = true;
}

/// Clones share the objects.
#[derive(Clone, Debug)]
pub struct Store<K> {
    table: Arc<Locked<Table<K>>>,
    filled: Arc<SetOnce<()>>,
}

#[derive(Debug)]
struct Table<K> {
    /// Each object with its generation.
    objects: BTreeMap<Key, (i64, Stored<K>)>,
    compressor: Compressor,
}

#[derive(Debug)]
enum Stored<K> {
    Typed(Arc<K>),
    Compressed(Compressed),
}

impl<K> Default for Store<K> {
    fn default() -> Self {
        let table = Table {
            objects: BTreeMap::new(),
            compressor: Compressor::default(),
        };
        Store {
            table: Arc::new(Locked::new(table)),
            filled: Arc::default(),
        }
    }
}

impl<K: Storable> Store<K> {
    pub fn get(&self, key: &Key) -> Option<Arc<K>> {
        self.table.lock().objects.get(key)?.1.object()
    }

    pub fn contains(&self, key: &Key) -> bool {
        self.table.lock().objects.contains_key(key)
    }

    pub fn count(&self) -> usize {
        self.table.lock().objects.len()
    }

    /// Returns all objects, and parses one at a time.
    pub fn state(&self) -> impl Iterator<Item = Arc<K>> {
        self.keys_from(Key::default()).filter_map(|key| self.get(&key))
    }

    /// Returns the keys from `first` on. The iterator holds no lock.
    pub fn keys_from(&self, first: Key) -> impl Iterator<Item = Key> {
        let first = self.table.lock().objects.range(first..).next().map(|(key, _)| key.clone());
        std::iter::successors(first, |last| {
            let table = self.table.lock();
            table.objects.range(last..).map(|(key, _)| key).find(|key| *key != last).cloned()
        })
    }

    pub fn keys_in(&self, namespace: &str) -> impl Iterator<Item = Key> {
        self.keys_from((namespace.to_owned(), String::new()))
            .take_while(move |key| key.0 == namespace)
    }

    pub fn in_namespace(&self, namespace: &str, matches: impl Fn(&K) -> bool) -> Vec<Arc<K>> {
        let table = self.table.lock();
        let own = table
            .objects
            .range((namespace.to_owned(), String::new())..)
            .take_while(|(key, _)| key.0 == namespace);
        own.filter_map(|(_, (_, stored))| stored.object())
            .filter(|object| matches(object))
            .collect()
    }

    /// Appends an item for each object's key and generation, without parsing the object.
    pub fn list_generations<T>(&self, items: &mut Vec<T>, item: impl Fn(Key, i64) -> T) {
        items.extend(
            self.table
                .lock()
                .objects
                .iter()
                .map(|(key, (generation, _))| item(key.clone(), *generation)),
        );
    }

    pub(in crate::runtime) fn insert(&self, object: &K) {
        let mut table = self.table.lock();
        let stored = match K::IS_COMPRESSED.then(|| serde_json::to_vec(object)) {
            Some(Ok(json)) => Stored::Compressed(table.compressor.compress(&json)),
            // The clone releases spare capacity: a `Vec` parsed from JSON has capacity for at least four items.
            Some(Err(_)) | None => Stored::Typed(Arc::new(object.clone())),
        };
        table
            .objects
            .insert(key(object), (object.meta().generation.unwrap_or_default(), stored));
    }

    pub(super) fn remove(&self, key: &Key) -> Option<Arc<K>> {
        self.table.lock().objects.remove(key)?.1.object()
    }

    /// Takes over the objects of the initial list.
    pub(super) fn fill(&self, listed: &Self) {
        std::mem::swap(&mut *self.table.lock(), &mut *listed.table.lock());
        // It fails only if it is set already.
        let _ = self.filled.set(());
    }

    /// Waits until the initial list is complete.
    pub(super) async fn wait_for_sync(self) {
        self.filled.wait().await;
    }
}

impl<K: Storable> Stored<K> {
    /// The cached JSON should always parse. Otherwise the object is treated as absent, because a panic would stop all reconciles.
    fn object(&self) -> Option<Arc<K>> {
        match self {
            Stored::Typed(object) => Some(object.clone()),
            Stored::Compressed(compressed) => serde_json::from_slice(&compressed.json())
                .inspect_err(|error| tracing::error!(%error, "a cached object cannot be read"))
                .ok()
                .map(Arc::new),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tenants_are_returned_unchanged_and_by_namespace() {
        let spec = "{clusterRef: {name: prod}, quota: {storage: 1024}, credentials: {token: false}, \
                    grants: [{name: web, secretName: web, rules: [{prefix: 'a,b:é', scopes: [read]}]}]}";
        let tenants = [("a", "x"), ("b", "x"), ("b", "y"), ("bb", "x")].map(|(namespace, name)| {
            let text = format!("{{metadata: {{namespace: {namespace}, name: {name}}}, spec: {spec}, status: {{shard: 0}}}}");
            Arc::new(serde_yaml::from_str::<Tenant>(&text).unwrap())
        });
        let store = Store::<Tenant>::default();
        for tenant in &tenants {
            store.insert(tenant);
        }
        assert_eq!(store.state().collect::<Vec<_>>(), tenants);
        assert_eq!(store.in_namespace("b", |_| true), tenants[1..3]);
        assert_eq!(["a", "ab", "b"].map(|namespace| store.keys_in(namespace).count()), [1, 0, 2]);
    }
}
