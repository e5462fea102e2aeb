//! [`PackedCache`] holds one kind of cluster-owned object as compressed JSON, indexed by name and by cluster (docs/internals/adr/0032).
//!
//! The Kubernetes structs reserve space for every optional field, so a trimmed pod is several times larger than its JSON. The custom
//! resources use [`super::typed`] instead.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
    marker::PhantomData,
    sync::Arc,
};

use futures::{FutureExt, StreamExt, future};
use kube::{
    Api, Resource, ResourceExt,
    runtime::watcher::{self, Event},
};
use kvfleet_crds::names::LABEL_INSTANCE;
use serde::{Serialize, de::DeserializeOwned};
use tokio::sync::SetOnce;

use super::{
    dictionary::{Compressed, Compressor},
    typed::WatchTask,
    watch,
};
use crate::runtime::{
    key::{Key, key},
    locked::Locked,
};

/// The objects of one kind and scope.
pub struct PackedCache<K> {
    table: Locked<Table>,
    listed: SetOnce<()>,
    kind: PhantomData<K>,
}

#[derive(Default)]
struct Table {
    objects: BTreeMap<Arc<Key>, Entry>,
    /// Pairs of cluster name and object key.
    by_cluster: BTreeSet<(String, Arc<Key>)>,
    compressor: Compressor,
}

struct Entry {
    object: Compressed,
    cluster: Option<String>,
    /// Whether the object was cached before the current relist and has not appeared in it yet.
    is_unlisted: bool,
}

impl<K> PackedCache<K>
where
    K: Resource<DynamicType = ()> + Clone + Debug + Serialize + DeserializeOwned + Send + Sync + 'static,
{
    /// Creates a cache of trimmed objects and appends its watch to `watches`. After each change, calls `notify` with the affected clusters.
    pub fn open(
        api: Api<K>,
        config: watcher::Config,
        trim: fn(&mut K),
        watches: &mut Vec<WatchTask>,
        notify: impl Fn(Key) + Send + 'static,
    ) -> Arc<Self> {
        let cache = Arc::new(Self::empty());
        let writer = cache.clone();
        let watch = watch::events(api, config).for_each(move |event| {
            match event {
                Ok(event) => writer.apply(event.modify(trim)).into_iter().for_each(&notify),
                Err(error) => watch::log_error::<K>(&error),
            }
            future::ready(())
        });
        watches.push(watch.boxed());
        cache
    }

    /// Waits until the initial list is complete.
    pub async fn wait_for_sync(self: Arc<Self>) {
        self.listed.wait().await;
    }

    pub fn is_listed(&self) -> bool {
        self.listed.initialized()
    }

    pub fn get(&self, key: &Key) -> Option<Arc<K>> {
        self.table.lock().unpack(key)
    }

    pub fn version(&self, key: &Key) -> Option<String> {
        self.get(key)?.resource_version()
    }

    /// Returns the objects of a cluster, sorted by name.
    pub fn of_cluster(&self, (namespace, name): &Key) -> Vec<Arc<K>> {
        let table = self.table.lock();
        let from = table
            .by_cluster
            .range((name.clone(), Arc::new((namespace.clone(), String::new())))..);
        from.take_while(|(cluster, key)| cluster == name && key.0 == *namespace)
            .filter_map(|(_, key)| table.unpack(key))
            .collect()
    }

    pub fn in_namespace(&self, namespace: &str) -> Vec<Arc<K>> {
        let table = self.table.lock();
        let from = table.objects.range(Arc::new((namespace.to_owned(), String::new()))..);
        from.take_while(|(key, _)| key.0 == namespace)
            .filter_map(|(key, _)| table.unpack(key))
            .collect()
    }

    fn empty() -> Self {
        PackedCache {
            table: Locked::default(),
            listed: SetOnce::new(),
            kind: PhantomData,
        }
    }

    /// Applies a watch event and returns the affected clusters. A list is applied incrementally, because a second copy would double the
    /// memory.
    fn apply(&self, event: Event<K>) -> BTreeSet<Key> {
        let mut table = self.table.lock();
        match event {
            Event::Init => {
                table.objects.values_mut().for_each(|entry| entry.is_unlisted = true);
                BTreeSet::new()
            }
            Event::Apply(object) | Event::InitApply(object) => {
                let json = serde_json::to_vec(&object).unwrap_or_default();
                table.put(key(&object), &json, object.labels().get(LABEL_INSTANCE))
            }
            Event::Delete(object) => table.remove(&key(&object)).into_iter().collect(),
            Event::InitDone => {
                // Only the first list sets it.
                let _ = self.listed.set(());
                table.remove_unlisted()
            }
        }
    }
}

impl Table {
    /// The cached JSON should always parse. Otherwise the object is treated as absent, because a panic would stop all reconciles.
    fn unpack<K: DeserializeOwned>(&self, key: &Key) -> Option<Arc<K>> {
        let json = &self.objects.get(key)?.object.json();
        let object = serde_json::from_slice(json).inspect_err(|error| tracing::error!(?key, %error, "a cached object cannot be read"));
        object.ok().map(Arc::new)
    }

    fn put(&mut self, key: Key, json: &[u8], cluster: Option<&String>) -> BTreeSet<Key> {
        if let Some(same) = self.objects.get_mut(&key).filter(|entry| entry.object.json() == json) {
            same.is_unlisted = false;
            return BTreeSet::new();
        }
        let affected = [self.remove(&key), cluster.map(|cluster| (key.0.clone(), cluster.clone()))];
        let key = Arc::new(key);
        self.by_cluster.extend(cluster.map(|cluster| (cluster.clone(), key.clone())));
        let entry = Entry {
            object: self.compressor.compress(json),
            cluster: cluster.cloned(),
            is_unlisted: false,
        };
        self.objects.insert(key, entry);
        affected.into_iter().flatten().collect()
    }

    /// Removes an object and returns the cluster that it belonged to.
    fn remove(&mut self, key: &Key) -> Option<Key> {
        let (key, entry) = self.objects.remove_entry(key)?;
        let (cluster, key) = self.by_cluster.take(&(entry.cluster?, key))?;
        Some((key.0.clone(), cluster))
    }

    fn remove_unlisted(&mut self) -> BTreeSet<Key> {
        let unlisted = self.objects.iter().filter(|(_, entry)| entry.is_unlisted);
        let deleted: Vec<_> = unlisted.map(|(key, _)| key.clone()).collect();
        deleted.iter().filter_map(|key| self.remove(key)).collect()
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::Pod;
    use serde_json::json;

    use super::*;

    fn pod(namespace: &str, name: &str, cluster: &str) -> Pod {
        serde_json::from_value(json!({ "metadata": { "namespace": namespace, "name": name, "labels": { LABEL_INSTANCE: cluster } } }))
            .unwrap()
    }

    fn cluster(namespace: &str, name: &str) -> Key {
        (namespace.to_owned(), name.to_owned())
    }

    #[test]
    fn lookup_by_cluster_is_scoped_to_its_namespace() {
        let cache = PackedCache::empty();
        for (namespace, name, cluster) in [
            ("b", "y", "prod"),
            ("b", "x", "prod"),
            ("a", "x", "prod"),
            ("c", "x", "prod"),
            ("c", "z", "test"),
        ] {
            cache.apply(Event::Apply(pod(namespace, name, cluster)));
        }
        assert_eq!(
            cache.of_cluster(&cluster("b", "prod")),
            ["x", "y"].map(|name| Arc::new(pod("b", name, "prod")))
        );
        assert_eq!(cache.of_cluster(&cluster("c", "prod")).len(), 1);
        assert_eq!(
            cache.apply(Event::Apply(pod("c", "x", "test"))),
            [cluster("c", "prod"), cluster("c", "test")].into()
        );
        assert_eq!(cache.of_cluster(&cluster("c", "prod")), []);
    }

    #[test]
    fn relist_reports_only_changes_and_drops_deleted_objects() {
        let cache = Arc::new(PackedCache::empty());
        let retained = pod("a", "x", "prod");
        let deleted = pod("a", "y", "test");
        for event in [
            Event::Init,
            Event::InitApply(retained.clone()),
            Event::InitApply(deleted),
            Event::InitDone,
        ] {
            assert_eq!(cache.clone().wait_for_sync().now_or_never(), None);
            cache.apply(event);
        }
        assert_eq!(cache.clone().wait_for_sync().now_or_never(), Some(()));
        for event in [Event::Init, Event::InitApply(retained.clone())] {
            assert_eq!(cache.apply(event), [].into());
        }
        assert_eq!(cache.apply(Event::InitDone), [cluster("a", "test")].into());
        assert_eq!(cache.apply(Event::Delete(retained)), [cluster("a", "prod")].into());
        let table = cache.table.lock();
        assert!(table.objects.is_empty() && table.by_cluster.is_empty());
    }
}
