//! What happens to Tenants too rarely to be provoked with real members.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::{
    expected::converged,
    fleet::{Fleet, Route},
    objects::{Json, SECRET, TENANT},
    run::Run,
    world::site::{PROD, Site},
};

#[tokio::test]
async fn tenants_get_through_restores_older_members_and_an_absent_operator() -> Result<()> {
    let fleet = Fleet::start(Route::Proxied).await?;
    let run = Run::serving(&fleet, 0).await?;
    an_edit_is_obeyed_after_a_restore_of_etcd(&run).await?;
    a_secret_that_is_lost_in_a_pause_is_not_called_written(&run).await?;
    a_successor_that_was_never_placed_destroys_retained_data(&run).await?;
    consent_is_withdrawn_while_no_operator_runs(&run).await?;
    older_members_postpone_a_rotation_and_nothing_else(&run).await
}

async fn an_edit_is_obeyed_after_a_restore_of_etcd(run: &Run<'_>) -> Result<()> {
    let ahead = |site: &mut Site| site.groups.get_mut(&0).unwrap().tenants.get_mut("acme").unwrap()["config"]["generation"] = json!(50);
    run.site.send_modify(ahead);
    edit(run, json!({ "quota": { "keys": 7 } })).await?;
    run.until(&converged).await?;
    let before = run.site.borrow().stored_tenant("acme").clone();
    edit(run, json!({ "credentials": { "secretName": "keys" } })).await?;
    run.until(&converged).await?;
    ensure!(
        *run.site.borrow().stored_tenant("acme") == before,
        "an edit that concerns no member was put"
    );
    Ok(())
}

async fn a_secret_that_is_lost_in_a_pause_is_not_called_written(run: &Run<'_>) -> Result<()> {
    run.edit_cluster(json!({ "maintenance": { "paused": true } })).await?;
    told(run, "acme", "ClusterPaused").await?;
    run.delete(SECRET, "keys").await?;
    told(run, "acme", "CredentialsPending").await?;
    run.edit_cluster(json!({ "maintenance": { "paused": false } })).await?;
    run.until(&converged).await
}

async fn a_successor_that_was_never_placed_destroys_retained_data(run: &Run<'_>) -> Result<()> {
    run.edit_cluster(json!({ "tenancy": { "ceilings": { "quota": { "keys": 100 } } } }))
        .await?;
    run.create_tenant("old", "Retain").await?;
    run.until(&converged).await?;
    let predecessor = run.get(TENANT, "old")?.uid().to_owned();
    run.delete(TENANT, "old").await?;
    stored(run, "old", "/state", json!("Released")).await?;
    let spec = json!({ "clusterRef": { "name": PROD }, "deletionPolicy": "Delete", "quota": { "keys": 101 } });
    run.create(TENANT, "old", spec).await?;
    told(run, "old", "ExceedsCeiling").await?;
    run.site.send_modify(|site| site.erasable.extend([predecessor]));
    run.delete(TENANT, "old").await?;
    stored(run, "old", "/state", Value::Null).await
}

/// Its status is erased too, so only the log shows that there is something to suspend.
async fn consent_is_withdrawn_while_no_operator_runs(run: &Run<'_>) -> Result<()> {
    let (apps, rest) = (Run::new(run.fleet, 1).await?, &run.fleet.plane.rest);
    let label = async |value: &str| {
        let change = json!({ "metadata": { "labels": { "kv": value } } });
        rest.merge(&format!("/api/v1/namespaces/{}", apps.namespace), &change).await
    };
    let access = async |access: &str| stored(run, "guest", "/config/limits/access", json!(access)).await;
    let allowed = json!({ "from": "Selector", "selector": { "matchLabels": { "kv": "yes" } } });
    run.edit_cluster(json!({ "tenancy": { "allowedNamespaces": allowed } })).await?;
    apps.create(
        TENANT,
        "guest",
        json!({ "clusterRef": { "name": PROD, "namespace": run.namespace } }),
    )
    .await?;
    told(&apps, "guest", "NamespaceNotAllowed").await?;
    ensure!(
        run.site.borrow().stored_tenant("guest").is_null(),
        "it holds a name without consent"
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

    // Nor does it escape by a number that the schema takes and the operator's type does not.
    let percent = async |percent: u64| {
        let change = json!({ "status": { "usage": { "storage": "0", "keys": 0, "storagePercent": percent } } });
        rest.merge(&TENANT.path(&apps.namespace, "guest/status"), &change).await
    };
    told(&apps, "guest", "Ready").await?;
    run.fleet.operator.kill();
    percent(1 << 40).await?;
    label("no").await?;
    run.fleet.operator.start();
    told(&apps, "guest", "InvalidSpec").await?;
    access("Suspended").await?;
    label("yes").await?;
    percent(0).await?;
    access("ReadWrite").await
}

async fn older_members_postpone_a_rotation_and_nothing_else(run: &Run<'_>) -> Result<()> {
    run.site.send_modify(|site| site.knows_no_overlap = true);
    edit(run, json!({ "credentials": { "rotateEvery": "10s" } })).await?;
    told(run, "acme", "RotationPostponed").await?;
    edit(run, json!({ "quota": { "keys": 8 } })).await?;
    stored(run, "acme", "/config/limits/quotaKeys", json!(8)).await?;
    stored(run, "acme", "/config/credentialGeneration", json!(1)).await?;
    edit(run, json!({ "credentials": { "minGeneration": 5 } })).await?;
    stored(run, "acme", "/config/credentialGeneration", json!(5)).await?;
    told(run, "acme", "Ready").await
}

async fn edit(run: &Run<'_>, spec: Value) -> Result<()> {
    run.edit(TENANT, "acme", &json!({ "spec": spec })).await
}

pub async fn stored(run: &Run<'_>, name: &str, field: &str, value: Value) -> Result<()> {
    run.until_so(&format!("{name} has {field} {value}"), &|site| {
        *site.stored_tenant(name).at(field) == value
    })
    .await
}

pub async fn told(run: &Run<'_>, name: &str, reason: &str) -> Result<()> {
    let says = |tenant: &Value| tenant.items("/status/conditions").any(|condition| condition["reason"] == reason);
    run.until_so(&format!("{name} says {reason}"), &|site| site.get(TENANT, name).is_some_and(says))
        .await
}
