//! The operator writes nothing while nothing changes.

use std::time::Duration;

use anyhow::Result;
use kvfleet_e2e::{manifest, namespace::Namespace, operator::writes};
use serde_json::Value;

/// Total time without writes that the test requires.
const QUIET_PERIOD: Duration = Duration::from_secs(300);
/// Interval between two checks.
const MINUTE: Duration = Duration::from_secs(60);

/// The API server's audit log holds no write by the operator to a converged cluster's namespace for five minutes.
#[test]
fn a_converged_cluster_causes_no_writes() -> Result<()> {
    let namespace = Namespace::new("idle")?;
    namespace.apply(&manifest::store("idle", 3, "  quota: {storage: 10Mi}"))?;
    namespace.store_ready("idle")?;
    namespace.await_settled("idle", 1)?;
    // On a busy machine, an election or a failed probe can happen at any time. The operator reports it at once or slightly later, so writes
    // are allowed in that minute and the next. Minutes with writes do not count as quiet.
    let mut quiet = Duration::ZERO;
    let mut state = state(&namespace)?;
    let mut before = writes(&namespace.name, None)?;
    let mut was_changed = false;
    // The writes from formation show that the audit log works.
    assert!(
        !before.is_empty(),
        "the audit log shows none of the writes that created the cluster"
    );
    for _ in 0..15 {
        // This test is about elapsed time, so it sleeps.
        std::thread::sleep(MINUTE);
        let now = self::state(&namespace)?;
        let after = writes(&namespace.name, None)?;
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
        state = now;
        before = after;
        was_changed = is_changed;
    }
    anyhow::bail!("only {quiet:?} without an election or a failed probe in a quarter of an hour: the machine is too busy for this test")
}

/// Returns the state that changes independently of the operator: the term, and each pod's last readiness transition.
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
