//! What has to outlive a KvCluster or an edit by hand, and what must not.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::{
    expected::converged,
    fleet::{Fleet, Route},
    life::lose_quorum_and_rebuild,
    objects::{CLAIM, CLUSTER, Json, POD, SECRET, SET},
    run::Run,
    world::site::{PROD, Site},
};

const PEER_TLS: &str = "prod-peer-tls";
const FENCE: &str = "fence-s0.json";

async fn formed(fleet: &Fleet) -> Result<Run<'_>> {
    let run = Run::new(fleet, 0).await?;
    run.create_cluster().await?;
    run.fixed_point(converged).await?;
    Ok(run)
}

/// The Secret has it from the moment it is made: a pod mounts it at once.
async fn returns_with(run: &Run<'_>, fence: &Value) -> Result<()> {
    run.until_so("the Secret is back", &|site| site.get(SECRET, PEER_TLS).is_some())
        .await?;
    ensure!(
        run.get(SECRET, PEER_TLS)?["data"][FENCE] == *fence,
        "the Secret was made without the fence"
    );
    run.until(&converged).await
}

#[tokio::test]
async fn the_fence_of_a_rebuild_lives_as_long_as_the_volumes() -> Result<()> {
    let fleet = Fleet::start(Route::Proxied).await?;
    let run = formed(&fleet).await?;
    lose_quorum_and_rebuild(&run).await?;
    run.fixed_point(converged).await?;
    let fence = run.get(SECRET, PEER_TLS)?["data"][FENCE].clone();
    ensure!(fence.is_string(), "the rebuild has left no fence");
    for spoilt in [Value::Null, json!("c3BvaWx0")] {
        run.edit(SECRET, PEER_TLS, &json!({ "data": { FENCE: spoilt } })).await?;
        let is_back = |site: &Site| site.get(SECRET, PEER_TLS).is_some_and(|secret| secret["data"][FENCE] == fence);
        run.until_so("the fence is back", &is_back).await?;
    }
    run.edit(
        CLAIM,
        "data-prod-s0-0",
        &json!({ "metadata": { "annotations": { "kvfleet.dev/fence": null } } }),
    )
    .await?;
    let has_record = |claim: &Value| claim["metadata"]["annotations"]["kvfleet.dev/fence"].is_string();
    run.until_so("every claim records it", &|site| site.all(CLAIM).all(has_record))
        .await?;
    run.delete(SECRET, PEER_TLS).await?;
    returns_with(&run, &fence).await?;

    run.give_up(POD);
    run.delete(CLUSTER, PROD).await?;
    let is_gone = |site: &Site| site.all(POD).count() == 0 && site.get(SECRET, PEER_TLS).is_none();
    run.until_so("the pods and their Secret are gone", &is_gone).await?;
    run.create_cluster().await?;
    returns_with(&run, &fence).await
}

#[tokio::test]
async fn pods_go_with_a_kvcluster_whose_set_was_being_made_again() -> Result<()> {
    let fleet = Fleet::start(Route::Proxied).await?;
    let run = formed(&fleet).await?;
    run.give_up(SET);
    run.edit_cluster(json!({ "storage": { "size": "2Gi" } })).await?;
    run.fixed_point(converged).await?;
    // The moment between the two sets, made to last.
    fleet.operator.kill();
    run.give_up(SET);
    let orphan = json!({ "propagationPolicy": "Orphan" });
    fleet
        .plane
        .rest
        .call("DELETE", &SET.path(&run.namespace, "prod-s0"), &orphan)
        .await?;
    run.until_so("the set is gone", &|site| site.all(SET).count() == 0).await?;
    run.give_up(POD);
    run.delete(CLUSTER, PROD).await?;
    run.until_so("the claims alone stay", &|site| {
        (site.all(POD).count(), site.all(CLAIM).count()) == (0, 3)
    })
    .await
}

#[tokio::test]
async fn a_pod_of_a_template_that_was_edited_by_hand_is_restarted_and_no_other() -> Result<()> {
    let fleet = Fleet::start(Route::Proxied).await?;
    let run = formed(&fleet).await?;
    let starts = run.site.borrow().starts;
    fleet.operator.kill();
    let edit = json!({ "spec": { "template": { "metadata": { "labels": { "by": "hand" } } } } });
    run.edit(SET, "prod-s0", &edit).await?;
    let is_noticed = |set: &Value| set["status"]["observedGeneration"] == set["metadata"]["generation"];
    run.until_so("Kubernetes has seen the edit", &|site| site.all(SET).all(is_noticed))
        .await?;
    run.delete(POD, "prod-s0-1").await?;
    let has_edit = |site: &Site| site.all(POD).any(|pod| pod.text("/metadata/labels/by") == "hand");
    run.until_so("a pod runs with it", &|site| has_edit(site) && site.starts == starts + 1)
        .await?;
    fleet.operator.start();
    run.until_so("no pod has it", &|site| !has_edit(site)).await?;
    run.fixed_point(converged).await?;
    ensure!(run.site.borrow().starts == starts + 2, "another member was restarted");
    Ok(())
}
