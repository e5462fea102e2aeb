//! Cache of the names of cordoned nodes. The API server filters the watch, so other nodes cost nothing.
//!
//! Changes trigger no reconcile, because every cluster is polled. With `watchNamespaces` the operator may not watch nodes, and the cache is
//! empty.

use k8s_openapi::api::core::v1::Node;
use kube::{
    Api, Client,
    api::{ObjectMeta, PartialObjectMeta},
    runtime::reflector::ObjectRef,
};

use super::{
    scope::Scope,
    typed::{TypedCache, WatchTask, open_cache},
    watch,
};

pub struct CordonedNodes(Option<TypedCache<PartialObjectMeta<Node>>>);

impl CordonedNodes {
    pub(super) fn open(client: &Client, scope: &Scope, watches: &mut Vec<WatchTask>) -> Self {
        let config = watch::config().fields("spec.unschedulable=true");
        CordonedNodes((*scope == Scope::All).then(|| open_cache(Api::all(client.clone()), config, trim, watches, |_, _| {})))
    }

    pub(super) fn contains(&self, node: &str) -> bool {
        self.0
            .as_ref()
            .is_some_and(|nodes| nodes.store.get(&ObjectRef::new(node)).is_some())
    }
}

fn trim(node: &mut PartialObjectMeta<Node>) {
    node.metadata = ObjectMeta {
        name: node.metadata.name.take(),
        ..ObjectMeta::default()
    };
}
