//! Tests a cluster below the lowest feature level that the operator manages. The simulator fails a test if old and current members run
//! together, or if an old group gets a change.

use anyhow::{Result, ensure};
use kvfleet_api::admin::LEVEL_FLOOR;
use serde_json::{Value, json};

use crate::{
    backup_pods::{AGENT, DAILY, create_backup, read, wait_for},
    convergence::converged,
    harness::Fleet,
    objects::{BACKUP, CLUSTER, DEPLOYMENT, JOB, JsonExt, POD, RESTORE, SECRET, STS, TENANT},
    run::TestRun,
    simulator::state::{PROD, SimState},
};

const OLD: &str = "old";
const OWN: &str = "acme-kv-credentials";

/// Creates a converged cluster with the Tenant `acme`. `spec` has further fields.
async fn start(fleet: &Fleet, mut spec: Value) -> Result<TestRun<'_>> {
    let run = TestRun::new(fleet, 0).await?;
    spec["image"] = json!({ "tag": OLD });
    spec["storage"] = json!({ "size": "1Gi" });
    run.create(CLUSTER, PROD, spec).await?;
    run.create_tenant("acme", "Delete").await?;
    run.fixed_point(converged).await?;
    Ok(run)
}

/// Puts the last shard at level 9, as the operator of an older release leaves it. Its members support levels up to `highest`.
async fn make_old(run: &TestRun<'_>, highest: u32) -> Result<()> {
    run.fleet.operator.kill();
    run.state.send_modify(|state| {
        state.old_versions.insert(OLD.to_owned(), highest);
        state.groups.values_mut().next_back().unwrap().level = 9;
    });
    let mut shards = run.get(CLUSTER, PROD)?["status"]["shards"].take();
    shards.as_array_mut().unwrap().last_mut().unwrap()["level"] = json!(9);
    let path = format!("{}/status", CLUSTER.path(&run.namespace, PROD));
    run.rest.merge(&path, &json!({ "status": { "shards": shards } })).await?;
    run.fleet.operator.start();
    Ok(())
}

/// Waits until a whole reconcile has followed the last edit of the KvCluster.
async fn wait_for_stop_required(run: &TestRun<'_>, fragment: &str) -> Result<()> {
    run.wait_for("the edit is observed", &|state| {
        state.cluster().number("/status/observedGeneration") == state.cluster().generation()
    })
    .await?;
    run.wait_for_degraded("StopRequired", fragment).await
}

fn serving(state: &SimState, version: &str) -> usize {
    let serving = state.processes.values().filter(|process| state.is_serving(process));
    serving.filter(|process| process.version == version).count()
}

#[tokio::test]
async fn old_cluster_is_left_as_it_is_until_it_is_hibernated() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = start(&fleet, json!({})).await?;
    run.create_tenant("retained", "Retain").await?;
    run.create_tenant("erased", "Delete").await?;
    run.wait_until(&converged).await?;
    create_backup(&run).await?;
    let agent = wait_for(&run, DEPLOYMENT, AGENT, "the agent", Value::is_object).await?;
    let set = run.get(STS, "prod-s0")?;
    let token = run.get(SECRET, OWN)?["data"].take();
    make_old(&run, 9).await?;

    let edit = json!({ "image": { "tag": "1.0.0" }, "limits": { "scanItems": 7 }, "maintenance": { "holdLevel": true } });
    run.edit_cluster(edit).await?;
    wait_for_stop_required(&run, "install the operator 0.7.0").await?;
    ensure!(run.get(STS, "prod-s0")?["spec"] == set["spec"], "the StatefulSet was changed");
    run.wait_for_event("StopRequired", "spec.maintenance.hibernated").await?;
    run.delete(POD, "prod-s0-1").await?;
    run.wait_for("the pod is recreated", &|state| state.starts == 4 && serving(state, OLD) == 3)
        .await?;

    certificates_are_still_issued(&run).await?;
    tenant_waits_for_a_revocation_but_can_be_deleted(&run).await?;
    ensure!(run.get(SECRET, OWN)?["data"] == token, "the Tenant's Secret was changed");
    backup_keeps_its_agent_and_restore_waits(&run, &agent).await?;

    run.allow_deletion(POD);
    run.edit_cluster(json!({ "maintenance": { "hibernated": true } })).await?;
    run.wait_for_condition(CLUSTER, PROD, "Progressing", "Hibernated", "").await?;
    run.edit_cluster(json!({ "maintenance": { "hibernated": false } })).await?;
    run.wait_until(&converged).await?;
    ensure!(serving(&run.state.borrow(), "1.0.0") == 3 && run.state.borrow().starts == 7);
    ensure!(run.get(CLUSTER, PROD)?.number("/status/shards/0/level") == u64::from(LEVEL_FLOOR));
    run.wait_for_stored("acme", "/config/credentialGeneration", json!(2)).await?;
    let is_updated = |agent: &Value| agent["spec"]["replicas"] == 1 && agent["spec"].to_string().contains("--interval=7s");
    wait_for(&run, DEPLOYMENT, AGENT, "the updated agent", is_updated).await.map(drop)
}

async fn certificates_are_still_issued(run: &TestRun<'_>) -> Result<()> {
    run.edit(SECRET, "prod-peer-tls", &json!({ "data": { "tls.crt": null } })).await?;
    run.wait_for("the certificate is issued again", &|state| {
        state
            .get(SECRET, "prod-peer-tls")
            .is_some_and(|secret| secret["data"]["tls.crt"].is_string())
    })
    .await
}

async fn tenant_waits_for_a_revocation_but_can_be_deleted(run: &TestRun<'_>) -> Result<()> {
    run.edit_tenant(json!({ "credentials": { "minGeneration": 2 } })).await?;
    run.wait_for("the edit is observed", &|state| {
        let tenant = state.get(TENANT, "acme");
        tenant.is_some_and(|tenant| tenant.number("/status/observedGeneration") == tenant.generation())
    })
    .await?;
    run.wait_for_condition(TENANT, "acme", "Ready", "StopRequired", "not even a revocation")
        .await?;

    run.delete(TENANT, "retained").await?;
    run.delete(TENANT, "erased").await?;
    run.wait_for_stored("retained", "/state", json!("Released")).await?;
    run.wait_for_stored("erased", "/state", Value::Null).await
}

async fn backup_keeps_its_agent_and_restore_waits(run: &TestRun<'_>, agent: &Value) -> Result<()> {
    let path = BACKUP.path(&run.namespace, DAILY);
    let edited = run.rest.merge(&path, &json!({ "spec": { "interval": "7s" } })).await?;
    let is_observed = |backup: &Value| backup["status"]["observedGeneration"] == edited.generation();
    let backup = wait_for(run, BACKUP, DAILY, "a reconcile", is_observed).await?;
    ensure!(
        read(run, DEPLOYMENT, AGENT).await?["spec"] == agent["spec"],
        "the agent was changed"
    );
    ensure!(backup.has_reason("StopRequired") && !backup.is_ready(), "{backup}");

    let spec = json!({ "clusterRef": { "name": PROD }, "from": { "backupRef": DAILY } });
    run.create(RESTORE, "undo", spec).await?;
    run.wait_for_condition(RESTORE, "undo", "Ready", "Waiting", "is below feature level 10")
        .await?;
    ensure!(read(run, JOB, "undo-restore").await?.is_null(), "the restore has a Job");
    run.delete(RESTORE, "undo").await
}

#[tokio::test]
#[ignore = "slow"]
async fn one_held_shard_holds_back_all_until_its_level_is_released() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = start(&fleet, json!({ "shards": 2, "replicas": 1, "maintenance": { "holdLevel": true } })).await?;
    make_old(&run, LEVEL_FLOOR).await?;
    run.edit_cluster(json!({ "image": { "tag": "1.0.0" } })).await?;
    wait_for_stop_required(&run, "shard 1 has feature level 9").await?;
    for name in ["prod-s0", "prod-s1"] {
        let set = run.get(STS, name)?;
        ensure!(
            set.text("/spec/template/spec/containers/0/image").ends_with(OLD),
            "{name} has the new image"
        );
    }

    run.edit_cluster(json!({ "maintenance": { "holdLevel": false } })).await?;
    run.wait_until(&converged).await?;
    ensure!(serving(&run.state.borrow(), "1.0.0") == 2);
    Ok(())
}
