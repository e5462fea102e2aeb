//! Tests of the controller runtime that need a real API server.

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
    error::ErrorKind,
    runtime::{
        apply::apply,
        caches::{Caches, triggers},
        context::Context,
        lease::guard::{ClockReading, LeaseGuard},
        metrics::Metrics,
        watchdog::Watchdog,
    },
};
use serde_json::json;
use tower::{BoxError, filter::FilterLayer};

use crate::env::{TIMEOUT, TestEnv};

#[tokio::test]
async fn object_created_between_read_and_apply_is_not_taken_over() -> Result<()> {
    let env = TestEnv::new("runtime").await?;
    // Every read returns 404, as if the object were created just after it.
    let hide_objects = FilterLayer::new(|mut request: hyper::Request<Body>| {
        if request.method().is_safe() {
            *request.uri_mut() = format!("{}-absent", request.uri().path()).parse()?;
        }
        Ok::<_, BoxError>(request)
    });
    let client = ClientBuilder::try_from(env.kube_config.clone())?.with_layer(&hide_objects).build();
    let (triggers, _triggered) = triggers::open(&[]);
    let (caches, _watches) = Caches::open(&client, Vec::new(), &triggers);
    let guard = LeaseGuard::new(TIMEOUT, ClockReading::now());
    let context = Context::new(
        client,
        env.config(),
        caches,
        triggers,
        Watchdog::default(),
        Metrics::default(),
        guard,
    );
    let map = |name, owner| json!({ "metadata": { "name": name, "namespace": env.namespace }, "data": { "owner": owner } });

    apply::<ConfigMap>(&context, serde_json::from_value(map("free", "operator"))?).await?;
    let foreign: ConfigMap = env.create(map("taken", "user")).await?;
    let result = apply::<ConfigMap>(&context, serde_json::from_value(map("taken", "operator"))?).await;
    ensure!(result.is_err_and(|error| error.kind() == ErrorKind::Conflict));
    ensure!(env.api::<ConfigMap>().get("taken").await? == foreign);
    Ok(())
}

#[tokio::test]
async fn undecodable_cluster_is_reported_and_blocks_no_other() -> Result<()> {
    let env = TestEnv::new("runtime").await?;
    let odd = json!({ "metadata": { "name": "odd" }, "spec": { "storage": { "size": "1Gi" } } });
    env.create::<KvCluster>(odd).await?;
    // Other tests share the schema, so use a number that it already accepts and the operator's type cannot hold.
    let raw: Api<DynamicObject> = Api::namespaced_with(env.client.clone(), &env.namespace, &ApiResource::erase::<KvCluster>(&()));
    let tenants = |count: u64| Patch::Merge(json!({ "status": { "tenants": count } }));
    raw.patch_status("odd", &PatchParams::default(), &tenants(1 << 40)).await?;
    let wait_for_status = |fragment: &'static str, expected: bool| {
        let predicate =
            move |odd: Option<&DynamicObject>| odd.is_some_and(|odd| odd.data["status"].to_string().contains(fragment) == expected);
        tokio::time::timeout(TIMEOUT, await_condition(raw.clone(), "odd", predicate))
    };

    let operator = env.start_operator();
    env.create_forming_cluster(json!({})).await?;
    wait_for_status("InvalidSpec", true).await??;
    wait_for_status("status.tenants: invalid value", true).await??;
    raw.patch_status("odd", &PatchParams::default(), &tenants(0)).await?;
    wait_for_status("InvalidSpec", false).await??;
    operator.stop().await
}

#[tokio::test]
async fn deleted_certificate_is_detected_by_watch() -> Result<()> {
    let mut env = TestEnv::new("runtime").await?;
    let operator = env.start_operator();
    env.create_forming_cluster(json!({})).await?;
    // The timeout is shorter than the periodic read of Secrets, so only the watch can meet it. Delete twice, because the watch's initial
    // list may detect the first deletion.
    env.timeout = TIMEOUT / 2;
    for _ in 0..2 {
        let uid = env.api::<Secret>().get("prod-peer-tls").await?.uid();
        env.delete::<Secret>("prod-peer-tls").await?;
        let is_new = |secret: Option<&Secret>| secret.is_some_and(|secret| secret.uid() != uid);
        env.wait_for("prod-peer-tls", "recreated", is_new).await?;
    }
    operator.stop().await
}
