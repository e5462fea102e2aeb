//! Tests the operator with one cache frozen at an old state while all others are current.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::{
    convergence::converged,
    harness::Fleet,
    objects::{CLUSTER, JsonExt, POD, SECRET, STS, TENANT},
    run::TestRun,
    simulator::state::{PROD, SimState},
};

#[tokio::test]
#[ignore = "slow"]
async fn stale_tenants_recreate_no_tenant_or_secret() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    run.create_tenant("erased", "Delete").await?;
    record_lists(&run).await?;
    run.delete(TENANT, "erased").await?;
    run.edit_tenant(json!({ "credentials": { "secretName": "renamed" } })).await?;
    run.fixed_point(converged).await?;
    restart_with_stale("tenants", &run, &run, "acme").await?;
    restart_with_stale("tenants", &run, &run, "erased").await?;
    unfreeze(&run).await
}

#[tokio::test]
async fn stale_cluster_neither_duplicates_tenant_nor_leaks_data() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    record_lists(&run).await?;
    run.edit_cluster(json!({ "shards": 2 })).await?;
    run.wait_until(&converged).await?;
    run.create_tenant("late", "Delete").await?;
    run.fixed_point(converged).await?;
    ensure!(
        run.get(TENANT, "late")?["status"]["shard"] == 1,
        "the tenant is not on the new shard"
    );
    restart_with_stale("kvclusters", &run, &run, "late").await?;
    fleet.operator.kill();
    run.delete(TENANT, "late").await?;
    fleet.operator.start();
    run.wait_for("the Tenant is deleted", &|state| state.get(TENANT, "late").is_none())
        .await?;
    ensure!(
        run.state.borrow().stored_tenant("late").is_null(),
        "the tenant's data was not deleted"
    );

    // A revocation does not wait for the cache.
    run.edit_tenant(json!({ "access": "Suspended" })).await?;
    run.wait_for_stored("acme", "/config/limits/access", json!("Suspended")).await?;
    unfreeze(&run).await
}

#[tokio::test]
#[ignore = "slow"]
async fn stale_claims_get_no_pods() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    run.edit_cluster(json!({ "replicas": 5 })).await?;
    record_lists(&run).await?;
    run.edit_cluster(json!({ "replicas": 3, "storage": { "retention": { "whenScaled": "Delete" } } }))
        .await?;
    run.wait_until(&converged).await?;
    fleet.operator.kill();
    run.delete_cluster().await?;
    run.wait_for("the StatefulSet and pods are deleted", &|state| {
        state.all(STS).chain(state.all(POD)).count() == 0
    })
    .await?;
    fleet.proxy.frozen.send_replace(Some("persistentvolumeclaims"));
    fleet.operator.start();
    run.create_cluster().await?;
    run.wait_for("the StatefulSet exists", &|state| state.all(STS).count() == 1).await?;
    let pods = run.get(STS, "prod-s0")?.number("/spec/replicas");
    ensure!(pods == 3, "the StatefulSet has {pods} replicas");
    unfreeze(&run).await
}

#[tokio::test]
#[ignore = "slow"]
async fn stale_pods_leave_no_pod_without_owner() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    // The operator's only pod list predates all pods.
    fleet.operator.kill();
    fleet.proxy.frozen.send_replace(Some("pods"));
    run.allow_deletion(STS);
    let first = run.get(STS, "prod-s0")?;
    run.edit_cluster(json!({ "storage": { "size": "2Gi" } })).await?;
    fleet.operator.start();
    run.wait_for("the StatefulSet is deleted", &|state| state.current(STS, &first).is_none())
        .await?;
    let has_cluster = |pod: &Value| pod.items("/metadata/ownerReferences").any(|owner| owner["kind"] == CLUSTER.name);
    for name in ["prod-s0-0", "prod-s0-1", "prod-s0-2"] {
        let pod = run.rest.call("GET", &POD.path(&run.namespace, name), &Value::Null).await?;
        ensure!(has_cluster(&pod), "the KvCluster does not own {name}");
    }
    unfreeze(&run).await
}

#[tokio::test]
#[ignore = "slow"]
async fn stale_pod_does_not_get_its_replacement_evicted() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    record_lists(&run).await?;
    run.delete(POD, "prod-s0-2").await?;
    run.wait_for("the pod is replaced", &|state| state.starts == 4).await?;
    run.fixed_point(converged).await?;
    let replacement = run.get(POD, "prod-s0-2")?;
    fleet.operator.kill();
    fleet.operator.clear_log();
    fleet.proxy.frozen.send_replace(Some("pods"));
    run.edit_cluster(json!({ "image": { "tag": "1.0.1" } })).await?;
    fleet.operator.start();
    run.wait_for("the operator has attempted the eviction", &|_| {
        fleet.operator.log_of(&run.namespace).contains("evict")
    })
    .await?;
    let live = run.rest.call("GET", &POD.path(&run.namespace, "prod-s0-2"), &Value::Null).await?;
    ensure!(
        live.uid() == replacement.uid() && !live.is_deleted(),
        "the operator evicted a pod that it had not observed"
    );
    unfreeze(&run).await
}

#[tokio::test]
#[ignore = "slow"]
async fn stale_labels_do_not_lift_suspension() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    let apps = TestRun::new(&fleet, 1).await?;
    let selector = json!({ "matchExpressions": [{ "key": "banned", "operator": "DoesNotExist" }] });
    run.edit_cluster(json!({ "tenancy": { "allowedNamespaces": { "from": "Selector", "selector": selector } } }))
        .await?;
    apps.create(
        TENANT,
        "guest",
        json!({ "clusterRef": { "name": PROD, "namespace": run.namespace } }),
    )
    .await?;
    apps.wait_for("the Tenant is Ready", &|state| state.all(TENANT).all(JsonExt::is_ready))
        .await?;
    run.wait_for("namespaces are listed", &|_| fleet.proxy.has_listed("namespaces"))
        .await?;
    let ban = json!({ "metadata": { "labels": { "banned": "yes" } } });
    run.rest.merge(&format!("/api/v1/namespaces/{}", apps.namespace), &ban).await?;
    run.wait_for_stored("guest", "/config/limits/access", json!("Suspended")).await?;
    restart_with_stale("namespaces", &run, &apps, "guest").await
}

/// Restarts the operator, so that the proxy records a current list of every resource.
async fn record_lists(run: &TestRun<'_>) -> Result<()> {
    run.fixed_point(converged).await?;
    run.fleet.operator.kill();
    run.create_tenant("witness", "Retain").await?;
    run.fleet.operator.start();
    run.wait_until(&converged).await
}

/// Restarts the operator with the last recorded list of `resource`, waits until it has reconciled `tenant` in `apps`, and checks that it
/// wrote nothing.
async fn restart_with_stale(resource: &'static str, run: &TestRun<'_>, apps: &TestRun<'_>, tenant: &str) -> Result<()> {
    let operator = &run.fleet.operator;
    operator.kill();
    operator.clear_log();
    let before = write_state(&run.state.borrow());
    run.fleet.proxy.frozen.send_replace(Some(resource));
    operator.start();
    let is_stale_error = |line: &str| line.contains(tenant) && line.contains("is out of date");
    let has_tried = |state: &SimState| write_state(state) != before || operator.log_of(&apps.namespace).lines().any(is_stale_error);
    run.wait_for("the operator has reconciled the Tenant", &has_tried).await?;
    let after = write_state(&run.state.borrow());
    ensure!(after == before, "stale {resource} changed {before:?} to {after:?}");
    Ok(())
}

/// Returns the log revision of each shard, and the names of all Tenants and Secrets.
fn write_state(state: &SimState) -> (Vec<u64>, Vec<String>) {
    let objects = state.all(TENANT).chain(state.all(SECRET)).map(|object| object.name().to_owned());
    (state.groups.values().map(|group| group.revision).collect(), objects.collect())
}

async fn unfreeze(run: &TestRun<'_>) -> Result<()> {
    run.fleet.proxy.frozen.send_replace(None);
    run.fixed_point(converged).await.map(drop)
}
