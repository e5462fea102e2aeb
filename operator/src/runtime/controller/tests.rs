//! Looks and events in a namespace that is being deleted.

use std::sync::atomic::AtomicUsize;

use kube::{
    Api,
    api::PostParams,
    runtime::{events::EventType, reflector, watcher::Event},
};
use serde_json::json;

use super::*;
use crate::runtime::tests::context;

/// Tries to make something at each look.
struct Maker(Arc<Context>);

impl Reconciler for Maker {
    const KIND: &'static str = "Tenant";
    type Object = Tenant;
    type Notes = ();

    async fn reconcile(&self, tenant: &Arc<Tenant>, _: &mut Memory<()>) -> Result<Option<Duration>, Error> {
        let api: Api<Tenant> = Api::namespaced(self.0.client.clone(), "apps");
        api.create(&PostParams::default(), tenant)
            .await
            .map_err(Error::kubernetes("make it"))?;
        Ok(None)
    }
}

/// With the number of requests that were refused.
fn refusing() -> (Arc<Context>, impl Fn() -> usize) {
    let requests = Arc::new(AtomicUsize::new(0));
    let counted = requests.clone();
    let context = context(move |_| {
        counted.fetch_add(1, Ordering::Relaxed);
        (
            403,
            json!({ "code": 403, "details": { "causes": [{ "reason": "NamespaceTerminating" }] } }),
        )
    });
    (context, move || requests.load(Ordering::Relaxed))
}

fn made_in(year: u32) -> Tenant {
    let metadata = json!({ "namespace": "apps", "name": "acme", "creationTimestamp": format!("{year}-01-01T00:00:00Z") });
    serde_json::from_value(json!({ "metadata": metadata, "spec": { "clusterRef": { "name": "prod" } } })).unwrap()
}

#[tokio::test]
async fn a_terminating_namespace_is_left_alone_but_for_its_finalizers() {
    let (context, requests) = refusing();
    let (store, mut writer) = reflector::store();
    let work = Arc::new(Work {
        reconciler: Maker(context.clone()),
        stores: vec![store],
        looks: context.watchdog.add("Tenant", || None),
        memories: Memories::default(),
        metrics: context.metrics.controller("Tenant", 1),
        context: context.clone(),
    });
    let mut look = |tenant: &Tenant| {
        writer.apply_watcher_event(&Event::Apply(tenant.clone()));
        work.clone().look(key(tenant), Cause::Change)
    };
    let mut tenant = made_in(2020);
    assert_eq!(look(&tenant).await, Some(terminating::REST));
    assert!(look(&tenant).await.is_some(), "it may outlast the rest");
    assert_eq!(requests(), 1);
    assert_eq!(context.terminating.rest(&tenant, Instant::now() + 2 * terminating::REST), None);
    tenant.metadata.deletion_timestamp = tenant.metadata.creation_timestamp.clone();
    assert!(look(&tenant).await.unwrap() < terminating::REST);
    assert_eq!(requests(), 2);
}

#[tokio::test]
async fn a_terminating_namespace_gets_no_events_and_its_successor_does() {
    let (context, requests) = refusing();
    for (year, expected) in [(2020, 1), (2020, 1), (2019, 1), (2021, 2)] {
        context
            .event(&made_in(year), EventType::Normal, "Ready", "Reconcile", String::new())
            .await;
        assert_eq!(requests(), expected, "{year}");
    }
}
