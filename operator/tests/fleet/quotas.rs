//! Tests the warnings about a tenant that fills its quota, and about quotas that exceed the volumes.

use anyhow::{Result, ensure};
use serde_json::json;

use crate::{
    convergence::converged,
    harness::Fleet,
    objects::{CLUSTER, JsonExt, TENANT},
    run::TestRun,
    simulator::state::PROD,
};

#[tokio::test]
#[ignore = "slow"]
async fn full_tenant_is_reported_and_stays_ready() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    run.create_tenant("other", "Delete").await?;
    run.edit_tenant(json!({ "quota": { "keys": 10 } })).await?;
    run.wait_until(&converged).await?;

    run.state.send_modify(|state| {
        let tenants = &mut state.groups.get_mut(&0).unwrap().tenants;
        tenants.get_mut("acme").unwrap()["usage"] = json!({ "storage": 5_000, "keys": 10 });
        tenants.get_mut("other").unwrap()["usage"] = json!({ "storage": 13, "keys": 1 });
    });
    run.wait_for_condition(TENANT, "acme", "QuotaPressure", "QuotaReached", "spec.quota.keys (10)")
        .await?;
    run.wait_for_event("QuotaReached", "kubectl kv du -t acme").await?;
    let usage = json!({ "storage": "13", "keys": 1, "storagePercent": 0 });
    run.wait_for("the first record is in status", &|state| {
        state.get(TENANT, "other").is_some_and(|other| *other.at("/status/usage") == usage)
    })
    .await?;
    ensure!(run.get(TENANT, "acme")?.is_ready(), "the condition has affected Ready");
    ensure!(
        !run.get(TENANT, "other")?.has_reason("QuotaReached"),
        "the other tenant is not full"
    );

    run.edit_tenant(json!({ "eviction": "LeastRecentlyUsed" })).await?;
    run.wait_until(&converged).await?;
    ensure!(!run.get(TENANT, "acme")?.has_reason("QuotaReached"), "a cache may be full");
    Ok(())
}

#[tokio::test]
#[ignore = "slow"]
async fn quotas_beyond_the_volumes_are_reported_until_these_may_grow() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_cluster(&fleet, 0).await?;
    for name in ["acme", "other"] {
        let spec = json!({ "clusterRef": { "name": PROD }, "quota": { "storage": "400Mi" } });
        run.create(TENANT, name, spec).await?;
    }
    run.wait_for_condition(CLUSTER, PROD, "QuotasExceedStorage", "StorageOvercommitted", "add up to 800Mi")
        .await?;
    run.wait_for_event("StorageOvercommitted", "raise spec.storage.size to 3Gi").await?;
    run.wait_until(&converged).await?;

    run.edit_tenant(json!({ "quota": { "storage": "1Gi" } })).await?;
    run.wait_for_condition(CLUSTER, PROD, "QuotasExceedStorage", "StorageOvercommitted", "add up to 1.39Gi")
        .await?;

    run.edit_cluster(json!({ "storage": { "autoGrow": { "max": "5Gi" } } })).await?;
    run.wait_until(&converged).await?;
    ensure!(!run.get(CLUSTER, PROD)?.has_reason("StorageOvercommitted"), "the volumes may grow");
    Ok(())
}
