//! Replacement, reuse and ownership of a cluster's volumes.

use std::time::Duration;

use anyhow::{Context, Result};
use kvfleet_e2e::{
    manifest,
    namespace::Namespace,
    probe::{self, Credentials},
    process::on_node,
    wait,
};

/// Long enough to start several members in sequence on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(240);

/// Corrupts a file in a follower's volume under load. The member detects it at its next start.
#[test]
fn a_member_with_damaged_data_is_replaced() -> Result<()> {
    let namespace = Namespace::new("damaged")?;
    let (probe, acme) = probe::deploy(&namespace, "damaged", 3, "")?;
    let (before, primary) = (namespace.voters("damaged")?, namespace.primary("damaged")?);
    let pod = before.keys().find(|pod| **pod != primary).context("a follower")?;
    let volume = namespace.field(&format!("pvc/data-{pod}"), ".spec.volumeName")?;
    let path = namespace.field(&format!("pv/{volume}"), ".spec['hostPath','local'].path")?;
    let node = namespace.pod_field(pod, ".spec.nodeName")?;
    let load = probe.load(&acme, "damaged", 1, probe::UNTIL_ENDED)?;

    on_node(
        &node,
        &format!("file=$(find {path:?} -path '*/sm/CURRENT') && echo corrupt > \"$file\""),
    )?;
    namespace.kill(pod)?;
    wait::until_true("a new member replaces it as a voter", TIMEOUT, || {
        let is_new = namespace.voters("damaged")?.get(pod).is_some_and(|id| *id != before[pod]);
        Ok(is_new && namespace.condition("kvcluster/damaged", "Ready", "True")?)
    })?;
    let events = namespace.kubectl(&["get", "events", "--field-selector=reason=Quarantined"])?;
    assert!(events.contains(pod), "{events}");
    load.verify()?;
    Ok(())
}

/// Deletes a three-member KvCluster and applies it again with one replica. The whole group is recovered first, and then scaled down.
#[test]
fn cluster_recreated_with_fewer_replicas_keeps_its_data() -> Result<()> {
    let namespace = Namespace::new("fewer")?;
    let (probe, acme) = probe::deploy(&namespace, "fewer", 3, "")?;
    assert_eq!(probe.key(&acme, "PUT", "kept", &["--body", "x"])?.status, 201);
    namespace.kubectl(&["delete", "kvcluster", "fewer", "--timeout=60s"])?;
    wait::until_true("the cluster's objects are deleted", TIMEOUT, || {
        // The CA and signing key Secrets are retained with the volumes.
        let kinds = "statefulsets,services,pods";
        let remaining = namespace.kubectl(&["get", kinds, "-l", "app.kubernetes.io/instance=fewer", "-o", "name"])?;
        Ok(remaining.trim().is_empty())
    })?;

    namespace.apply(&manifest::cluster("fewer", 1))?;
    wait::until_true("one member that has the data", TIMEOUT, || {
        assert_ne!(namespace.reason("kvcluster/fewer", "Degraded")?, "FormationLost");
        Ok(namespace.condition("kvcluster/fewer", "Ready", "True")? && namespace.voters("fewer")?.len() == 1)
    })?;
    namespace.ready("tenant/acme")?;
    let acme = Credentials::of(&namespace, "acme")?;
    assert_eq!(probe.key(&acme, "GET", "kept", &[])?.body, "x");

    // With `whenDeleted: Delete`, the claim is deleted with the KvCluster.
    namespace.patch("kvcluster/fewer", r#"{"spec":{"storage":{"retention":{"whenDeleted":"Delete"}}}}"#)?;
    namespace.await_field("pvc/data-fewer-s0-0", ".metadata.ownerReferences[*].kind", "KvCluster")?;
    namespace.kubectl(&["delete", "kvcluster", "fewer", "--timeout=60s"])?;
    wait::until_true("the cluster's claim is deleted", TIMEOUT, || {
        Ok(!namespace.kubectl(&["get", "pvc", "-o", "name"])?.contains("data-fewer-s0-0"))
    })?;
    Ok(())
}
