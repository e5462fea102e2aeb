//! Tests changes of the StorageClass and the VolumeAttributesClass, under the API server's rules and the chart's admission policies.

use anyhow::{Result, ensure};
use serde_json::json;

use crate::{
    convergence::converged,
    harness::Fleet,
    objects::{CLUSTER, JsonExt, POD, PVC, STS},
    preview::plan,
    run::TestRun,
    simulator::state::{PROD, SimState},
};

async fn create_class(fleet: &Fleet, name: &str) -> Result<()> {
    let class = json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": { "name": name }, "provisioner": "example.org/simulated",
    });
    Ok(fleet.plane.rest.create(&class).await.map(drop)?)
}

fn count(state: &SimState, field: &str, class: &str) -> usize {
    state.all(PVC).filter(|claim| claim["spec"][field] == class).count()
}

async fn wait_for_class(run: &TestRun<'_>, class: &str) -> Result<()> {
    run.wait_until(&converged).await?;
    ensure!(
        run.state.borrow().all(PVC).all(|claim| claim["spec"]["storageClassName"] == class),
        "Ready before all claims have the class {class}"
    );
    Ok(())
}

async fn members_move(fleet: &Fleet) -> Result<()> {
    let run = TestRun::with_cluster(fleet, 0).await?;
    let spec = "{storage: {size: 2Gi, storageClassName: fast}}";
    let (_, output) = plan(&run, spec).await?;
    ensure!(output.contains("stops here: the StorageClass fast does not exist"), "{output}");
    run.edit_cluster(serde_yaml::from_str(spec)?).await?;
    // Until here, the deletion of a voter's claim is a violation.
    run.wait_for_degraded("VolumeChangeBlocked", "the StorageClass fast does not exist")
        .await?;
    run.allow_deletion(PVC);
    create_class(fleet, "fast").await?;
    wait_for_class(&run, "fast").await?;
    ensure!(
        run.events("VolumeLost").await?.is_empty(),
        "a planned deletion was reported as a loss"
    );
    let (_, output) = plan(&run, &spec.replace("fast", "simulated")).await?;
    ensure!(output.matches("moves to the StorageClass simulated").count() == 3, "{output}");
    Ok(())
}

async fn broken_class_is_reverted(fleet: &Fleet) -> Result<()> {
    let run = TestRun::with_cluster(fleet, 1).await?;
    run.edit_cluster(json!({ "shards": 2 })).await?;
    run.wait_until(&converged).await?;
    run.allow_deletion(PVC);
    run.edit_cluster(json!({ "storage": { "storageClassName": "broken" } })).await?;
    run.wait_for_condition(CLUSTER, PROD, "Progressing", "ChangingVolumes", "waiting for the volume of")
        .await?;
    ensure!(
        count(&run.state.borrow(), "storageClassName", "simulated") == 5,
        "a second claim was replaced"
    );
    run.wait_for_degraded("MemberMissing", "cannot be scheduled").await?;
    let (_, output) = plan(&run, "{shards: 2, storage: {size: 1Gi}}").await?;
    ensure!(
        output.contains("rejoins as a new member") && !output.contains("stops here"),
        "{output}"
    );
    run.edit_cluster(json!({ "storage": { "storageClassName": null } })).await?;
    wait_for_class(&run, "simulated").await
}

async fn new_cluster_is_corrected(fleet: &Fleet) -> Result<()> {
    let run = TestRun::new(fleet, 2).await?;
    run.create(CLUSTER, PROD, json!({ "storage": { "size": "1Gi", "storageClassName": "broken" } }))
        .await?;
    run.wait_for_degraded("PodBlocked", "cannot be scheduled").await?;
    run.edit_cluster(json!({ "storage": { "storageClassName": "simulated" } })).await?;
    wait_for_class(&run, "simulated").await
}

async fn attributes_change_in_place(fleet: &Fleet) -> Result<()> {
    let run = TestRun::with_cluster(fleet, 3).await?;
    run.edit_cluster(json!({ "storage": { "storageClassName": "simulated", "volumeAttributesClassName": "gold" } }))
        .await?;
    run.wait_for_degraded("VolumeChangeBlocked", "the VolumeAttributesClass gold does not exist")
        .await?;
    let class = json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "VolumeAttributesClass", "metadata": { "name": "gold" },
        "driverName": "simulated.example.org", "parameters": { "iops": "9000" },
    });
    run.rest.create(&class).await?;
    run.wait_for_degraded("VolumeChangeBlocked", "is for the driver simulated.example.org")
        .await?;
    // Simulated claims name no driver.
    run.edit_cluster(json!({ "storage": { "storageClassName": null } })).await?;
    run.wait_for("the claims request the class", &|state| {
        count(state, "volumeAttributesClassName", "gold") == 3
    })
    .await?;
    let path = |ordinal: u32| format!("{}/status", PVC.path(&run.namespace, &format!("data-prod-s0-{ordinal}")));
    let rejected = json!({ "status": { "modifyVolumeStatus": { "targetVolumeAttributesClassName": "gold", "status": "Infeasible" } } });
    run.rest.merge(&path(1), &rejected).await?;
    run.wait_for_degraded("VolumeChangeBlocked", "cannot modify the volume of data-prod-s0-1")
        .await?;
    for ordinal in 0..3 {
        let applied = json!({ "status": { "modifyVolumeStatus": null, "currentVolumeAttributesClassName": "gold" } });
        run.rest.merge(&path(ordinal), &applied).await?;
    }
    run.wait_until(&converged).await?;
    ensure!(run.state.borrow().starts == 3, "a member was restarted");
    Ok(())
}

#[tokio::test]
async fn volumes_follow_the_classes_of_the_spec() -> Result<()> {
    let fleet = Fleet::start().await?;
    create_class(&fleet, "broken").await?;
    tokio::try_join!(
        members_move(&fleet),
        broken_class_is_reverted(&fleet),
        new_cluster_is_corrected(&fleet),
        attributes_change_in_place(&fleet)
    )
    .map(drop)
}

/// With a new claim, the scheduler would start to bind a pod that is about to be deleted, and could hold its node for minutes.
#[tokio::test]
#[ignore = "slow"]
async fn outdated_pods_are_replaced_before_their_unused_claims() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::new(&fleet, 0).await?;
    run.create(CLUSTER, PROD, json!({ "storage": { "size": "1Gi", "storageClassName": "broken" } }))
        .await?;
    run.wait_for_degraded("PodBlocked", "cannot be scheduled").await?;
    run.wait_for("there are three pods", &|state| state.all(POD).count() == 3).await?;
    // The reconcile that creates the new StatefulSet deletes no pod if their adoption changes them first. Here it is killed instead.
    let creation = format!("PATCH {}", STS.path(&run.namespace, "prod-s0"));
    run.gate.arm(fastrand::Rng::new(), 1);
    run.edit_cluster(json!({ "image": { "tag": "1.0.1" }, "storage": { "storageClassName": "simulated" } }))
        .await?;
    loop {
        run.wait_for("a step", &|_| !run.gate.is_open()).await?;
        let step = run.gate.closed().await;
        if step.starts_with("DELETE") && step.contains("persistentvolumeclaims") {
            break;
        }
        if step == creation {
            fleet.operator.restart();
        }
        run.gate.open();
    }
    let pods = run.rest.call("GET", &POD.path(&run.namespace, ""), &json!(null)).await?;
    for pod in pods.items("/items") {
        ensure!(
            pod.text("/spec/containers/0/image").ends_with(":1.0.1"),
            "a claim was deleted before {}",
            pod.name()
        );
    }
    run.gate.disarm();
    run.gate.open();
    wait_for_class(&run, "simulated").await
}
