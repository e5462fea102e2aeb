//! Failure of one member or of all members loses no acknowledged write.

use std::time::Duration;

use anyhow::Result;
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
