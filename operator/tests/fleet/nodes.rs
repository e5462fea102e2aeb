//! Nodes that are deleted under their pods. No garbage collector of pods runs here: what goes, the operator has deleted.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::{
    expected::converged,
    fleet::{Fleet, Route},
    objects::{Json, POD},
    run::Run,
    world::site::Site,
};

#[tokio::test]
async fn a_pod_goes_by_force_only_when_it_is_silent_and_its_node_is_gone() -> Result<()> {
    let fleet = Fleet::start(Route::Proxied).await?;
    let run = Run::new(&fleet, 0).await?;
    run.create_cluster().await?;
    run.edit_cluster(json!({ "replicas": 5 })).await?;
    run.fixed_point(converged).await?;
    // The last is silent without a node. The others come before it in the plan: one is silent on node-0, one answers without a node.
    let [silent, answering, lost] = ["prod-s0-0", "prod-s0-1", "prod-s0-2"].map(|name| run.get(POD, name).unwrap());
    for node in ["node-1", "node-2"] {
        let path = format!("/api/v1/nodes/{node}");
        fleet.plane.rest.call("DELETE", &path, &json!({})).await?;
    }
    run.site.send_modify(|site| {
        site.processes.remove(silent.uid());
        site.processes.remove(lost.uid());
        site.cut_off.insert(lost.uid().to_owned());
        site.advance();
    });
    let serves = |pod: &Value| pod.at("/status/containerStatuses/0/ready") == true;
    let is_there = |site: &Site, pod: &Value| site.current(POD, pod).is_some();
    run.until_so("the pod without a node is gone", &|site| !is_there(site, &lost))
        .await?;
    run.until_so("its successor serves", &|site| site.get(POD, lost.name()).is_some_and(serves))
        .await?;
    run.until_event("NodeGone", "node.kubernetes.io/out-of-service").await?;
    for pod in [&silent, &answering] {
        ensure!(is_there(&run.site.borrow(), pod), "{} was deleted", pod.name());
    }
    run.delete(POD, silent.name()).await?;
    run.until(&converged).await
}
