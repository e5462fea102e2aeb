//! Tests that a restarted operator reconciles every object in a namespace with several KvClusters and Tenants.
//!
//! One object is not enough: restart bugs show only when several reconciles wait for the same thing.

use anyhow::{Context, Result};
use k8s_openapi::api::{core::v1::ObjectReference, events::v1::Event};
use kube::{ResourceExt, api::ListParams, runtime::events::EventType};
use kvfleet_crds::{KvCluster, Tenant};
use kvfleet_operator::runtime::context::events::{EventData, Recorder};
use serde_json::json;

use crate::env::TestEnv;

const CLUSTERS: [&str; 4] = ["one", "two", "three", "four"];
const TENANTS: usize = 6;

fn tenants() -> impl Iterator<Item = String> {
    (0..TENANTS).map(|number| format!("t{number}"))
}

async fn create(env: &TestEnv) -> Result<()> {
    for name in CLUSTERS {
        let cluster = json!({ "metadata": { "name": name }, "spec": { "storage": { "size": "1Gi" } } });
        env.create::<KvCluster>(cluster).await?;
    }
    for (name, cluster) in tenants().zip(CLUSTERS.iter().cycle()) {
        let tenant = json!({ "metadata": { "name": name }, "spec": { "clusterRef": { "name": cluster } } });
        env.create::<Tenant>(tenant).await?;
    }
    Ok(())
}

async fn edit(env: &TestEnv, round: usize) -> Result<()> {
    let level = ["debug", "info"][round % 2];
    for name in CLUSTERS {
        let change = json!({ "spec": { "logging": { "level": level } } });
        env.edit::<KvCluster>(name, change).await?;
    }
    for name in tenants() {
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
    for name in tenants() {
        let observed = |tenant: &Tenant| tenant.status.as_ref()?.observed_generation;
        let is_reconciled = |tenant: Option<&Tenant>| tenant.is_some_and(|tenant| observed(tenant) == tenant.metadata.generation);
        env.wait_for(&name, "reconciled", is_reconciled).await?;
    }
    Ok(())
}

#[tokio::test]
async fn every_object_is_reconciled_after_each_restart() -> Result<()> {
    let env = TestEnv::new("restart").await?;
    create(&env).await?;
    for round in 0..6 {
        // Each round covers edits made while the operator was stopped and edits made while it runs.
        let operator = env.start_operator();
        wait_for_all_reconciled(&env).await.with_context(|| format!("start {round}"))?;
        edit(&env, 2 * round).await?;
        wait_for_all_reconciled(&env)
            .await
            .with_context(|| format!("edit in round {round}"))?;
        operator.stop().await?;
        edit(&env, 2 * round + 1).await?;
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
