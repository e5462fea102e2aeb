//! One kind of objects, kept in memory as typed values.
//!
//! In: a watch. Out: [`Kept`]: the objects by name; and word of each that has come, changed or gone, once it can be looked up. Absent: what
//! a change means.

use std::{
    collections::HashSet,
    fmt::Debug,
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
    Api, Resource,
    runtime::{
        reflector::{self, ObjectRef, Store, store::Writer},
        watcher::{self, Event},
    },
};
use serde::de::DeserializeOwned;

use crate::runtime::{
    key::{Key, reference},
    watch,
};

/// What keeps one kind current while it is polled.
pub type Watch = BoxFuture<'static, ()>;

/// The objects of one kind and scope. Clones share them.
#[derive(Clone)]
pub struct Kept<K: Resource<DynamicType = ()> + Clone + 'static> {
    pub store: Store<K>,
    /// Whether a complete list has come.
    pub listed: Arc<AtomicBool>,
}

/// What has happened to an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It has come or changed, and can be looked up.
    There,
    /// It has gone.
    Gone,
}

/// Keeps the objects of an API, `trim`med, while the watch that it adds is polled, and tells each change of one.
pub fn keep<K>(
    api: Api<K>,
    config: watcher::Config,
    trim: fn(&mut K),
    watches: &mut Vec<Watch>,
    tell: impl Fn(&K, Fate) + Send + 'static,
) -> Kept<K>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
{
    follow(watch::events(api, config).map_ok(Seen::Event), trim, watches, tell)
}

/// What a watch tells.
pub(super) enum Seen<K: Resource<DynamicType = ()>> {
    Event(Event<K>),
    /// As good as gone: nothing is decided on what it was before.
    Unreadable(ObjectRef<K>),
}

pub(super) fn follow<K>(
    events: impl Stream<Item = watcher::Result<Seen<K>>> + Send + 'static,
    trim: fn(&mut K),
    watches: &mut Vec<Watch>,
    tell: impl Fn(&K, Fate) + Send + 'static,
) -> Kept<K>
where
    K: Resource<DynamicType = ()> + Clone + Send + Sync + 'static,
{
    let (store, writer) = reflector::store();
    let kept = Kept {
        store,
        listed: Arc::default(),
    };
    let mut noted = Noted {
        kept: kept.clone(),
        writer,
        unlisted: HashSet::new(),
        tell,
    };
    let watch = events.for_each(move |seen| {
        match seen {
            Ok(Seen::Event(event)) => noted.note(event.modify(|object| shrink(object, trim))),
            Ok(Seen::Unreadable(object)) => noted.remove(&object),
            Err(error) => watch::log_break::<K>(&error),
        }
        future::ready(())
    });
    watches.push(watch.boxed());
    kept
}

/// A copy has no spare capacity. A list that was read from JSON has room for four items at least.
fn shrink<K: Clone>(object: &mut K, trim: fn(&mut K)) {
    trim(object);
    *object = object.clone();
}

/// What keeps a store as a watch tells.
struct Noted<K: Resource<DynamicType = ()> + Clone + 'static, F> {
    kept: Kept<K>,
    writer: Writer<K>,
    /// What there was before the list that is coming, and has not been in it so far.
    unlisted: HashSet<ObjectRef<K>>,
    tell: F,
}

impl<K, F> Noted<K, F>
where
    K: Resource<DynamicType = ()> + Clone + 'static,
    F: Fn(&K, Fate),
{
    /// The first list is shown when it is complete. A later one is worked in as it comes: a second copy would double the memory.
    fn note(&mut self, event: Event<K>) {
        let is_first = !self.kept.listed.load(Ordering::Relaxed);
        match event {
            Event::Init | Event::InitApply(_) if is_first => self.writer.apply_watcher_event(&event),
            Event::InitDone if is_first => {
                self.writer.apply_watcher_event(&event);
                self.kept.store.state().iter().for_each(|object| (self.tell)(object, Fate::There));
                self.kept.listed.store(true, Ordering::Relaxed);
            }
            Event::Init => {
                self.unlisted = self
                    .kept
                    .store
                    .state()
                    .iter()
                    .map(|object| ObjectRef::from_obj(&**object))
                    .collect()
            }
            Event::Apply(object) | Event::InitApply(object) => self.put(object),
            Event::Delete(object) => self.remove(&ObjectRef::from_obj(&object)),
            Event::InitDone => std::mem::take(&mut self.unlisted).iter().for_each(|object| self.remove(object)),
        }
    }

    fn put(&mut self, object: K) {
        let reference = ObjectRef::from_obj(&object);
        self.unlisted.remove(&reference);
        if let Some(old) = self.kept.store.get(&reference) {
            if old.meta() == object.meta() {
                return;
            }
            if old.meta().uid != object.meta().uid {
                self.remove(&reference);
            }
        }
        self.writer.apply_watcher_event(&Event::Apply(object));
        if let Some(object) = self.kept.store.get(&reference) {
            (self.tell)(&object, Fate::There);
        }
    }

    fn remove(&mut self, object: &ObjectRef<K>) {
        let Some(object) = self.kept.store.get(object) else { return };
        self.writer.apply_watcher_event(&Event::Delete(K::clone(&object)));
        (self.tell)(&object, Fate::Gone);
    }
}

impl<K: Resource<DynamicType = ()> + Clone + 'static> Kept<K> {
    pub fn get(&self, key: &Key) -> Option<Arc<K>> {
        self.store.get(&reference(key))
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use kvfleet_crds::Tenant;

    use super::*;
    use crate::runtime::key::key;

    fn tenant(name: &str, cluster: &str) -> Tenant {
        let text = format!(
            "{{apiVersion: kvfleet.dev/v1alpha1, kind: Tenant, metadata: {{name: {name}, namespace: apps}}, spec: {{clusterRef: {{name: {cluster}}}}}}}"
        );
        serde_yaml::from_str(&text).unwrap()
    }

    #[test]
    fn a_change_is_told_when_it_can_be_looked_up_and_so_is_what_a_new_list_lacks() {
        let (store, writer) = reflector::store();
        let kept = Kept {
            store,
            listed: Arc::default(),
        };
        let told = RefCell::new(Vec::new());
        let mut noted = Noted {
            kept: kept.clone(),
            writer,
            unlisted: HashSet::new(),
            tell: |tenant: &Tenant, fate| told.borrow_mut().push((key(tenant).1, fate, kept.store.len())),
        };
        let mut happens = |event: Event<Tenant>| {
            noted.note(event);
            told.take()
        };
        let named = |name: &str, fate, others| vec![(name.to_owned(), fate, others)];
        assert_eq!(happens(Event::Init), []);
        assert_eq!(happens(Event::InitApply(tenant("a", "prod"))), [], "it cannot be looked up yet");
        assert_eq!(happens(Event::InitDone), named("a", Fate::There, 1));
        assert_eq!(happens(Event::Apply(tenant("b", "prod"))), named("b", Fate::There, 2));
        assert_eq!(happens(Event::Delete(tenant("b", "prod"))), named("b", Fate::Gone, 1));
        for event in [Event::Init, Event::InitApply(tenant("a", "prod")), Event::InitDone] {
            assert_eq!(happens(event), [], "a list that shows nothing new causes no look");
        }
        // The watch broke, and meanwhile a was deleted.
        assert_eq!(happens(Event::Init), []);
        assert_eq!(happens(Event::InitDone), named("a", Fate::Gone, 0));
    }
}
