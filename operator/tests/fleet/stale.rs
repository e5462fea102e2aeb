//! One cache of the operator goes back in time and stays there, while all others are current.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::{
    expected::converged,
    fleet::{Fleet, Route},
    objects::{CLUSTER, Json, POD, SECRET, SET, TENANT},
    run::Run,
    tenants::stored,
    world::site::{PROD, Site},
};

#[tokio::test]
async fn old_tenants_bring_back_no_tenant_and_no_secret() -> Result<()> {
    let fleet = Fleet::start(Route::Proxied).await?;
    let run = Run::serving(&fleet, 0).await?;
    run.create_tenant("erased", "Delete").await?;
    record_lists(&run).await?;
    run.delete(TENANT, "erased").await?;
    run.edit(TENANT, "acme", &json!({ "spec": { "credentials": { "secretName": "renamed" } } }))
        .await?;
    run.fixed_point(converged).await?;
    start_on_old("tenants", &run, &run, "acme").await?;
    start_on_old("tenants", &run, &run, "erased").await?;
    catch_up(&run).await
}

#[tokio::test]
async fn an_old_cluster_neither_doubles_a_tenant_nor_leaves_its_data() -> Result<()> {
    let fleet = Fleet::start(Route::Proxied).await?;
    let run = Run::serving(&fleet, 0).await?;
    record_lists(&run).await?;
    run.edit_cluster(json!({ "shards": 2 })).await?;
    run.until(&converged).await?;
    run.create_tenant("late", "Delete").await?;
    run.fixed_point(converged).await?;
    ensure!(run.get(TENANT, "late")?["status"]["shard"] == 1, "it is not on the new shard");
    start_on_old("kvclusters", &run, &run, "late").await?;
    fleet.operator.kill();
    run.delete(TENANT, "late").await?;
    fleet.operator.start();
    run.until_so("it is gone", &|site| site.get(TENANT, "late").is_none()).await?;
    ensure!(run.site.borrow().stored_tenant("late").is_null(), "its data is left");

    // A revocation does not wait for the cache.
    run.edit(TENANT, "acme", &json!({ "spec": { "access": "Suspended" } })).await?;
    stored(&run, "acme", "/config/limits/access", json!("Suspended")).await?;
    catch_up(&run).await
}

#[tokio::test]
async fn old_claims_get_no_pods() -> Result<()> {
    let fleet = Fleet::start(Route::Proxied).await?;
    let run = Run::serving(&fleet, 0).await?;
    run.edit_cluster(json!({ "replicas": 5 })).await?;
    record_lists(&run).await?;
    run.edit_cluster(json!({ "replicas": 3, "storage": { "retention": { "whenScaled": "Delete" } } }))
        .await?;
    run.until(&converged).await?;
    fleet.operator.kill();
    run.give_up(POD);
    run.delete(CLUSTER, PROD).await?;
    run.until_so("set and pods are gone", &|site| site.all(SET).chain(site.all(POD)).count() == 0)
        .await?;
    fleet.proxy.frozen.send_replace(Some("persistentvolumeclaims"));
    fleet.operator.start();
    run.create_cluster().await?;
    run.until_so("there is a set", &|site| site.all(SET).count() == 1).await?;
    let pods = run.get(SET, "prod-s0")?.number("/spec/replicas");
    ensure!(pods == 3, "the set has {pods} pods");
    catch_up(&run).await
}

#[tokio::test]
async fn old_pods_leave_no_pod_without_an_owner() -> Result<()> {
    let fleet = Fleet::start(Route::Proxied).await?;
    let run = Run::serving(&fleet, 0).await?;
    // The operator's only list of pods is from before there were any.
    fleet.operator.kill();
    fleet.proxy.frozen.send_replace(Some("pods"));
    run.give_up(SET);
    let first = run.get(SET, "prod-s0")?;
    run.edit_cluster(json!({ "storage": { "size": "2Gi" } })).await?;
    fleet.operator.start();
    run.until_so("the set is gone", &|site| site.current(SET, &first).is_none()).await?;
    let has_cluster = |pod: &Value| pod.items("/metadata/ownerReferences").any(|owner| owner["kind"] == CLUSTER.name);
    run.until_so("each pod goes with the KvCluster", &|site| site.all(POD).all(has_cluster))
        .await?;
    catch_up(&run).await
}

#[tokio::test]
async fn an_old_pod_gets_its_successor_no_eviction() -> Result<()> {
    let fleet = Fleet::start(Route::Proxied).await?;
    let run = Run::serving(&fleet, 0).await?;
    record_lists(&run).await?;
    run.delete(POD, "prod-s0-2").await?;
    run.until_so("it has a successor", &|site| site.starts == 4).await?;
    run.fixed_point(converged).await?;
    let successor = run.get(POD, "prod-s0-2")?;
    fleet.operator.kill();
    fleet.operator.clear_log();
    fleet.proxy.frozen.send_replace(Some("pods"));
    run.edit_cluster(json!({ "image": { "tag": "1.0.1" } })).await?;
    fleet.operator.start();
    run.until_so("the operator has tried", &|_| {
        fleet.operator.log_of(&run.namespace).contains("evicted")
    })
    .await?;
    let live = fleet
        .plane
        .rest
        .call("GET", &POD.path(&run.namespace, "prod-s0-2"), &Value::Null)
        .await?;
    ensure!(
        live.uid() == successor.uid() && !live.is_deleted(),
        "a pod was evicted that the operator has not seen"
    );
    catch_up(&run).await
}

#[tokio::test]
async fn old_labels_end_no_suspension() -> Result<()> {
    let fleet = Fleet::start(Route::Proxied).await?;
    let (run, apps) = (Run::serving(&fleet, 0).await?, Run::new(&fleet, 1).await?);
    let selector = json!({ "matchExpressions": [{ "key": "banned", "operator": "DoesNotExist" }] });
    run.edit_cluster(json!({ "tenancy": { "allowedNamespaces": { "from": "Selector", "selector": selector } } }))
        .await?;
    apps.create(
        TENANT,
        "guest",
        json!({ "clusterRef": { "name": PROD, "namespace": run.namespace } }),
    )
    .await?;
    apps.until_so("it is Ready", &|site| site.all(TENANT).all(Json::is_ready)).await?;
    run.until_so("namespaces are listed", &|_| fleet.proxy.has_listed("namespaces"))
        .await?;
    let ban = json!({ "metadata": { "labels": { "banned": "yes" } } });
    fleet
        .plane
        .rest
        .merge(&format!("/api/v1/namespaces/{}", apps.namespace), &ban)
        .await?;
    stored(&run, "guest", "/config/limits/access", json!("Suspended")).await?;
    start_on_old("namespaces", &run, &apps, "guest").await
}

/// Has the operator list everything as it is now.
async fn record_lists(run: &Run<'_>) -> Result<()> {
    run.fixed_point(converged).await?;
    run.fleet.operator.kill();
    run.create_tenant("witness", "Retain").await?;
    run.fleet.operator.start();
    run.until(&converged).await
}

/// Restarts the operator on its last list of `resource`, and waits until it has looked at a Tenant of `apps`. That must write nothing.
async fn start_on_old(resource: &'static str, run: &Run<'_>, apps: &Run<'_>, tenant: &str) -> Result<()> {
    let operator = &run.fleet.operator;
    operator.kill();
    operator.clear_log();
    let before = written(&run.site.borrow());
    run.fleet.proxy.frozen.send_replace(Some(resource));
    operator.start();
    let is_refusal = |line: &str| line.contains(tenant) && line.contains("is out of date");
    let has_tried = |site: &Site| written(site) != before || operator.log_of(&apps.namespace).lines().any(is_refusal);
    run.until_so("the operator has tried", &has_tried).await?;
    let after = written(&run.site.borrow());
    ensure!(after == before, "old {resource} made {after:?} of {before:?}");
    Ok(())
}

/// The revision of each shard's log, and the Tenants and Secrets that there are.
fn written(site: &Site) -> (Vec<u64>, Vec<String>) {
    let objects = site.all(TENANT).chain(site.all(SECRET)).map(|object| object.name().to_owned());
    (site.groups.values().map(|group| group.revision).collect(), objects.collect())
}

async fn catch_up(run: &Run<'_>) -> Result<()> {
    run.fleet.proxy.frozen.send_replace(None);
    run.fixed_point(converged).await.map(drop)
}
