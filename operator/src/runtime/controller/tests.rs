//! Tests of reconciles and events in a terminating namespace.

use std::sync::atomic::AtomicUsize;

use kube::{Api, api::PostParams, runtime::events::EventType};
use serde_json::json;

use super::*;
use crate::runtime::tests::context;

/// Tries to create an object on every reconcile.
struct Creator(Arc<Context>);

impl Reconciler for Creator {
    const KIND: &'static str = "Tenant";
    type Object = Tenant;
    type State = ();

    async fn reconcile(&self, tenant: &Arc<Tenant>, _: &mut ObjectState<()>) -> Result<Option<Duration>, Error> {
        let api: Api<Tenant> = Api::namespaced(self.0.client.clone(), "apps");
        api.create(&PostParams::default(), tenant)
            .await
            .map_err(Error::kubernetes("make it"))?;
        Ok(None)
    }
}

/// Returns a context whose API server rejects every request, and a function that counts the requests.
fn rejecting_context() -> (Arc<Context>, impl Fn() -> usize) {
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

fn created_in(year: u32) -> Tenant {
    let metadata = json!({ "namespace": "apps", "name": "acme", "creationTimestamp": format!("{year}-01-01T00:00:00Z") });
    serde_json::from_value(json!({ "metadata": metadata, "spec": { "clusterRef": { "name": "prod" } } })).unwrap()
}

#[tokio::test]
async fn terminating_namespace_is_paused_except_for_finalizers() {
    let (context, requests) = rejecting_context();
    let store = Store::default();
    let controller = Arc::new(Controller {
        reconciler: Creator(context.clone()),
        stores: vec![store.clone()],
        tracker: context.watchdog.register("Tenant", || None),
        states: ObjectStates::default(),
        metrics: context.metrics.controller("Tenant", 1),
        context: context.clone(),
    });
    let reconcile = |tenant: &Tenant| {
        store.insert(tenant);
        controller.clone().process(key(tenant), Cause::Change)
    };
    let mut tenant = created_in(2020);
    assert_eq!(reconcile(&tenant).await, Some(terminating::PAUSE));
    assert!(reconcile(&tenant).await.is_some(), "the object may outlast the pause");
    assert_eq!(requests(), 1);
    assert_eq!(
        context
            .terminating
            .remaining_pause(&tenant, Instant::now() + 2 * terminating::PAUSE),
        None
    );
    tenant.metadata.deletion_timestamp = tenant.metadata.creation_timestamp.clone();
    assert!(reconcile(&tenant).await.unwrap() < terminating::PAUSE);
    assert_eq!(requests(), 2);
}

#[tokio::test]
async fn events_are_skipped_until_the_namespace_is_recreated() {
    let (context, requests) = rejecting_context();
    for (year, expected) in [(2020, 1), (2020, 1), (2019, 1), (2021, 2)] {
        context
            .event(&created_in(year), EventType::Normal, "Ready", "Reconcile", String::new())
            .await;
        assert_eq!(requests(), expected, "{year}");
    }
}
