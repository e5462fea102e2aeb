//! Tests Tenant edge cases that are hard to provoke with real members.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::{
    convergence::converged,
    harness::Fleet,
    objects::{JsonExt, SECRET, TENANT},
    run::TestRun,
    simulator::state::{PROD, SimState},
};

#[tokio::test]
async fn tenants_survive_restores_and_operator_downtime() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    edit_is_applied_after_etcd_restore(&run).await?;
    secret_lost_during_pause_is_reported_as_pending(&run).await?;
    deleting_unplaced_successor_erases_retained_data(&run).await?;
    consent_withdrawn_during_downtime_suspends_tenant(&run).await
}

#[tokio::test]
#[ignore = "slow"]
async fn weight_follows_the_spec_and_the_ceiling() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    let stored = || run.state.borrow().stored_tenant("acme").clone();
    run.edit_tenant(json!({ "weight": 5 })).await?;
    run.wait_for_stored("acme", "/weight", json!(5)).await?;
    run.wait_until(&converged).await?;

    // Someone changes the weight on the admin port.
    run.state.send_modify(|state| {
        let group = state.groups.get_mut(&0).unwrap();
        group.revision += 1;
        let tenant = group.tenants.get_mut("acme").unwrap();
        tenant["weight"] = json!(100);
        tenant["revision"] = json!(group.revision);
    });
    run.wait_for_stored("acme", "/weight", json!(5)).await?;

    run.edit_cluster(json!({ "tenancy": { "ceilings": { "weight": 10 } } })).await?;
    run.edit_tenant(json!({ "weight": 11, "access": "ReadOnly" })).await?;
    run.wait_for_reason("acme", "ExceedsCeiling").await?;
    run.wait_for_stored("acme", "/config/limits/access", json!("ReadOnly")).await?;
    ensure!(stored()["weight"] == 10, "a rejected Tenant must get the ceiling");

    run.edit_tenant(json!({ "weight": null })).await?;
    run.wait_for_stored("acme", "/weight", Value::Null).await?;
    run.wait_until(&converged).await
}

#[tokio::test]
async fn consistency_follows_the_spec() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    run.edit_tenant(json!({ "consistency": "leader" })).await?;
    run.wait_for_stored("acme", "/options/consistency", json!("leader")).await?;
    run.wait_until(&converged).await?;

    run.edit_tenant(json!({ "consistency": null })).await?;
    run.wait_for_stored("acme", "/options", Value::Null).await?;
    run.wait_until(&converged).await
}

async fn edit_is_applied_after_etcd_restore(run: &TestRun<'_>) -> Result<()> {
    let raise_generation =
        |state: &mut SimState| state.groups.get_mut(&0).unwrap().tenants.get_mut("acme").unwrap()["config"]["generation"] = json!(50);
    run.state.send_modify(raise_generation);
    run.edit_tenant(json!({ "quota": { "keys": 7 } })).await?;
    run.wait_until(&converged).await?;
    let before = run.state.borrow().stored_tenant("acme").clone();
    run.edit_tenant(json!({ "credentials": { "secretName": "keys" } })).await?;
    run.wait_until(&converged).await?;
    ensure!(
        *run.state.borrow().stored_tenant("acme") == before,
        "an edit that does not affect the members was sent to them"
    );
    Ok(())
}

async fn secret_lost_during_pause_is_reported_as_pending(run: &TestRun<'_>) -> Result<()> {
    run.edit_cluster(json!({ "maintenance": { "paused": true } })).await?;
    run.wait_for_reason("acme", "ClusterPaused").await?;
    run.delete(SECRET, "keys").await?;
    run.wait_for_reason("acme", "CredentialsPending").await?;
    run.edit_cluster(json!({ "maintenance": { "paused": false } })).await?;
    run.wait_until(&converged).await
}

async fn deleting_unplaced_successor_erases_retained_data(run: &TestRun<'_>) -> Result<()> {
    run.edit_cluster(json!({ "tenancy": { "ceilings": { "quota": { "keys": 100 } } } }))
        .await?;
    run.create_tenant("old", "Retain").await?;
    run.wait_until(&converged).await?;
    let predecessor = run.get(TENANT, "old")?.uid().to_owned();
    run.delete(TENANT, "old").await?;
    run.wait_for_stored("old", "/state", json!("Released")).await?;
    let spec = json!({ "clusterRef": { "name": PROD }, "deletionPolicy": "Delete", "quota": { "keys": 101 } });
    run.create(TENANT, "old", spec).await?;
    run.wait_for_reason("old", "ExceedsCeiling").await?;
    run.state.send_modify(|state| state.erasable.extend([predecessor]));
    run.delete(TENANT, "old").await?;
    run.wait_for_stored("old", "/state", Value::Null).await
}

/// The Tenant's status is erased too, so only the members' state shows that there is a tenant to suspend.
async fn consent_withdrawn_during_downtime_suspends_tenant(run: &TestRun<'_>) -> Result<()> {
    let apps = TestRun::new(run.fleet, 1).await?;
    let rest = run.rest;
    let label = async |value: &str| {
        let change = json!({ "metadata": { "labels": { "kv": value } } });
        rest.merge(&format!("/api/v1/namespaces/{}", apps.namespace), &change).await
    };
    let access = async |access: &str| run.wait_for_stored("guest", "/config/limits/access", json!(access)).await;
    let allowed = json!({ "from": "Selector", "selector": { "matchLabels": { "kv": "yes" } } });
    run.edit_cluster(json!({ "tenancy": { "allowedNamespaces": allowed } })).await?;
    apps.create(
        TENANT,
        "guest",
        json!({ "clusterRef": { "name": PROD, "namespace": run.namespace } }),
    )
    .await?;
    apps.wait_for_reason("guest", "NamespaceNotAllowed").await?;
    ensure!(
        run.state.borrow().stored_tenant("guest").is_null(),
        "the tenant was created without consent"
    );
    label("yes").await?;
    access("ReadWrite").await?;

    run.fleet.operator.kill();
    label("no").await?;
    rest.merge(&TENANT.path(&apps.namespace, "guest/status"), &json!({ "status": null }))
        .await?;
    run.fleet.operator.start();
    access("Suspended").await?;
    label("yes").await?;
    access("ReadWrite").await?;

    // The tenant is also suspended if its status holds a number that the schema accepts and the operator's type cannot decode.
    let percent = async |percent: u64| {
        let change = json!({ "status": { "usage": { "storage": "0", "keys": 0, "storagePercent": percent } } });
        rest.merge(&TENANT.path(&apps.namespace, "guest/status"), &change).await
    };
    let grants = json!({ "spec": { "grants": [{ "name": "web", "serviceAccount": "web", "admin": true }] } });
    apps.edit(TENANT, "guest", &grants).await?;
    apps.wait_for("the grant is in force", &|state| state.all(TENANT).all(JsonExt::is_ready))
        .await?;
    run.fleet.operator.kill();
    percent(1 << 40).await?;
    label("no").await?;
    run.fleet.operator.start();
    apps.wait_for_reason("guest", "InvalidSpec").await?;
    access("Suspended").await?;
    ensure!(
        run.state.borrow().stored_tenant("guest").items("/access/grants").len() == 1,
        "the suspension has removed a grant"
    );
    label("yes").await?;
    percent(0).await?;
    access("ReadWrite").await
}
