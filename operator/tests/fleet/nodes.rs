//! Tests pods whose Node is deleted. No pod garbage collector runs here, so only the operator deletes pods.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::{
    convergence::converged,
    harness::Fleet,
    objects::{JsonExt, POD},
    run::TestRun,
    simulator::state::SimState,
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
