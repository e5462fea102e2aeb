//! Replacement, reuse and ownership of a cluster's volumes.

use std::time::Duration;

use anyhow::{Context, Result};
use kvfleet_e2e::{
    manifest,
    namespace::Namespace,
    probe::{self, Credentials, Probe},
    process::on_node,
    wait,
};
use serde_json::json;

/// Long enough to start five members in sequence on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(240);

/// Deletes two of five claims and their pods at once. The quorum is intact, and both members are replaced, one at a time.
#[test]
fn two_lost_volumes_of_five_are_replaced() -> Result<()> {
    let namespace = Namespace::new("two-lost")?;
    let probe = Probe::start(&namespace)?;
    namespace.apply(&manifest::store("five", 5, ""))?;
    wait::until_true("five members", TIMEOUT, || namespace.condition("kvcluster/five", "Ready", "True"))?;
    namespace.ready("tenant/acme")?;
    let acme = Credentials::of(&namespace, "acme")?;
    assert_eq!(probe.key(&acme, "PUT", "kept", &["--body", "x"])?.status, 201);
    let before = namespace.voters("five")?;
    let primary = namespace.primary("five")?;
    let lost: Vec<&String> = before.keys().filter(|pod| **pod != primary).take(2).collect();
    let load = probe.load(&acme, "two-lost", 1, probe::UNTIL_ENDED)?;

    for pod in &lost {
        namespace.kubectl(&["delete", "pvc", &format!("data-{pod}"), "--wait=false"])?;
    }
    for pod in &lost {
        namespace.kubectl(&["delete", "pod", pod, "--wait=false"])?;
    }
    let (after, took) = wait::until("both members are replaced", TIMEOUT, || {
        let voters = namespace.voters("five")?;
        let replaced = lost.iter().all(|pod| voters.get(*pod).is_some_and(|id| *id != before[*pod]));
        Ok(Some(voters).filter(|voters| replaced && voters.len() == 5))
    })?;
    println!("two replaced after {took:?}");
    for (pod, id) in before.iter().filter(|(pod, _)| !lost.contains(pod)) {
        assert_eq!(&after[pod], id, "{pod} keeps its id");
    }
    namespace.ready("kvcluster/five")?;
    load.verify()?;
    assert_eq!(probe.key(&acme, "GET", "kept", &[])?.body, "x");
    Ok(())
}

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
    Ok(())
}

/// A user's copy of a claim, with the same labels, outlives a KvCluster that deletes its volumes.
#[test]
fn copied_claim_is_not_adopted_or_deleted() -> Result<()> {
    let namespace = Namespace::new("copy")?;
    namespace.apply(&manifest::cluster("copied", 1))?;
    namespace.ready("kvcluster/copied")?;
    let original = namespace.json(&["get", "pvc", "data-copied-s0-0"])?;
    let copy = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim",
        "metadata": { "name": "backup-0", "labels": original.pointer("/metadata/labels") },
        "spec": { "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "256Mi" } } },
    });
    namespace.apply(&copy.to_string())?;
    let delete_policy = r#"{"spec":{"storage":{"retention":{"whenDeleted":"Delete"}}}}"#;
    namespace.patch("kvcluster/copied", delete_policy)?;
    wait::until_true("the cluster owns its claim", TIMEOUT, || {
        Ok(!namespace.field("pvc/data-copied-s0-0", ".metadata.ownerReferences")?.is_empty())
    })?;
    namespace.kubectl(&["delete", "kvcluster", "copied", "--timeout=60s"])?;
    wait::until_true("the cluster's claim is deleted", TIMEOUT, || {
        Ok(!namespace.kubectl(&["get", "pvc", "-o", "name"])?.contains("data-copied-s0-0"))
    })?;
    let backup = namespace.json(&["get", "pvc", "backup-0"])?;
    for pointer in [
        "/metadata/ownerReferences",
        "/metadata/annotations/kvfleet.dev~1formed",
        "/metadata/deletionTimestamp",
    ] {
        assert_eq!(backup.pointer(pointer), None, "{pointer}");
    }
    Ok(())
}
