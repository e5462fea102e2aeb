//! What the controllers rely on, and only a real API server can show.

use anyhow::{Result, ensure};
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::{
    Api, ResourceExt,
    api::{ApiResource, DynamicObject, Patch, PatchParams},
    client::{Body, ClientBuilder},
    runtime::wait::await_condition,
};
use kvfleet_crds::KvCluster;
use kvfleet_operator::{
    error::Kind,
    runtime::{
        apply::apply,
        caches::Caches,
        context::Context,
        lease::guard::{LeaseGuard, Moment},
        metrics::Metrics,
        triggers,
        watchdog::Watchdog,
    },
};
use serde_json::json;
use tower::{BoxError, filter::FilterLayer};

use crate::place::{PATIENCE, Place};

#[tokio::test]
async fn an_object_that_is_made_between_read_and_apply_is_not_taken_over() -> Result<()> {
    let place = Place::new("runtime").await?;
    // Every read comes too early to see the object.
    let blind = FilterLayer::new(|mut request: hyper::Request<Body>| {
        if request.method().is_safe() {
            *request.uri_mut() = format!("{}-absent", request.uri().path()).parse()?;
        }
        Ok::<_, BoxError>(request)
    });
    let client = ClientBuilder::try_from(place.kubernetes.clone())?.with_layer(&blind).build();
    let (triggers, _triggered) = triggers::open(&[]);
    let (caches, _watches) = Caches::open(&client, Vec::new(), &triggers);
    let guard = LeaseGuard::new(PATIENCE, Moment::now());
    let context = Context::new(
        client,
        place.config(),
        caches,
        triggers,
        Watchdog::default(),
        Metrics::default(),
        guard,
    );
    let map = |name, owner| json!({ "metadata": { "name": name, "namespace": place.namespace }, "data": { "owner": owner } });

    apply::<ConfigMap>(&context, serde_json::from_value(map("free", "operator"))?).await?;
    let theirs: ConfigMap = place.create(map("taken", "user")).await?;
    let refused = apply::<ConfigMap>(&context, serde_json::from_value(map("taken", "operator"))?).await;
    ensure!(refused.is_err_and(|error| error.kind() == Kind::Conflict));
    ensure!(place.api::<ConfigMap>().get("taken").await? == theirs);
    Ok(())
}

#[tokio::test]
async fn an_unreadable_cluster_is_told_and_stops_no_other() -> Result<()> {
    let place = Place::new("runtime").await?;
    let odd = json!({ "metadata": { "name": "odd" }, "spec": { "storage": { "size": "1Gi" } } });
    place.create::<KvCluster>(odd).await?;
    // The schema, which other tests share, takes a number here that the operator's type does not.
    let raw: Api<DynamicObject> = Api::namespaced_with(place.client.clone(), &place.namespace, &ApiResource::erase::<KvCluster>(&()));
    let tenants = |count: u64| Patch::Merge(json!({ "status": { "tenants": count } }));
    raw.patch_status("odd", &PatchParams::default(), &tenants(1 << 40)).await?;
    let says = |words: &'static str, expected: bool| {
        let holds = move |odd: Option<&DynamicObject>| odd.is_some_and(|odd| odd.data["status"].to_string().contains(words) == expected);
        tokio::time::timeout(PATIENCE, await_condition(raw.clone(), "odd", holds))
    };

    let operator = place.operate();
    place.forming_cluster(json!({})).await?;
    says("InvalidSpec", true).await??;
    says("status.tenants: invalid value", true).await??;
    raw.patch_status("odd", &PatchParams::default(), &tenants(0)).await?;
    says("InvalidSpec", false).await??;
    operator.stop().await
}

#[tokio::test]
async fn a_deleted_certificate_is_seen_by_the_watch() -> Result<()> {
    let mut place = Place::new("runtime").await?;
    let operator = place.operate();
    place.forming_cluster(json!({})).await?;
    // Sooner than Secrets are read without a watch. Twice: the watch's first list may cover the first time.
    place.patience = PATIENCE / 2;
    for _ in 0..2 {
        let uid = place.api::<Secret>().get("prod-peer-tls").await?.uid();
        place.delete::<Secret>("prod-peer-tls").await?;
        let is_new = |secret: Option<&Secret>| secret.is_some_and(|secret| secret.uid() != uid);
        place.until("prod-peer-tls", "made again", is_new).await?;
    }
    operator.stop().await
}
