//! [`TypedCache`] keeps the [`Store`] of one kind up to date. It notifies a callback of each addition, change or deletion after
//! the store is updated.

use std::{
    collections::HashSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use futures::{
    FutureExt, Stream, StreamExt, TryStreamExt,
    future::{self, BoxFuture},
};
use kube::{
    Api,
    runtime::watcher::{self, Event},
};

use super::{
    store::{Storable, Store},
    watch,
};
use crate::runtime::key::{Key, key};

/// A future that keeps one cache up to date while it is polled.
pub type WatchTask = BoxFuture<'static, ()>;

/// The objects of one kind and scope. Clones share the store.
#[derive(Clone)]
pub struct TypedCache<K> {
    pub store: Store<K>,
    /// Whether the initial list is complete.
    pub listed: Arc<AtomicBool>,
}

/// The state of an object after a watch event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// Added or changed, and visible in the store.
    Present,
    Deleted,
}

/// Creates a cache of trimmed objects and appends its watch to `watches`. Calls `notify` for each change.
pub fn open_cache<K>(
    api: Api<K>,
    config: watcher::Config,
    trim: fn(&mut K),
    watches: &mut Vec<WatchTask>,
    notify: impl Fn(&K, Presence) + Send + 'static,
) -> TypedCache<K>
where
    K: Storable,
{
    from_events(watch::events(api, config).map_ok(WatchItem::Event), trim, watches, notify)
}

pub(super) enum WatchItem<K> {
    Event(Event<K>),
    /// Treated as deleted, so that no decision is based on its previous state.
    Unreadable(Key),
}

pub(super) fn from_events<K>(
    events: impl Stream<Item = watcher::Result<WatchItem<K>>> + Send + 'static,
    trim: fn(&mut K),
    watches: &mut Vec<WatchTask>,
    notify: impl Fn(&K, Presence) + Send + 'static,
) -> TypedCache<K>
where
    K: Storable,
{
    let store = Store::default();
    let cache = TypedCache {
        store,
        listed: Arc::default(),
    };
    let mut cache_writer = CacheWriter {
        cache: cache.clone(),
        initial: Store::default(),
        unlisted: HashSet::new(),
        notify,
    };
    let watch = events.for_each(move |item| {
        match item {
            Ok(WatchItem::Event(event)) => cache_writer.apply(event.modify(trim)),
            Ok(WatchItem::Unreadable(object)) => cache_writer.remove(&object),
            Err(error) => watch::log_error::<K>(&error),
        }
        future::ready(())
    });
    watches.push(watch.boxed());
    cache
}

/// Applies watch events to a store.
struct CacheWriter<K, F> {
    cache: TypedCache<K>,
    /// The initial list, until it is complete.
    initial: Store<K>,
    /// Objects that were cached before the current relist and have not appeared in it yet.
    unlisted: HashSet<Key>,
    notify: F,
}

impl<K: Storable, F: Fn(&K, Presence)> CacheWriter<K, F> {
    /// The initial list becomes visible when it is complete. A relist is applied incrementally, because a second copy would double the
    /// memory.
    fn apply(&mut self, event: Event<K>) {
        let store = &self.cache.store;
        let is_first = !self.cache.listed.load(Ordering::Relaxed);
        match event {
            Event::Init if is_first => self.initial = Store::default(),
            Event::InitApply(object) if is_first => self.initial.insert(&object),
            Event::InitDone if is_first => {
                store.fill(&self.initial);
                store.state().for_each(|object| (self.notify)(&object, Presence::Present));
                self.cache.listed.store(true, Ordering::Relaxed);
            }
            Event::Init => self.unlisted = store.keys_from(Key::default()).collect(),
            Event::Apply(object) | Event::InitApply(object) => self.put(&object),
            Event::Delete(object) => self.remove(&key(&object)),
            Event::InitDone => std::mem::take(&mut self.unlisted).iter().for_each(|object| self.remove(object)),
        }
    }

    fn put(&mut self, object: &K) {
        let key = key(object);
        self.unlisted.remove(&key);
        if let Some(old) = self.cache.store.get(&key) {
            if old.meta() == object.meta() {
                return;
            }
            if old.meta().uid != object.meta().uid {
                self.remove(&key);
            }
        }
        self.cache.store.insert(object);
        (self.notify)(object, Presence::Present);
    }

    fn remove(&self, key: &Key) {
        if let Some(object) = self.cache.store.remove(key) {
            (self.notify)(&object, Presence::Deleted);
        }
    }
}

impl<K: Storable> TypedCache<K> {
    pub fn get(&self, key: &Key) -> Option<Arc<K>> {
        self.store.get(key)
    }

    /// Returns the matching objects of a namespace, or `None` until the initial list is complete.
    pub fn listed_in(&self, namespace: &str, matches: impl Fn(&K) -> bool) -> Option<Vec<Arc<K>>> {
        self.listed
            .load(Ordering::Relaxed)
            .then(|| self.store.in_namespace(namespace, matches))
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use kvfleet_crds::Tenant;

    use super::*;

    fn tenant(name: &str, cluster: &str) -> Tenant {
        let text = format!(
            "{{apiVersion: kvfleet.dev/v1alpha1, kind: Tenant, metadata: {{name: {name}, namespace: apps}}, spec: {{clusterRef: {{name: {cluster}}}}}}}"
        );
        serde_yaml::from_str(&text).unwrap()
    }

    #[test]
    fn notifies_after_store_update_and_on_relist_deletion() {
        let store = Store::default();
        let cache = TypedCache {
            store,
            listed: Arc::default(),
        };
        let notified = RefCell::new(Vec::new());
        let mut cache_writer = CacheWriter {
            cache: cache.clone(),
            initial: Store::default(),
            unlisted: HashSet::new(),
            notify: |tenant: &Tenant, presence| notified.borrow_mut().push((key(tenant).1, presence, cache.store.count())),
        };
        let mut send = |event: Event<Tenant>| {
            cache_writer.apply(event);
            notified.take()
        };
        let expected = |name: &str, presence, count| vec![(name.to_owned(), presence, count)];
        assert_eq!(send(Event::Init), []);
        assert_eq!(send(Event::InitApply(tenant("a", "prod"))), [], "not visible in the store yet");
        assert_eq!(send(Event::InitDone), expected("a", Presence::Present, 1));
        assert_eq!(send(Event::Apply(tenant("b", "prod"))), expected("b", Presence::Present, 2));
        assert_eq!(send(Event::Delete(tenant("b", "prod"))), expected("b", Presence::Deleted, 1));
        for event in [Event::Init, Event::InitApply(tenant("a", "prod")), Event::InitDone] {
            assert_eq!(send(event), [], "an unchanged relist triggers no reconcile");
        }
        let mut recreated = tenant("a", "test");
        recreated.metadata.uid = Some("u2".to_owned());
        let replaced = [expected("a", Presence::Deleted, 0), expected("a", Presence::Present, 1)].concat();
        assert_eq!(send(Event::Apply(recreated)), replaced);
        // Tenant `a` was deleted while the watch was down.
        assert_eq!(send(Event::Init), []);
        assert_eq!(send(Event::InitDone), expected("a", Presence::Deleted, 0));
    }
}
