//! Tests the listing and the purge of retained data. The simulator reports any deletion that a test has not allowed.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::{
    convergence::converged,
    harness::Fleet,
    objects::{CLUSTER, JsonExt, TENANT},
    run::TestRun,
    simulator::state::PROD,
};

/// Deletes the Tenant `old`, and returns its entry in status.
async fn retain(run: &TestRun<'_>) -> Result<Value> {
    run.delete(TENANT, "old").await?;
    run.wait_for("the data is listed", &|state| {
        state.cluster().text("/status/retainedTenants/0/name") == "old"
    })
    .await?;
    Ok(run.get(CLUSTER, PROD)?.at("/status/retainedTenants/0").clone())
}

async fn adopt(run: &TestRun<'_>) -> Result<()> {
    run.create_tenant("old", "Retain").await?;
    run.wait_for_stored("old", "/state", json!("Active")).await?;
    run.wait_until(&converged).await
}

fn request(entry: &Value, second: u8) -> Value {
    json!({ "tenant": "old", "ids": [entry["id"]], "requestedAt": format!("2026-01-01T00:00:{second:02}Z") })
}

/// Returns the refusal, which is empty if the data is gone.
async fn purge(run: &TestRun<'_>, request: &Value) -> Result<String> {
    run.edit_cluster(json!({ "maintenance": { "purge": request } })).await?;
    run.wait_for("the purge has a result", &|state| {
        state.cluster().at("/status/purge/request") == request
    })
    .await?;
    Ok(run.get(CLUSTER, PROD)?.text("/status/purge/refusal").to_owned())
}

#[tokio::test]
async fn retained_data_is_listed_and_only_the_confirmed_data_is_purged() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    adopt(&run).await?;
    run.state.send_modify(|state| {
        let tenants = &mut state.groups.get_mut(&0).unwrap().tenants;
        tenants.get_mut("old").unwrap()["usage"] = json!({ "storage": 900 << 20, "keys": 10 });
    });
    let first = retain(&run).await?;
    ensure!(
        first["owner"] == format!("{}/old", run.namespace) && first["storage"] == "900Mi",
        "{first}"
    );
    run.wait_for_condition(
        CLUSTER,
        PROD,
        "QuotasExceedStorage",
        "StorageOvercommitted",
        "900Mi of retained data",
    )
    .await?;

    // A Tenant that has not adopted the data yet, and then one that has.
    run.edit_cluster(json!({ "maintenance": { "paused": true } })).await?;
    run.create_tenant("old", "Retain").await?;
    run.edit_cluster(json!({ "maintenance": { "paused": false, "purge": request(&first, 1) } }))
        .await?;
    let refusal = purge(&run, &request(&first, 1)).await?;
    ensure!(refusal.contains("exists, and may adopt it"), "{refusal}");
    run.wait_for_stored("old", "/state", json!("Active")).await?;
    let refusal = purge(&run, &request(&first, 2)).await?;
    ensure!(refusal.contains("uses it"), "{refusal}");

    // The id of the first deletion does not match the second.
    run.wait_until(&converged).await?;
    let second = retain(&run).await?;
    let refusal = purge(&run, &request(&first, 3)).await?;
    ensure!(refusal.contains("after the request"), "{refusal}");

    let uid = run.state.borrow().stored_tenant("old").text("/config/uid").to_owned();
    run.state.send_modify(|state| state.erasable.extend([uid]));
    ensure!(purge(&run, &request(&second, 4)).await?.is_empty());
    ensure!(
        run.state.borrow().stored_tenant("old").is_null(),
        "the result came before the deletion"
    );
    ensure!(run.get(CLUSTER, PROD)?.at("/status/retainedTenants").is_null());

    // The request stays in the spec, and outlives both the operator and the next tenant of that name.
    adopt(&run).await?;
    fleet.operator.restart();
    retain(&run).await?;
    run.wait_until(&converged).await?;
    ensure!(run.state.borrow().stored_tenant("old")["state"] == "Released");
    ensure!(run.state.borrow().stored_tenant("acme")["state"] == "Active");
    Ok(())
}
