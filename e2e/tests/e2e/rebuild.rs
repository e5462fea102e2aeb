//! A group that has lost its majority is rebuilt from a survivor, once.

use anyhow::Result;
use kvfleet_e2e::{
    namespace::{Namespace, PATIENCE},
    probe, wait,
};
use serde_json::json;

const CLUSTER: &str = "kvcluster/phoenix";

/// Deletes the volumes of both followers. The primary has every acknowledged write, so the oracle may ask for all of them.
fn lose_majority(namespace: &Namespace) -> Result<String> {
    let primary = namespace.primary("phoenix")?;
    let followers = namespace.voters("phoenix")?.into_keys().filter(|pod| *pod != primary);
    let objects: Vec<String> = followers
        .flat_map(|pod| [format!("pvc/data-{pod}"), format!("pod/{pod}")])
        .collect();
    let arguments: Vec<&str> = ["delete", "--wait=false"]
        .into_iter()
        .chain(objects.iter().map(String::as_str))
        .collect();
    namespace.kubectl(&arguments)?;
    assert!(
        namespace
            .told(CLUSTER, "Available", "QuorumLost", PATIENCE)?
            .message
            .contains("spec.rebuild")
    );
    Ok(primary)
}

#[test]
fn a_lost_quorum_is_rebuilt_once() -> Result<()> {
    let namespace = Namespace::new("rebuild")?;
    let (probe, acme) = probe::store(&namespace, "phoenix", 3, "")?;
    let load = probe.load(&acme, "phoenix", 2, 30)?;
    let survivor = lose_majority(&namespace)?;
    let ask = |id: &str| {
        let rebuild = json!({ "survivors": [survivor], "acknowledgeDataLoss": id });
        namespace.patch(CLUSTER, &json!({ "spec": { "rebuild": rebuild } }).to_string())
    };
    ask("another")?;
    assert!(
        namespace
            .told(CLUSTER, "Degraded", "RebuildRefused", PATIENCE)?
            .message
            .contains("acknowledgeDataLoss")
    );

    ask(&namespace.field(CLUSTER, ".status.clusterId")?)?;
    let took = wait::until_true("three voters again", PATIENCE, || {
        Ok(namespace.condition(CLUSTER, "Ready", "True")? && namespace.voters("phoenix")?.len() == 3)
    })?;
    println!("rebuilt in {took:?}");
    namespace.ready("tenant/acme")?;
    load.report()?.assert_sound();
    let record = || namespace.field(CLUSTER, ".status.shards[0].rebuild");
    let completed = record()?;
    assert!(completed.contains("Completed"), "{completed}");

    lose_majority(&namespace)?;
    namespace.told(CLUSTER, "Degraded", "FormationLost", PATIENCE)?;
    assert_eq!(record()?, completed, "the field that was left in the manifest did nothing");
    Ok(())
}
