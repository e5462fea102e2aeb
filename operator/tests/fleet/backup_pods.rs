//! Tests which kvbackup pods the operator deletes: an agent's pod that has ended, but no pod through which Velero fills a repository.
//!
//! No Deployment controller runs. In a real cluster, it deletes the pod after any change of the Deployment's spec.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::{
    convergence::converged,
    harness::Fleet,
    objects::{BACKUP, CLUSTER, DEPLOYMENT, JOB, JsonExt, ObjectKind, POD, RESTORE},
    params::wait_timeout,
    run::TestRun,
    simulator::{FOREIGN, state::PROD},
};

pub const DAILY: &str = "daily";
pub const AGENT: &str = "daily-backup";

/// Returns the object from the API server, or null. The simulator watches none of the objects of a backup.
pub async fn read(run: &TestRun<'_>, kind: ObjectKind, name: &str) -> Result<Value> {
    match run.rest.call("GET", &kind.path(&run.namespace, name), &Value::Null).await {
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(Value::Null),
        result => Ok(result?),
    }
}

pub async fn wait_for(run: &TestRun<'_>, kind: ObjectKind, name: &str, goal: &str, predicate: impl Fn(&Value) -> bool) -> Result<Value> {
    let deadline = Instant::now() + wait_timeout();
    loop {
        let object = read(run, kind, name).await?;
        if predicate(&object) {
            return Ok(object);
        }
        ensure!(Instant::now() < deadline, "timed out waiting for {goal}: {object}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn create(run: &TestRun<'_>, kind: ObjectKind, name: &str, mut object: Value) -> Result<Value> {
    object["apiVersion"] = json!(kind.version);
    object["kind"] = json!(kind.name);
    object["metadata"]["name"] = json!(name);
    object["metadata"]["namespace"] = json!(run.namespace);
    Ok(run.rest.create(&object).await?)
}

async fn create_cluster(run: &TestRun<'_>) -> Result<()> {
    run.create(CLUSTER, PROD, json!({ "replicas": 1, "storage": { "size": "1Gi" } }))
        .await?;
    run.wait_until(&converged).await
}

pub async fn create_backup(run: &TestRun<'_>) -> Result<Value> {
    let spec = json!({ "clusterRef": { "name": PROD }, "repository": { "volume": { "claimName": "backups" } } });
    create(run, BACKUP, DAILY, json!({ "spec": spec })).await
}

/// Creates a cluster with a KvBackup, and returns the agent's Deployment.
async fn deploy_agent(run: &TestRun<'_>) -> Result<Value> {
    create_cluster(run).await?;
    create_backup(run).await?;
    wait_for(run, DEPLOYMENT, AGENT, "the agent", Value::is_object).await
}

/// Edits the KvBackup, and returns its Ready condition once a whole reconcile has followed.
async fn reconcile(run: &TestRun<'_>, spec: Value) -> Result<Value> {
    let path = BACKUP.path(&run.namespace, DAILY);
    let edited = run.rest.merge(&path, &json!({ "spec": spec })).await?;
    let is_observed = |backup: &Value| backup["status"]["observedGeneration"] == edited.generation();
    let backup = wait_for(run, BACKUP, DAILY, "a reconcile", is_observed).await?;

    let ready = backup.items("/status/conditions").find(|condition| condition["type"] == "Ready");
    ready.cloned().context("no Ready condition")
}

/// Builds a pod of this component from the agent's template.
fn pod_of(deployment: &Value, component: &str) -> Value {
    let mut pod = deployment["spec"]["template"].clone();
    pod["metadata"]["labels"]["app.kubernetes.io/component"] = json!(component);
    pod["metadata"]["labels"][FOREIGN] = json!("true");
    pod
}

async fn set_status(run: &TestRun<'_>, pod: &str, phase: &str, state: Value) -> Result<()> {
    let container = json!({ "name": "kvbackup", "image": "i", "imageID": "", "ready": false, "restartCount": 0, "state": state });
    let status = json!({ "status": { "phase": phase, "containerStatuses": [container] } });
    run.rest
        .merge(&format!("{}/status", POD.path(&run.namespace, pod)), &status)
        .await?;
    Ok(())
}

/// Creates a pod as Velero's File System Backup restores it: without an owner, and with an init container that waits for its files.
async fn create_filling_pod(run: &TestRun<'_>, name: &str, mut pod: Value) -> Result<()> {
    pod["spec"]["initContainers"] = json!([{ "name": "restore-wait", "image": "example.org/restore" }]);
    create(run, POD, name, pod).await?;
    set_status(run, name, "Pending", json!({ "waiting": { "reason": "PodInitializing" } })).await
}

async fn finish_filling(run: &TestRun<'_>, pod: &str) -> Result<()> {
    set_status(run, pod, "Running", json!({ "running": {} })).await
}

async fn ensure_kept(run: &TestRun<'_>, name: &str) -> Result<()> {
    let pod = read(run, POD, name).await?;
    ensure!(pod.is_object() && !pod.is_deleted(), "the pod {name} was deleted");
    Ok(())
}

#[tokio::test]
async fn ended_pods_of_the_agent_are_deleted() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::new(&fleet, 0).await?;
    let deployment = deploy_agent(&run).await?;
    let owner =
        json!({ "apiVersion": DEPLOYMENT.version, "kind": DEPLOYMENT.name, "name": AGENT, "uid": deployment.uid(), "controller": true });

    // An eviction ends a pod as Failed, and the shutdown of a node may end it as Succeeded. The log of a drill must stay.
    let pods = [
        ("drill", "drill", "Failed"),
        ("running", "backup", "Running"),
        ("evicted", "backup", "Failed"),
        ("shut-down", "backup", "Succeeded"),
    ];
    for (name, component, phase) in pods {
        let mut pod = pod_of(&deployment, component);
        pod["metadata"]["ownerReferences"] = json!([owner]);
        pod["spec"]["nodeName"] = json!("lost");
        create(&run, POD, name, pod).await?;
        set_status(&run, name, phase, json!({})).await?;
    }
    for name in ["evicted", "shut-down"] {
        wait_for(&run, POD, name, "the deletion of an ended pod", Value::is_null).await?;
    }
    reconcile(&run, json!({ "retention": "72h" })).await?;
    ensure_kept(&run, "drill").await?;
    ensure_kept(&run, "running").await?;

    // The new pod also waits for an old one whose node never confirms the deletion. Only the user knows whether that one has stopped.
    run.rest.call("DELETE", &POD.path(&run.namespace, "running"), &Value::Null).await?;
    let names_pod = |backup: &Value| backup["status"].to_string().contains("pod running on the node lost");
    wait_for(&run, BACKUP, DAILY, "the name of the old pod", names_pod).await?;
    Ok(())
}

#[tokio::test]
async fn restored_agent_is_unchanged_until_its_repository_is_filled() -> Result<()> {
    let fleet = Fleet::start().await?;
    let saved = deploy_agent(&TestRun::new(&fleet, 0).await?).await?;

    // Velero restores the objects in this order.
    let run = TestRun::new(&fleet, 1).await?;
    create_filling_pod(&run, "agent", pod_of(&saved, "backup")).await?;
    let mut manifest = json!({ "metadata": { "labels": saved["metadata"]["labels"] }, "spec": saved["spec"] });
    manifest["metadata"]["labels"]["velero.io/restore-name"] = json!("test");
    let restored = create(&run, DEPLOYMENT, AGENT, manifest).await?;
    let backup = create_backup(&run).await?;
    let ensure_unchanged = async |spec: Value| {
        let ready = reconcile(&run, spec).await?;
        let live = read(&run, DEPLOYMENT, AGENT).await?;
        ensure!(live == restored, "the Deployment was changed or deleted: {ready}");
        ensure!(
            ready["reason"] == "Restoring" && ready.text("/message").contains("pod agent"),
            "{ready}"
        );
        ensure_kept(&run, "agent").await
    };
    ensure_unchanged(json!({ "retention": "72h" })).await?;

    create_cluster(&run).await?;
    ensure_unchanged(json!({ "retention": "96h" })).await?;
    ensure_unchanged(json!({ "suspend": true })).await?;
    ensure_unchanged(json!({ "suspend": false, "repository": { "volume": { "claimName": "other" } } })).await?;

    finish_filling(&run, "agent").await?;
    let has_new_writer = |live: &Value| live["spec"].to_string().contains(&format!("--writer={}", backup.uid()));
    wait_for(&run, DEPLOYMENT, AGENT, "the new writer", has_new_writer).await?;
    Ok(())
}

/// Velero copies a claim through only one of the pods that mount it, which may be that of a drill or a restore.
#[tokio::test]
#[ignore = "slow"]
async fn restored_pod_of_a_job_stays_and_nothing_reads_the_repository_until_it_is_filled() -> Result<()> {
    let fleet = Fleet::start().await?;
    let saved = deploy_agent(&TestRun::new(&fleet, 0).await?).await?;

    let run = TestRun::new(&fleet, 1).await?;
    create_cluster(&run).await?;
    for component in ["drill", "restore"] {
        create_filling_pod(&run, component, pod_of(&saved, component)).await?;
        let mut without_claim = pod_of(&saved, component);
        without_claim["spec"]["volumes"][0] = json!({ "name": "repository", "emptyDir": {} });
        create_filling_pod(&run, &format!("{component}-without-claim"), without_claim).await?;
    }
    create_backup(&run).await?;
    let spec = json!({ "clusterRef": { "name": PROD }, "from": { "backupRef": DAILY } });
    run.create(RESTORE, DAILY, spec).await?;

    for name in ["drill-without-claim", "restore-without-claim"] {
        wait_for(&run, POD, name, "the deletion of a restored pod", Value::is_null).await?;
    }
    let ready = reconcile(&run, json!({ "retention": "72h" })).await?;
    ensure_kept(&run, "drill").await?;
    ensure_kept(&run, "restore").await?;
    ensure!(read(&run, DEPLOYMENT, AGENT).await?.is_null(), "an agent has started: {ready}");

    let has_decided =
        |restore: &Value| restore["status"]["clusterId"].is_string() || restore["status"].to_string().contains("restore-wait");
    wait_for(&run, RESTORE, DAILY, "the status of the restore", has_decided).await?;
    ensure!(read(&run, JOB, "daily-restore").await?.is_null(), "a restore has started");

    for name in ["drill", "restore"] {
        finish_filling(&run, name).await?;
        wait_for(&run, POD, name, "the deletion of a restored pod", Value::is_null).await?;
    }
    wait_for(&run, DEPLOYMENT, AGENT, "the agent", Value::is_object).await?;
    wait_for(&run, JOB, "daily-restore", "the restore", Value::is_object).await?;
    Ok(())
}
