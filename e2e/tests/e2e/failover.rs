//! Failure of one member or of all members loses no acknowledged write. Local reads outlast a lost quorum.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use kvfleet_e2e::{
    namespace::{Namespace, TIMEOUT},
    probe, wait,
};

fn await_new_primary(namespace: &Namespace, cluster: &str, old: &str) -> Result<String> {
    wait::measured("another primary in status", Duration::from_secs(20), || {
        Ok(Some(namespace.primary(cluster)?).filter(|new| new != old))
    })
}

/// Deletes the primary's pod under load. It transfers leadership, writes continue, and status and the role label are updated.
#[test]
fn deleted_primary_loses_no_writes() -> Result<()> {
    let namespace = Namespace::new("handover")?;
    let (probe, acme) = probe::deploy(&namespace, "handover", 3, "")?;
    let old = namespace.primary("handover")?;
    let uid = namespace.pod_field(&old, ".metadata.uid")?;
    let load = probe.load(&acme, "handover", 16, probe::UNTIL_ENDED)?;
    namespace.kubectl(&["delete", "pod", &old, "--wait=false"])?;
    let new = await_new_primary(&namespace, "handover", &old)?;
    wait::measured_true("the role label is updated", Duration::from_secs(20), || {
        Ok(namespace.field_of_pods("kvfleet.dev/role=primary", ".metadata.name")? == new)
    })?;
    // The load also covers the drain and the exit of the old pod.
    wait::until_true("the pod is replaced", TIMEOUT, || {
        Ok(namespace.pod_field(&old, ".metadata.uid")? != uid)
    })?;
    load.verify()?;
    namespace.ready("kvcluster/handover")?;
    Ok(())
}

/// Kills the primary with SIGKILL under load. The others elect a new leader, and the member restarts.
#[test]
fn killed_primary_loses_no_writes() -> Result<()> {
    let namespace = Namespace::new("killed")?;
    let (probe, acme) = probe::deploy(&namespace, "killed", 3, "")?;
    let old = namespace.primary("killed")?;
    let load = probe.load(&acme, "killed", 16, probe::UNTIL_ENDED)?;
    namespace.kill(&old)?;
    await_new_primary(&namespace, "killed", &old)?;
    wait::until_true("the container is started again", Duration::from_secs(60), || {
        Ok(namespace.pod_field(&old, ".status.containerStatuses[0].restartCount")? == "1")
    })?;
    namespace.ready("kvcluster/killed")?;
    load.verify()?;
    Ok(())
}

#[test]
fn data_survives_deletion_of_all_pods() -> Result<()> {
    let namespace = Namespace::new("restart")?;
    let (probe, acme) = probe::deploy(&namespace, "restart", 3, "")?;
    for number in 0..20 {
        let put = probe.key(&acme, "PUT", &format!("k{number}"), &["--body", &number.to_string()])?;
        assert_eq!(put.status, 201);
    }
    let cluster_id = namespace.field("kvcluster/restart", ".status.clusterId")?;
    let members = "app.kubernetes.io/name=kvnode";
    let old = namespace.field_of_pods(members, ".metadata.uid")?;
    namespace.kubectl(&["delete", "pods", "-l", members, "--wait=false"])?;
    wait::until_true("three new pods that are ready", TIMEOUT, || {
        let pods = namespace.json(&["get", "pods", "-l", members])?;
        let items = pods["items"].as_array().cloned().unwrap_or_default();
        let ready = items.iter().filter(|pod| {
            let new = pod["metadata"]["uid"].as_str().is_some_and(|uid| !old.contains(uid));
            new && pod["status"]["containerStatuses"][0]["ready"] == true
        });
        Ok(ready.count() == 3)
    })?;
    namespace.ready("kvcluster/restart")?;
    for number in 0..20 {
        let read = probe.key(&acme, "GET", &format!("k{number}"), &[])?;
        assert_eq!((read.status, read.body), (200, number.to_string()));
    }
    let new_id = namespace.field("kvcluster/restart", ".status.clusterId")?;
    assert!(!cluster_id.is_empty() && new_id == cluster_id, "the group must not be formed again");
    Ok(())
}

/// A quota keeps two deleted pods from returning. The cluster is paused when they do, as it often is during an incident.
#[test]
fn local_reads_reach_the_last_member_through_the_service() -> Result<()> {
    let namespace = Namespace::new("survivor")?;
    let (probe, acme) = probe::deploy(&namespace, "survivor", 3, "")?;
    assert_eq!(probe.key(&acme, "PUT", "kept?ack=all", &["--body", "before"])?.status, 201);
    let selector = namespace.field("service/survivor", ".spec.selector")?;
    namespace.kubectl(&["create", "quota", "pods", "--hard=pods=1"])?;
    wait::until_true("the quota usage is computed", TIMEOUT, || {
        Ok(!namespace.field("quota/pods", ".status.used")?.is_empty())
    })?;

    let primary = namespace.primary("survivor")?;
    let mut lost: Vec<String> = namespace.voters("survivor")?.into_keys().filter(|pod| *pod != primary).collect();
    let last = lost.pop().context("no follower")?;
    lost.push(primary);
    let loss = Instant::now();
    for pod in &lost {
        namespace.kubectl(&["delete", "pod", pod, "--grace-period=1", "--wait=false"])?;
    }
    // Until then, a read would succeed without the operator.
    wait::until_true("the last pod is not ready", TIMEOUT, || {
        Ok(namespace.pod_field(&last, ".status.containerStatuses[0].ready")? == "false")
    })?;
    namespace.await_field("endpoints/survivor", ".subsets[*].addresses[*].targetRef.name", &last)?;
    for query in ["consistency=any", "consistency=bounded&max_staleness=10m"] {
        wait::measured_true(query, Duration::from_secs(30).saturating_sub(loss.elapsed()), || {
            let read = probe.key(&acme, "GET", &format!("kept?{query}"), &[])?;
            Ok(read.status == 200 && read.body == "before")
        })?;
    }
    println!("local reads succeed {:?} after the loss", loss.elapsed());
    probe.key(&acme, "GET", "kept", &[])?.assert_rejected(503, "no-leader");

    namespace.patch("kvcluster/survivor", r#"{"spec":{"maintenance":{"paused":true}}}"#)?;
    namespace.await_reason("kvcluster/survivor", "Progressing", "Paused", TIMEOUT)?;
    namespace.kubectl(&["delete", "quota", "pods"])?;
    namespace.await_condition("kvcluster/survivor", "Available", "True")?;
    namespace.await_field("service/survivor", ".spec.selector", &selector)?;
    assert_eq!(namespace.field("service/survivor", ".spec.publishNotReadyAddresses")?, "");
    wait::until_true("a write succeeds", TIMEOUT, || {
        Ok(probe.key(&acme, "PUT", "kept", &["--body", "after"])?.status < 300)
    })?;
    assert_eq!(probe.key(&acme, "GET", "kept", &[])?.body, "after");
    Ok(())
}
