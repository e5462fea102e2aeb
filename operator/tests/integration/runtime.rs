//! Tests of the controller runtime that need a real API server.

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::{
    core::v1::{ConfigMap, ObjectReference, Secret},
    events::v1::Event,
};
use kube::{
    Api, ResourceExt,
    api::{ApiResource, DynamicObject, ListParams, Patch, PatchParams},
    client::{Body, ClientBuilder},
    runtime::{events::EventType, wait::await_condition},
};
use kvfleet_crds::{KvCluster, Tenant};
use kvfleet_operator::{
    error::ErrorKind,
    runtime::{
        apply::apply,
        caches::{Caches, triggers},
        context::{
            Context,
            events::{EventData, Recorder},
        },
        lease::guard::{ClockReading, LeaseGuard},
        metrics::Metrics,
        watchdog::Watchdog,
    },
};
use serde_json::json;
use tower::{BoxError, filter::FilterLayer};

use crate::env::{TIMEOUT, TestEnv};

const CLUSTERS: [&str; 4] = ["one", "two", "three", "four"];
const TENANTS: usize = 6;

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

fn tenant_names() -> impl Iterator<Item = String> {
    (0..TENANTS).map(|number| format!("t{number}"))
}

async fn create_all(env: &TestEnv) -> Result<()> {
    for name in CLUSTERS {
        let cluster = json!({ "metadata": { "name": name }, "spec": { "storage": { "size": "1Gi" } } });
        env.create::<KvCluster>(cluster).await?;
    }
    for (name, cluster) in tenant_names().zip(CLUSTERS.iter().cycle()) {
        let tenant = json!({ "metadata": { "name": name }, "spec": { "clusterRef": { "name": cluster } } });
        env.create::<Tenant>(tenant).await?;
    }
    Ok(())
}

async fn edit_all(env: &TestEnv, round: usize) -> Result<()> {
    let level = ["debug", "info"][round % 2];
    for name in CLUSTERS {
        let change = json!({ "spec": { "logging": { "level": level } } });
        env.edit::<KvCluster>(name, change).await?;
    }
    for name in tenant_names() {
        let change = json!({ "spec": { "quota": { "keys": 1_000 + round } } });
        env.edit::<Tenant>(&name, change).await?;
    }
    Ok(())
}

async fn wait_for_all_reconciled(env: &TestEnv) -> Result<()> {
    for name in CLUSTERS {
        let observed = |cluster: &KvCluster| cluster.status.as_ref()?.observed_generation;
        let is_reconciled = |cluster: Option<&KvCluster>| cluster.is_some_and(|cluster| observed(cluster) == cluster.metadata.generation);
        env.wait_for(name, "reconciled", is_reconciled).await?;
    }
    for name in tenant_names() {
        let observed = |tenant: &Tenant| tenant.status.as_ref()?.observed_generation;
        let is_reconciled = |tenant: Option<&Tenant>| tenant.is_some_and(|tenant| observed(tenant) == tenant.metadata.generation);
        env.wait_for(&name, "reconciled", is_reconciled).await?;
    }
    Ok(())
}

/// One object is not enough: restart bugs show only when several reconciles wait for the same thing.
#[tokio::test]
async fn every_object_is_reconciled_after_each_restart() -> Result<()> {
    let env = TestEnv::new("restart").await?;
    create_all(&env).await?;
    for round in 0..6 {
        // Each round covers edits made while the operator was stopped and edits made while it runs.
        let operator = env.start_operator();
        wait_for_all_reconciled(&env).await.with_context(|| format!("start {round}"))?;
        edit_all(&env, 2 * round).await?;
        wait_for_all_reconciled(&env)
            .await
            .with_context(|| format!("edit in round {round}"))?;
        operator.stop().await?;
        edit_all(&env, 2 * round + 1).await?;
    }
    Ok(())
}

async fn event_notes(env: &TestEnv) -> Result<Vec<(String, Option<i32>)>> {
    let events = env.api::<Event>().list(&ListParams::default()).await?;
    let mut notes: Vec<_> = events
        .into_iter()
        .map(|event| (event.note.unwrap_or_default(), event.series.map(|series| series.count)))
        .collect();
    notes.sort();
    Ok(notes)
}

#[tokio::test]
async fn events_keep_their_own_note_and_are_recreated_after_deletion() -> Result<()> {
    let env = TestEnv::new("events").await?;
    let recorder = Recorder::new(env.client.clone(), "one".to_owned());
    let publish = |note: &str| {
        recorder.publish(EventData {
            regarding: ObjectReference {
                api_version: Some("kvfleet.dev/v1alpha1".to_owned()),
                kind: Some("KvCluster".to_owned()),
                name: Some("prod".to_owned()),
                namespace: Some(env.namespace.clone()),
                uid: Some("1".to_owned()),
                ..ObjectReference::default()
            },
            type_: EventType::Normal,
            reason: "PrimaryChanged".to_owned(),
            action: "Follow".to_owned(),
            note: note.to_owned(),
        })
    };
    publish("b leads in place of a").await?;
    publish("c leads in place of b").await?;
    publish("c leads in place of b").await?;
    let entry = |note: &str, count| (note.to_owned(), count);
    assert_eq!(
        event_notes(&env).await?,
        [entry("b leads in place of a", None), entry("c leads in place of b", Some(2))]
    );
    for event in env.api::<Event>().list(&ListParams::default()).await? {
        env.delete::<Event>(&event.name_any()).await?;
    }
    publish("c leads in place of b").await?;
    assert_eq!(event_notes(&env).await?, [entry("c leads in place of b", None)]);
    Ok(())
}
