//! Tests that an installation of release 0.1.0 is adopted, managed, and upgraded through hibernation. The simulator fails the test if
//! members of both releases run together.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::{
    convergence::converged,
    harness::Fleet,
    objects::{CLUSTER, JsonExt, POD, PVC, SECRET, STS, TENANT},
    run::TestRun,
    simulator::state::{PROD, SimState},
};

const IMAGE: &str = "example.org/kvnode:0.1.0";
/// The hash that operator 0.1.0 computes for the minimal spec with `IMAGE`.
const SPEC_HASH: &str = "54cc803e2ca2f319";

/// Sets up a cluster without `spec.image`, with the annotations and status that operator 0.1.0 writes. Leaves the operator stopped.
async fn installed_by_0_1(fleet: &Fleet) -> Result<TestRun<'_>> {
    let run = TestRun::new(fleet, 0).await?;
    run.create(
        CLUSTER,
        PROD,
        json!({ "image": { "tag": "0.1.0" }, "storage": { "size": "1Gi" }, "tls": { "mode": "Off" } }),
    )
    .await?;
    run.create_tenant("acme", "Delete").await?;
    run.fixed_point(converged).await?;
    fleet.operator.kill();
    run.edit_cluster(json!({ "image": null })).await?;

    let pod_annotations = json!({ "kvfleet.dev/spec-hash": SPEC_HASH, "kvfleet.dev/image": null });
    for ordinal in 0..3 {
        let change = json!({ "metadata": { "annotations": pod_annotations } });
        run.edit(POD, &format!("prod-s0-{ordinal}"), &change).await?;
    }
    let mut set = run.get(STS, "prod-s0")?;
    set["metadata"]["annotations"] = json!({ "kvfleet.dev/image": IMAGE, "kvfleet.dev/members": "3" });
    set["spec"]["template"]["metadata"]["annotations"] = json!({ "kvfleet.dev/spec-hash": SPEC_HASH });
    set["metadata"].as_object_mut().unwrap().remove("resourceVersion");
    let set = json!({ "apiVersion": STS.version, "kind": STS.name, "metadata": set["metadata"], "spec": set["spec"] });
    run.rest.apply_as_operator(&STS.path(&run.namespace, "prod-s0"), &set).await?;

    let mut shard = run.get(CLUSTER, PROD)?.at("/status/shards/0").clone();
    let fields = ["index", "formation", "bootstrapId", "primary", "term", "members"];
    shard.as_object_mut().unwrap().retain(|field, _| fields.contains(&field.as_str()));
    let status = json!({ "status": { "shards": [shard], "readyMembers": null, "trust": null, "volumeSize": null } });
    let path = format!("{}/status", CLUSTER.path(&run.namespace, PROD));
    fleet.plane.rest.merge(&path, &status).await?;
    Ok(run)
}

async fn wait_for_condition(run: &TestRun<'_>, reason: &str, fragment: &str) -> Result<()> {
    run.wait_for(&format!("the KvCluster reports {reason}: {fragment}"), &|state| {
        let is_current = |condition: &Value| condition.number("/observedGeneration") == state.cluster().generation();
        let mut conditions = state.cluster().items("/status/conditions");
        conditions.any(|condition| condition["reason"] == reason && condition.text("/message").contains(fragment) && is_current(condition))
    })
    .await
}

fn serves_version(state: &SimState, version: &str, members: usize) -> bool {
    let serving = state.processes.values().filter(|process| state.is_serving(process));
    serving.filter(|process| process.version == version).count() == members
}

#[tokio::test]
#[ignore = "slow"]
async fn members_of_0_1_are_adopted_and_managed() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = installed_by_0_1(&fleet).await?;
    fleet.operator.start();
    run.fixed_point(converged).await?;
    ensure!(run.state.borrow().starts == 3, "the new operator restarted a member");
    ensure!(run.get(STS, "prod-s0")?.text("/spec/template/spec/containers/0/image") == IMAGE);

    run.create_tenant("second", "Retain").await?;
    run.edit_cluster(json!({ "replicas": 5, "limits": { "scanItems": 7 } })).await?;
    run.wait_until(&converged).await?;
    run.edit_cluster(json!({ "replicas": 3, "resources": { "requests": { "memory": "100Mi" } } }))
        .await?;
    run.wait_until(&converged).await?;
    let lost = run.get(PVC, "data-prod-s0-1")?;
    run.delete(PVC, "data-prod-s0-1").await?;
    run.delete(POD, "prod-s0-1").await?;
    run.wait_for("the member is replaced", &|state| {
        state.current(PVC, &lost).is_none() && serves_version(state, "0.1.0", 3)
    })
    .await?;
    run.wait_until(&converged).await?;

    // A field that 0.1.0 does not support is reported, and does not block other fields.
    let otlp = json!({ "endpoint": "http://collector:4318" });
    run.edit_cluster(json!({ "otlp": otlp, "limits": { "scanItems": 8, "longPoll": "5s" } }))
        .await?;
    wait_for_condition(&run, "StopRequired", "does not support limits.longPoll, otlp").await?;
    run.wait_for("the supported setting is applied", &|state| {
        state.groups[&0].settings["settings"]["scanItems"] == 8
    })
    .await?;
    ensure!(!run.get(STS, "prod-s0")?.to_string().contains("otlp"));
    let spec = json!({ "rateLimit": { "requestsPerSecond": 5 }, "access": "Suspended" });
    run.edit_tenant(spec).await?;
    run.wait_for_reason("acme", "InvalidSpec").await?;
    ensure!(
        run.get(TENANT, "acme")?["status"]
            .to_string()
            .contains("does not support rateLimit")
    );
    run.wait_for_stored("acme", "/config/limits/access", json!("Suspended")).await
}

#[tokio::test]
#[ignore = "slow"]
async fn newer_image_waits_until_all_members_of_0_1_are_stopped() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = installed_by_0_1(&fleet).await?;
    let token = run.get(SECRET, "acme-kv-credentials")?["data"]["token"].clone();
    // Edit the spec before the new operator has recorded anything about the cluster.
    run.edit_cluster(json!({ "image": { "tag": "1.0.0" }, "limits": { "longPoll": "5s" } }))
        .await?;
    fleet.operator.start();
    wait_for_condition(&run, "StopRequired", "spec.maintenance.hibernated").await?;
    run.wait_for_event("StopRequired", "the image example.org/kvnode:1.0.0 is not rolled out")
        .await?;
    run.delete(POD, "prod-s0-1").await?;
    run.wait_for("the pod is recreated", &|state| {
        state.starts == 4 && serves_version(state, "0.1.0", 3)
    })
    .await?;
    run.edit_tenant(json!({ "eviction": "LeastRecentlyUsed" })).await?;
    run.wait_for_reason("acme", "InvalidSpec").await?;

    run.allow_deletion(POD);
    run.edit_cluster(json!({ "maintenance": { "hibernated": true } })).await?;
    run.wait_for("no pod is left", &|state| state.all(POD).count() == 0).await?;
    wait_for_condition(&run, "Hibernated", "").await?;
    run.edit_cluster(json!({ "maintenance": { "hibernated": false } })).await?;
    run.fixed_point(converged).await?;
    ensure!(serves_version(&run.state.borrow(), "1.0.0", 3) && run.state.borrow().starts == 7);
    ensure!(run.state.borrow().groups[&0].settings["settings"]["longPollMs"] == 5_000);
    ensure!(run.get(SECRET, "acme-kv-credentials")?["data"]["token"] == token);

    run.edit_cluster(json!({ "image": { "tag": "0.1.0" } })).await?;
    wait_for_condition(&run, "RolloutStuck", "cannot open the data").await?;
    run.delete(POD, "prod-s0-1").await?;
    run.wait_for("the pod is recreated", &|state| {
        state.starts == 8 && serves_version(state, "1.0.0", 3)
    })
    .await
}
