//! A group that has lost its quorum is rebuilt from a survivor, exactly once.

use anyhow::Result;
use kvfleet_e2e::{
    namespace::{Namespace, TIMEOUT},
    probe, wait,
};
use serde_json::json;

const CLUSTER: &str = "kvcluster/phoenix";

fn followers(namespace: &Namespace) -> Result<Vec<String>> {
    let primary = namespace.primary("phoenix")?;
    Ok(namespace.voters("phoenix")?.into_keys().filter(|pod| *pod != primary).collect())
}

/// The primary survives, so every acknowledged write must too. Both followers return with their data, and are a majority of the old group.
#[test]
fn a_lost_quorum_is_rebuilt_once() -> Result<()> {
    let namespace = Namespace::new("rebuild")?;
    let (probe, acme) = probe::deploy(&namespace, "phoenix", 3, "")?;
    let load = probe.load(&acme, "phoenix", 2, probe::UNTIL_ENDED)?;
    // Pause, or the operator would restore the pods' image.
    namespace.patch(CLUSTER, r#"{"spec":{"maintenance":{"paused":true}}}"#)?;
    namespace.await_reason(CLUSTER, "Progressing", "Paused", TIMEOUT)?;
    let (survivor, lost) = (namespace.primary("phoenix")?, followers(&namespace)?);
    for pod in &lost {
        namespace.kubectl(&["set", "image", &format!("pod/{pod}"), "kvnode=localhost/absent:0"])?;
    }
    wait::until_true("both followers have stopped", TIMEOUT, || {
        let running = namespace.field_of_pods(
            "app.kubernetes.io/instance=phoenix",
            ".status.containerStatuses[0].state.running.startedAt",
        )?;
        Ok(running.split_whitespace().count() == 1)
    })?;
    let loss = namespace.await_reason(CLUSTER, "Available", "QuorumLost", TIMEOUT)?;
    assert!(loss.message.contains("spec.rebuild"), "{loss:?}");
    let request_rebuild = |id: &str| {
        let rebuild = json!({ "survivors": [survivor], "acknowledgeDataLoss": id });
        namespace.patch(CLUSTER, &json!({ "spec": { "rebuild": rebuild } }).to_string())
    };
    request_rebuild("another")?;
    assert!(
        namespace
            .await_reason(CLUSTER, "Degraded", "RebuildRefused", TIMEOUT)?
            .message
            .contains("acknowledgeDataLoss")
    );

    request_rebuild(&namespace.field(CLUSTER, ".status.clusterId")?)?;
    let record = || namespace.field(CLUSTER, ".status.shards[0].rebuild");
    wait::until_true("the request is accepted", TIMEOUT, || Ok(record()?.contains("Accepted")))?;
    namespace.patch(CLUSTER, r#"{"spec":{"maintenance":{"paused":false}}}"#)?;
    let took = wait::until_true("three voters again", TIMEOUT, || {
        Ok(namespace.condition(CLUSTER, "Ready", "True")? && namespace.voters("phoenix")?.len() == 3)
    })?;
    println!("rebuilt in {took:?}");
    for pod in &lost {
        assert!(
            namespace.kubectl(&["logs", pod])?.contains("rebuilt without it"),
            "{pod} was not fenced"
        );
    }
    namespace.ready("tenant/acme")?;
    load.verify()?;
    let completed = record()?;
    assert!(completed.contains("Completed"), "{completed}");

    for pod in followers(&namespace)? {
        namespace.kubectl(&["delete", "--wait=false", &format!("pvc/data-{pod}"), &format!("pod/{pod}")])?;
    }
    namespace.await_reason(CLUSTER, "Degraded", "FormationLost", TIMEOUT)?;
    assert_eq!(record()?, completed, "a leftover spec.rebuild must not start a second rebuild");
    Ok(())
}
