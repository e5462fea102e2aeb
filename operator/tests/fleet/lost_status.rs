//! Tests that a restored cluster, which has no status, is not mistaken for a new, an edited or a broken one.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use k8s_openapi::jiff::{Timestamp, tz::TimeZone};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::{
    convergence::converged,
    harness::Fleet,
    objects::{BACKUP, CLUSTER, JOB, JsonExt, ObjectKind, POD, PVC, STS, TENANT},
    params::wait_timeout,
    restores::{repository, start_pod},
    run::{TestRun, namespace_restore::SavedObject},
    signing_key,
    simulator::state::{PROD, SimState},
    workflows::{hibernated, rebuild_request},
};

const PODS: [&str; 3] = ["prod-s0-0", "prod-s0-1", "prod-s0-2"];

/// Adds the init container with which Velero holds a pod back while it copies files into its volume.
fn hold_pods(backup: &mut [SavedObject]) {
    for saved in backup.iter_mut().filter(|saved| saved.kind == POD) {
        saved.object["spec"]["initContainers"] = json!([{ "name": "restore-wait", "image": "example.org/restore" }]);
        saved.object["metadata"]["annotations"]["filling"] = json!("true");
    }
}

async fn release_pods(run: &TestRun<'_>, pods: &[&str]) -> Result<()> {
    for pod in pods {
        run.edit(POD, pod, &json!({ "metadata": { "annotations": { "filling": null } } }))
            .await?;
    }
    Ok(())
}

/// Waits until several whole reconciles have followed the present state.
pub async fn wait_for_reconciles(run: &TestRun<'_>) -> Result<()> {
    for level in ["debug", "warn", "info"] {
        run.edit_cluster(json!({ "logging": { "level": level } })).await?;
        run.wait_for("the edit is observed", &is_observed).await?;
    }
    Ok(())
}

fn is_observed(state: &SimState) -> bool {
    state.cluster().number("/status/observedGeneration") == state.cluster().generation()
}

#[tokio::test]
async fn outdated_pod_stays_until_its_volume_is_filled() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    let hour = (Timestamp::now().to_zoned(TimeZone::UTC).hour() + 12) % 24;
    let window = json!({ "schedule": format!("0 {hour} * * *"), "duration": "1h" });
    run.edit_cluster(json!({ "image": { "tag": "1.0.1" }, "maintenance": { "window": window } }))
        .await?;
    run.restore_namespace_with(|backup| hold_pods(backup)).await?;
    wait_for_reconciles(&run).await?;

    // The rollout may begin once the others have a quorum, and would take a member that is down first.
    release_pods(&run, &PODS[..2]).await?;
    run.wait_for("a quorum", &|state| state.cluster().has_reason("QuorumAvailable"))
        .await?;
    run.edit_cluster(json!({ "maintenance": { "window": null } })).await?;
    wait_for_reconciles(&run).await?;
    release_pods(&run, &PODS[2..]).await?;
    run.wait_until(&converged).await
}

/// Git may still have the request of an earlier loss, and apply it to the restored KvCluster.
#[tokio::test]
#[ignore = "slow"]
async fn rebuild_is_refused_while_members_are_being_restored() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    let request = rebuild_request(&run.get(CLUSTER, PROD)?);
    run.restore_namespace_with(|backup| hold_pods(backup)).await?;
    release_pods(&run, &PODS[2..]).await?;
    wait_for_reconciles(&run).await?;
    run.edit_cluster(request).await?;
    run.wait_for("the edit is observed", &is_observed).await?;
    let record = run.get(CLUSTER, PROD)?.at("/status/shards/0/rebuild").clone();
    ensure!(
        record["phase"] == "Refused" && record.text("/message").contains(PODS[0]),
        "{record}"
    );
    release_pods(&run, &PODS[..2]).await?;
    run.edit_cluster(json!({ "rebuild": null })).await?;
    run.wait_until(&converged).await
}

#[tokio::test]
#[ignore = "slow"]
async fn deleted_tenant_waits_for_the_restored_members() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    let uid = run.get(TENANT, "acme")?.uid().to_owned();
    run.restore_namespace_with(|backup| hold_pods(backup)).await?;
    run.wait_for("the cluster is observed", &is_observed).await?;
    run.state.send_modify(|state| _ = state.erasable.insert(uid));
    run.delete(TENANT, "acme").await?;
    let is_handled = |state: &SimState| state.all(TENANT).all(|tenant| tenant.has_reason("Deleting"));
    run.wait_for("the deletion is handled", &is_handled).await?;
    release_pods(&run, &PODS).await?;
    run.wait_for("the Tenant is gone", &|state| state.all(TENANT).count() == 0).await?;
    ensure!(
        run.state.borrow().stored_tenant("acme").is_null(),
        "the data has outlived its Tenant"
    );
    Ok(())
}

#[tokio::test]
#[ignore = "slow"]
async fn old_signing_key_stays_for_tenants_that_return_after_their_cluster() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    let tenant = run.get(TENANT, "acme")?;
    let maintenance = json!({ "signingKeyRotatedAt": format!("{:.0}", Timestamp::now()), "hibernated": true });
    // Without pods, the rotation gets as far as the Tenants' Secrets.
    run.allow_deletion(POD);
    run.edit_cluster(json!({ "maintenance": { "hibernated": true } })).await?;
    run.wait_until(&hibernated).await?;
    run.edit_cluster(json!({ "auth": { "keyOverlap": "1s" }, "maintenance": maintenance }))
        .await?;
    signing_key::wait_for_step(&run, "step 2").await?;
    run.restore_namespace_with(|backup| backup.retain(|saved| saved.kind != TENANT))
        .await?;
    signing_key::wait_for_step(&run, "step").await?;
    let step = signing_key::step(&run.state.borrow()).to_owned();
    ensure!(step.contains("step 2"), "{step}");
    run.create_tenant("acme", "Delete").await?;
    run.edit_cluster(json!({ "maintenance": { "hibernated": false } })).await?;
    run.wait_until(&signing_key::rotated).await?;
    ensure!(
        run.get(TENANT, "acme")?.text("/status/predecessorUid") == tenant.uid(),
        "the tokens were revoked"
    );
    Ok(())
}

/// A restore tool can map the claims to another StorageClass.
#[tokio::test]
#[ignore = "slow"]
async fn claims_of_another_class_stay_in_every_shard() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::new(&fleet, 0).await?;
    let spec = json!({ "shards": 2, "storage": { "size": "1Gi", "storageClassName": "simulated" } });
    run.create(CLUSTER, PROD, spec).await?;
    run.wait_until(&converged).await?;
    run.restore_namespace_with(|backup| {
        // StatefulSets return after the KvCluster, so the operator may be first.
        backup.retain(|saved| saved.kind != STS);
        for saved in backup.iter_mut().filter(|saved| saved.kind == PVC) {
            saved.object["spec"]["storageClassName"] = json!("mapped");
        }
    })
    .await?;
    run.wait_until(&converged).await?;
    ensure!(
        run.state
            .borrow()
            .all(PVC)
            .all(|claim| claim["spec"]["storageClassName"] == "mapped")
    );
    Ok(())
}

#[tokio::test]
#[ignore = "slow"]
async fn restored_job_and_pod_of_a_drill_are_deleted() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_cluster(&fleet, 0).await?;
    fleet.operator.kill();
    let create = async |kind: ObjectKind, name: &str, labels: &Value, spec: Value| {
        let metadata = json!({ "name": name, "namespace": run.namespace, "labels": labels });
        run.rest
            .create(&json!({ "apiVersion": kind.version, "kind": kind.name, "metadata": metadata, "spec": spec }))
            .await
    };
    create(
        BACKUP,
        "nightly",
        &Value::Null,
        json!({ "clusterRef": { "name": PROD }, "repository": repository() }),
    )
    .await?;
    let labels = json!({
        "app.kubernetes.io/name": "kvbackup", "app.kubernetes.io/instance": PROD, "app.kubernetes.io/component": "drill",
        "app.kubernetes.io/managed-by": "kvfleet-operator", "kvfleet.dev/owner": "nightly",
    });
    let pod = json!({ "restartPolicy": "Never", "containers": [{ "name": "kvbackup", "image": "example.org/kvbackup:1.0.0" }] });
    let spec = json!({ "template": { "metadata": { "labels": labels }, "spec": pod } });
    let job = create(JOB, "nightly-drill-0a1b2-1", &labels, spec).await?;
    let pod = start_pod(&run, &job, json!({})).await?;
    run.restore_namespace().await?;
    fleet.operator.start();
    run.wait_for("the Job is deleted", &|state| state.all(JOB).count() == 0).await?;
    let deadline = Instant::now() + wait_timeout();
    while run.rest.call("GET", &pod, &Value::Null).await.is_ok() {
        ensure!(Instant::now() < deadline, "timed out: the pod of the drill still runs");
        sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}
