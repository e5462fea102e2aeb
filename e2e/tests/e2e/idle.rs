//! The operator is silent when nothing changes.

use std::time::Duration;

use anyhow::Result;
use kvfleet_e2e::{manifest, namespace::Namespace, operator::writes};
use serde_json::Value;

/// How long nothing may be written.
const QUIET_PERIOD: Duration = Duration::from_secs(300);
/// Between two looks.
const MINUTE: Duration = Duration::from_secs(60);

/// The API server's audit log holds no write by the operator to a converged cluster's namespace for five minutes.
#[test]
fn a_converged_cluster_causes_no_writes() -> Result<()> {
    let namespace = Namespace::new("idle")?;
    namespace.apply(&manifest::store("idle", 3, ""))?;
    namespace.ready("kvcluster/idle")?;
    namespace.ready("tenant/acme")?;
    namespace.await_settled("idle", 1)?;
    // On a busy machine a cluster may elect, or a probe fail, while no one touches it. Then something has changed, and is written at once or a
    // little later: that minute and the next are no quiet ones, and do not count.
    let (mut quiet, mut state, mut before, mut was_changed) = (Duration::ZERO, state(&namespace)?, writes(&namespace.name, None)?, false);
    // The writes of the formation are there: the log is the right one, and it would show a write.
    assert!(!before.is_empty(), "the audit log shows none of the writes that made the cluster");
    for _ in 0..15 {
        // The passing of time is the subject here.
        std::thread::sleep(MINUTE);
        let (now, after) = (self::state(&namespace)?, writes(&namespace.name, None)?);
        let new_writes = after.get(before.len()..).unwrap_or_default();
        let is_changed = now != state;
        assert!(
            new_writes.is_empty() || is_changed || was_changed,
            "written while nothing changed: {new_writes:#?}"
        );
        if new_writes.is_empty() {
            quiet += MINUTE;
        }
        if quiet >= QUIET_PERIOD {
            return Ok(());
        }
        (state, before, was_changed) = (now, after, is_changed);
    }
    anyhow::bail!("only {quiet:?} without an election or a failed probe in a quarter of an hour: the machine is too busy for this test")
}

/// What changes without the operator: the term, and since when the kubelet has found each pod ready or not.
fn state(namespace: &Namespace) -> Result<(String, Vec<Value>)> {
    let pods = namespace.json(&["get", "pods"])?;
    let conditions = pods["items"]
        .as_array()
        .into_iter()
        .flatten()
        .flat_map(|pod| pod["status"]["conditions"].as_array());
    let ready = conditions.flatten().filter(|condition| condition["type"] == "Ready");
    let since = ready.map(|condition| condition["lastTransitionTime"].clone()).collect();
    Ok((namespace.field("kvcluster/idle", ".status.shards[0].term")?, since))
}
