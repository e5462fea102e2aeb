//! Members on a multi-node Kubernetes cluster: spread, a drain, and the loss of a node with its disk.
//!
//! This is a separate test binary, for `make test-disasters`, because it needs three workers and destroys one. The pods that must survive
//! (operator, DNS, volume provisioner and load generator) run on the control plane.

use std::{
    collections::BTreeSet,
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use kvfleet_e2e::{
    kubectl, manifest,
    namespace::{Namespace, TIMEOUT},
    probe::{Credentials, Probe, UNTIL_ENDED},
    wait,
};

const CLUSTER: &str = "kvcluster/spread";
const CONTROL_PLANE: &str = "--selector=node-role.kubernetes.io/control-plane";
const WORKERS: &str = "--selector=!node-role.kubernetes.io/control-plane";
const TAINT: &str = "node-role.kubernetes.io/control-plane:NoSchedule";

#[test]
fn members_survive_a_drained_and_a_lost_node() -> Result<()> {
    let workers = kubectl::run(&["get", "nodes", WORKERS, "-o", "name"])?;
    ensure!(workers.lines().count() == 3, "three workers are needed: run `make test-disasters`");
    let namespace = Namespace::new("nodes")?;
    let probe = move_pods_to_control_plane(&namespace)?;
    namespace.apply(&manifest::store("spread", 3, ""))?;
    namespace.ready(CLUSTER)?;
    namespace.ready("tenant/acme")?;
    let acme = Credentials::of(&namespace, "acme")?;
    let nodes = namespace.field_of_pods("app.kubernetes.io/name=kvnode", ".spec.nodeName")?;
    assert_eq!(nodes.split(' ').collect::<BTreeSet<_>>().len(), 3, "one node per member: {nodes}");

    let load = probe.load(&acme, "drain", 2, UNTIL_ENDED)?;
    drain(&namespace)?;
    load.verify()?;

    // Writes at full speed during a replacement would take minutes to read back.
    namespace.set_rate("acme", 200)?;
    let mut load = probe.load(&acme, "loss", 4, UNTIL_ENDED)?;
    lose_node(&namespace)?;
    load.end();
    namespace.set_rate("acme", 1_000_000)?;
    let report = load.report()?;
    println!("a node lost under load: {report:?}");
    report.assert_consistent();
    Ok(())
}

/// Moves all pods off the workers, then taints the control plane so that members cannot be scheduled there.
fn move_pods_to_control_plane(namespace: &Namespace) -> Result<Probe<'_>> {
    kubectl::run(&["taint", "nodes", CONTROL_PLANE, &format!("{TAINT}-")])?;
    let flags = ["--force", "--ignore-daemonsets", "--delete-emptydir-data", "--disable-eviction"];
    kubectl::run(&[&["drain", WORKERS, "--grace-period=3", "--timeout=90s"][..], &flags].concat())?;
    let probe = Probe::start(namespace)?;
    for system in ["kube-system", "local-path-storage", "kvfleet-system"] {
        kubectl::run(&["--namespace", system, "rollout", "status", "deployment", "--timeout=90s"])?;
    }
    kubectl::run(&["taint", "nodes", CONTROL_PLANE, TAINT])?;
    kubectl::run(&["uncordon", WORKERS])?;
    Ok(probe)
}

/// Cordons two nodes, which leaves one candidate for leadership. Only one node can be drained, and its member keeps its volume until the
/// node is uncordoned.
fn drain(namespace: &Namespace) -> Result<()> {
    let before = namespace.voters("spread")?;
    let primary = namespace.primary("spread")?;
    let mut followers = before.keys().filter(|pod| **pod != primary);
    let (second, successor) = followers.next().zip(followers.next()).context("two followers")?;
    let node = namespace.pod_field(&primary, ".spec.nodeName")?;
    let second_node = namespace.pod_field(second, ".spec.nodeName")?;
    kubectl::run(&["cordon", &second_node])?;
    kubectl::run(&["cordon", &node])?;
    let took = wait::until_true("the member on the schedulable node leads", Duration::from_secs(45), || {
        Ok(namespace.primary("spread")? == *successor)
    })?;
    println!("leadership left the cordoned nodes after {took:.1?}");

    let members = "--pod-selector=app.kubernetes.io/name=kvnode";
    kubectl::run(&["drain", &node, members, "--delete-emptydir-data", "--timeout=60s"])?;
    namespace.await_reason(CLUSTER, "Degraded", "MemberMissing", TIMEOUT)?;
    let blocked = kubectl::run(&["drain", &second_node, members, "--delete-emptydir-data", "--timeout=3s"]);
    assert!(
        blocked.as_ref().is_err_and(|error| error.to_string().contains("disruption budget")),
        "{blocked:?}"
    );

    kubectl::run(&["uncordon", WORKERS])?;
    namespace.ready(CLUSTER)?;
    assert_eq!(namespace.voters("spread")?, before, "a drain must not replace a volume");
    Ok(())
}

/// Stops the primary's machine and deletes its Node, as a cloud controller would.
fn lose_node(namespace: &Namespace) -> Result<()> {
    let before = namespace.voters("spread")?;
    let primary = namespace.primary("spread")?;
    let node = namespace.pod_field(&primary, ".spec.nodeName")?;
    let engine = std::env::var("KVFLEET_E2E_ENGINE").context("KVFLEET_E2E_ENGINE is not set: run `make test-disasters`")?;
    // Not `kill`: the engine's restart policy could bring the node back.
    let stopped = Command::new(&engine).args(["stop", "-t", "0", &node]).output()?;
    ensure!(
        stopped.status.success(),
        "{engine} stop {node}: {}",
        String::from_utf8_lossy(&stopped.stderr)
    );
    let start = Instant::now();
    kubectl::run(&["delete", "node", &node])?;
    namespace.await_condition(CLUSTER, "Degraded", "True")?;
    wait::until_true("the pod is removed", TIMEOUT, || {
        Ok(namespace.pod_field(&primary, ".spec.nodeName")? != node)
    })?;
    let removed = start.elapsed();
    let (after, _) = wait::until("a new member votes", TIMEOUT, || {
        let voters = namespace.voters("spread")?;
        let is_new = voters.get(&primary).is_some_and(|id| before.get(&primary) != Some(id));
        Ok((is_new && namespace.condition(CLUSTER, "Ready", "True")?).then_some(voters))
    })?;
    println!(
        "node lost: its pod was removed after {removed:.1?}, full redundancy after {:.1?}",
        start.elapsed()
    );
    let events = namespace.kubectl(&["get", "events", "--field-selector=reason=NodeGone"])?;
    assert!(events.contains(&primary), "the operator did not remove the pod itself: {events}");
    for (pod, id) in before.iter().filter(|(pod, _)| **pod != primary) {
        assert_eq!(after.get(pod), Some(id), "{pod} keeps its id");
    }
    Ok(())
}
