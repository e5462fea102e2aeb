//! Tests pods that share a Node, or whose Node is deleted. No pod garbage collector runs here, so only the operator deletes pods.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::{
    convergence::converged,
    harness::Fleet,
    objects::{CLUSTER, JsonExt, POD},
    run::TestRun,
    simulator::state::{PROD, SimState},
};

#[tokio::test]
#[ignore = "slow"]
async fn pod_is_force_deleted_only_if_unresponsive_and_node_is_deleted() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::new(&fleet, 0).await?;
    run.create_cluster().await?;
    run.edit_cluster(json!({ "replicas": 5 })).await?;
    run.fixed_point(converged).await?;
    // Only the last pod is both unresponsive and without a Node. The plan considers the others first: one is unresponsive on node-0, the
    // other responds but has no Node.
    let [unresponsive, responsive, lost] = ["prod-s0-0", "prod-s0-1", "prod-s0-2"].map(|name| run.get(POD, name).unwrap());
    for node in ["node-1", "node-2"] {
        let path = format!("/api/v1/nodes/{node}");
        fleet.plane.rest.call("DELETE", &path, &json!({})).await?;
    }
    run.state.send_modify(|state| {
        state.processes.remove(unresponsive.uid());
        state.processes.remove(lost.uid());
        state.unreachable_pods.insert(lost.uid().to_owned());
        state.advance();
    });
    let is_ready = |pod: &Value| pod.at("/status/containerStatuses/0/ready") == true;
    let exists = |state: &SimState, pod: &Value| state.current(POD, pod).is_some();
    run.wait_for("the pod without a Node is deleted", &|state| !exists(state, &lost))
        .await?;
    run.wait_for("its replacement is ready", &|state| {
        state.get(POD, lost.name()).is_some_and(is_ready)
    })
    .await?;
    run.wait_for_event("NodeGone", "node.kubernetes.io/out-of-service").await?;
    for pod in [&unresponsive, &responsive] {
        ensure!(exists(&run.state.borrow(), pod), "{} was deleted", pod.name());
    }
    run.delete(POD, unresponsive.name()).await?;
    run.wait_until(&converged).await
}

#[tokio::test]
#[ignore = "slow"]
async fn majority_on_one_node_is_reported_only_if_another_node_is_usable() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::new(&fleet, 0).await?;
    let add_node = async |name: &str, taints: Value| {
        let labels = json!({ "packed": "yes", "kubernetes.io/os": "linux" });
        let change = json!({ "metadata": { "labels": labels }, "spec": { "taints": taints } });
        fleet.plane.rest.merge(&format!("/api/v1/nodes/{name}"), &change).await
    };
    add_node("node-0", Value::Null).await?;
    add_node("node-1", json!([{ "key": "reserved", "effect": "NoSchedule" }])).await?;
    let spec = json!({ "storage": { "size": "1Gi" }, "nodeSelector": { "packed": "yes" } });
    run.create(CLUSTER, PROD, spec).await?;
    run.fixed_point(converged).await?;
    ensure!(!run.get(CLUSTER, PROD)?.has_reason("NodeShared"), "no other node is usable");

    // A new generation repeats the search at once.
    add_node("node-2", Value::Null).await?;
    run.edit_cluster(json!({ "logging": { "level": "debug" } })).await?;
    run.wait_for_condition(CLUSTER, PROD, "MajorityOnOneNode", "NodeShared", "run on the node node-0")
        .await?;
    run.wait_for_event("NodeShared", "spec.spread").await?;
    run.wait_until(&converged).await?;

    run.edit_cluster(json!({ "nodeSelector": null })).await?;
    run.fixed_point(converged).await?;
    ensure!(!run.get(CLUSTER, PROD)?.has_reason("NodeShared"), "the members are spread");
    Ok(())
}
