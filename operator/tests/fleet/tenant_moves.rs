//! Tests the Tenant controller's side of moves. The test takes the steps of the Job.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::{
    convergence::converged,
    harness::Fleet,
    objects::{CLUSTER, JsonExt, SECRET, TENANT},
    run::TestRun,
    simulator::state::{PROD, SimState},
};

#[tokio::test]
async fn tenant_follows_its_moves_and_keeps_its_secrets() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::new(&fleet, 0).await?;
    let spec = json!({ "shards": 3, "replicas": 1, "storage": { "size": "1Gi" }, "redis": { "enabled": true } });
    run.create(CLUSTER, PROD, spec).await?;
    pin(&run, Some(2)).await?;
    run.create_tenant("acme", "Delete").await?;
    run.edit_tenant(json!({ "grants": [{ "name": "ops", "secretName": "ops", "admin": true }] }))
        .await?;
    run.wait_for_reason("acme", "Ready").await?;
    ensure!(holders(&run, "acme") == [2], "the pin was ignored");
    run.wait_until(&converged).await?;
    run.state.send_modify(|state| state.lost_readiness.clear());
    let secrets = || anyhow::Ok([run.get(SECRET, "acme-kv-credentials")?, run.get(SECRET, "ops")?]);
    let before = secrets()?;

    edit_waits_for_the_commit(&run).await?;
    move_during_downtime_is_found(&run).await?;
    outdated_copy_is_released(&run).await?;
    ensure!(secrets()? == before, "a Secret was rewritten");
    ensure!(!run.state.borrow().lost_readiness.contains("acme"), "the Tenant did not stay Ready");
    deletion_waits_for_the_commit_and_spares_the_outdated_copy(&run).await?;
    new_tenants_avoid_surplus_shards(&run).await
}

async fn edit_waits_for_the_commit(run: &TestRun<'_>) -> Result<()> {
    begin(run, 2, 1).await?;
    run.state
        .send_modify(|state| row(state, 2)["departure"]["freeze"] = json!({ "id": 1, "untilMs": 1 }));
    run.edit_tenant(json!({ "quota": { "keys": 7 } })).await?;
    wait_for_retries(run).await?;
    run.state.send_modify(|state| leave(state, 2));
    wait_for_retries(run).await?;
    run.state.send_modify(|state| commit(state, 2, 1));
    wait_for_shard(run, 1).await?;
    run.state.send_modify(|state| finish(state, 2));
    run.wait_until(&converged).await
}

async fn move_during_downtime_is_found(run: &TestRun<'_>) -> Result<()> {
    run.fleet.operator.kill();
    pin(run, None).await?;
    run.state.send_modify(|state| {
        commit(state, 1, 0);
        finish(state, 1);
    });
    run.fleet.operator.start();
    wait_for_shard(run, 0).await?;
    // Shard 5 has been removed.
    record_shard(run, 5).await?;
    wait_for_shard(run, 0).await
}

/// The outdated copy has more keys, and is on the shard in the Tenant's status.
async fn outdated_copy_is_released(run: &TestRun<'_>) -> Result<()> {
    let uid = run.get(TENANT, "acme")?.uid().to_owned();
    run.fleet.operator.kill();
    run.state.send_modify(|state| {
        commit(state, 0, 1);
        row(state, 0)["usage"]["keys"] = json!(5);
        state.deletable.insert(uid);
    });
    run.fleet.operator.start();
    run.wait_for_event("DuplicateTenant", "shard 0 has a copy of the tenant acme")
        .await?;
    let is_resolved = |state: &SimState| [0, 1].map(|shard| state.groups[&shard].tenants["acme"].text("/state")) == ["Released", "Active"];
    run.wait_for("only the outdated copy is released", &is_resolved).await?;
    wait_for_shard(run, 1).await?;

    let revision = || run.state.borrow().groups[&0].tenants["acme"].number("/revision");
    let released_at = revision();
    // A restart makes the operator forget where its last resync found the tenant.
    run.fleet.operator.restart();
    wait_for_reads(run, 1).await?;
    record_shard(run, 0).await?;
    wait_for_shard(run, 1).await?;
    ensure!(revision() == released_at, "the outdated copy was activated again");
    Ok(())
}

async fn deletion_waits_for_the_commit_and_spares_the_outdated_copy(run: &TestRun<'_>) -> Result<()> {
    run.state.send_modify(|state| {
        row(state, 1)["departure"] = json!({ "id": "manual", "to": 2 });
        leave(state, 1);
    });
    run.delete(TENANT, "acme").await?;
    run.wait_for_condition(TENANT, "acme", "Ready", "Deleting", "is moving").await?;
    run.state.send_modify(|state| commit(state, 1, 2));
    run.wait_for("the current copy is deleted", &|state| state.groups[&2].tenants.is_empty())
        .await?;
    run.state.send_modify(|state| finish(state, 1));
    let is_deleted = |state: &SimState| state.get(TENANT, "acme").is_none();
    run.wait_for("the Tenant is deleted", &is_deleted).await?;

    // This is the state after a crash between the deletion of the data and that of the finalizer.
    run.fleet.operator.kill();
    run.create_tenant("acme", "Delete").await?;
    run.edit(
        TENANT,
        "acme",
        &json!({ "metadata": { "finalizers": ["kvfleet.dev/tenant-data"] } }),
    )
    .await?;
    record_shard(run, 2).await?;
    run.delete(TENANT, "acme").await?;
    run.fleet.operator.start();
    run.wait_for("the Tenant is deleted", &is_deleted).await?;
    ensure!(holders(run, "acme") == [0], "the outdated copy was deleted");
    Ok(())
}

async fn new_tenants_avoid_surplus_shards(run: &TestRun<'_>) -> Result<()> {
    run.edit_cluster(json!({ "shards": 1 })).await?;
    for name in ["first", "second"] {
        run.create_tenant(name, "Retain").await?;
        run.wait_for_reason(name, "Ready").await?;
        ensure!(holders(run, name) == [0], "{name} is on a surplus shard");
    }
    Ok(())
}

async fn pin(run: &TestRun<'_>, shard: Option<u64>) -> Result<()> {
    let placement = shard.map(|shard| json!([{ "tenant": "acme", "shard": shard }]));
    run.edit_cluster(json!({ "tenancy": { "placement": placement } })).await
}

async fn begin(run: &TestRun<'_>, from: u64, to: u64) -> Result<()> {
    pin(run, Some(to)).await?;
    run.wait_for("the move has begun", &|state| {
        state.groups[&from].tenants["acme"]["departure"].is_object()
    })
    .await
}

fn row(state: &mut SimState, shard: u64) -> &mut Value {
    state.groups.get_mut(&shard).unwrap().tenants.get_mut("acme").unwrap()
}

fn leave(state: &mut SimState, from: u64) {
    row(state, from)["departure"]["left"] = json!({ "freeze": 1, "revision": 1, "atMs": 0 });
}

fn commit(state: &mut SimState, from: u64, to: u64) {
    let mut moved = row(state, from).clone();
    let departure = moved["departure"].take();
    let origin = moved["origin"].take();
    moved["origin"] = json!({ "shard": origin["shard"].as_u64().unwrap_or(from), "id": moved["id"], "moves": origin.number("/moves") + 1 });
    let target = state.groups.get_mut(&to).unwrap();
    target.revision += moved.number("/revision");
    target.moves.commits.insert(("acme".to_owned(), departure.text("/id").to_owned()));
    target.tenants.insert("acme".to_owned(), moved);
}

fn finish(state: &mut SimState, from: u64) {
    state.groups.get_mut(&from).unwrap().tenants.remove("acme");
}

fn holders(run: &TestRun<'_>, name: &str) -> Vec<u64> {
    let state = run.state.borrow();
    state
        .groups
        .iter()
        .filter(|(_, group)| group.tenants.contains_key(name))
        .map(|(shard, _)| *shard)
        .collect()
}

async fn record_shard(run: &TestRun<'_>, shard: u64) -> Result<()> {
    run.edit(TENANT, "acme/status", &json!({ "status": { "shard": shard } })).await
}

async fn wait_for_shard(run: &TestRun<'_>, shard: u64) -> Result<()> {
    let is_there = |tenant: &Value| tenant.is_ready() && tenant["status"]["shard"] == shard;
    run.wait_for(&format!("the Tenant is Ready on shard {shard}"), &|state| {
        state.all(TENANT).all(is_there)
    })
    .await
}

/// Waits for more reconciles than the controller keeps a failure out of status.
async fn wait_for_retries(run: &TestRun<'_>) -> Result<()> {
    wait_for_reads(run, 13).await
}

async fn wait_for_reads(run: &TestRun<'_>, count: u64) -> Result<()> {
    let expected = run.state.borrow().tenant_reads + count;
    run.wait_for("the operator reads the tenant", &|state| state.tenant_reads >= expected)
        .await
}
