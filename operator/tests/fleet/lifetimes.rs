//! Tests which state must outlive a KvCluster or a manual edit, and which must be cleaned up.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::{
    convergence::converged,
    harness::Fleet,
    objects::{JsonExt, POD, PVC, SECRET, STS},
    run::TestRun,
    simulator::state::SimState,
    workflows::lose_quorum_and_rebuild,
};

const PEER_TLS: &str = "prod-peer-tls";
const FENCE: &str = "fence-s0.json";

/// Checks that the Secret already contains the fence when it is recreated, because a pod may mount it immediately.
async fn assert_recreated_with_fence(run: &TestRun<'_>, fence: &Value) -> Result<()> {
    run.wait_for("the Secret is recreated", &|state| state.get(SECRET, PEER_TLS).is_some())
        .await?;
    ensure!(
        run.get(SECRET, PEER_TLS)?["data"][FENCE] == *fence,
        "the Secret was created without the fence"
    );
    run.wait_until(&converged).await
}

#[tokio::test]
async fn rebuild_fence_lives_as_long_as_the_volumes() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_cluster(&fleet, 0).await?;
    lose_quorum_and_rebuild(&run).await?;
    run.fixed_point(converged).await?;
    let fence = run.get(SECRET, PEER_TLS)?["data"][FENCE].clone();
    ensure!(fence.is_string(), "the rebuild wrote no fence");
    for corrupt in [Value::Null, json!("c3BvaWx0")] {
        run.edit(SECRET, PEER_TLS, &json!({ "data": { FENCE: corrupt } })).await?;
        let is_restored = |state: &SimState| state.get(SECRET, PEER_TLS).is_some_and(|secret| secret["data"][FENCE] == fence);
        run.wait_for("the fence is restored", &is_restored).await?;
    }
    run.edit(
        PVC,
        "data-prod-s0-0",
        &json!({ "metadata": { "annotations": { "kvfleet.dev/fence": null } } }),
    )
    .await?;
    let has_fence = |claim: &Value| claim["metadata"]["annotations"]["kvfleet.dev/fence"].is_string();
    run.wait_for("every claim records the fence", &|state| state.all(PVC).all(has_fence))
        .await?;
    run.delete(SECRET, PEER_TLS).await?;
    assert_recreated_with_fence(&run, &fence).await?;

    run.delete_cluster().await?;
    let is_deleted = |state: &SimState| state.all(POD).count() == 0 && state.get(SECRET, PEER_TLS).is_none();
    run.wait_for("the pods and their Secret are deleted", &is_deleted).await?;
    run.create_cluster().await?;
    assert_recreated_with_fence(&run, &fence).await
}

#[tokio::test]
#[ignore = "slow"]
async fn pods_are_deleted_with_cluster_during_statefulset_recreation() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_cluster(&fleet, 0).await?;
    run.allow_deletion(STS);
    run.edit_cluster(json!({ "storage": { "size": "2Gi" } })).await?;
    run.fixed_point(converged).await?;
    // Reproduce and hold the state between deleting the old StatefulSet and creating the new one.
    fleet.operator.kill();
    run.orphan(STS, "prod-s0").await?;
    run.delete_cluster().await?;
    run.wait_for("only the claims remain", &|state| {
        (state.all(POD).count(), state.all(PVC).count()) == (0, 3)
    })
    .await
}

#[tokio::test]
#[ignore = "slow"]
async fn only_pod_from_manually_edited_template_is_restarted() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_cluster(&fleet, 0).await?;
    let starts = run.state.borrow().starts;
    fleet.operator.kill();
    let edit = json!({ "spec": { "template": { "metadata": { "labels": { "by": "hand" } } } } });
    run.edit(STS, "prod-s0", &edit).await?;
    let is_observed = |set: &Value| set["status"]["observedGeneration"] == set["metadata"]["generation"];
    run.wait_for("the StatefulSet controller has observed the edit", &|state| {
        state.all(STS).all(is_observed)
    })
    .await?;
    run.delete(POD, "prod-s0-1").await?;
    let has_edit = |state: &SimState| state.all(POD).any(|pod| pod.text("/metadata/labels/by") == "hand");
    run.wait_for("a pod runs with the edit", &|state| has_edit(state) && state.starts == starts + 1)
        .await?;
    fleet.operator.start();
    run.wait_for("no pod has the edit", &|state| !has_edit(state)).await?;
    run.fixed_point(converged).await?;
    ensure!(run.state.borrow().starts == starts + 2, "another member was restarted");
    Ok(())
}
