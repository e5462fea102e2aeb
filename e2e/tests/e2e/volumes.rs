//! Expansion, replacement, retention and reuse of a cluster's volumes. kind has no volume resizer, so the tests simulate one.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use kvfleet_e2e::{
    kubectl, manifest,
    namespace::{Namespace, TIMEOUT},
    probe::{self, Credentials},
    process::on_node,
    wait,
};
use serde_json::{Value, json};

/// Long enough to start several members in sequence on a busy machine.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(240);

const CLUSTER: &str = "kvcluster/disk";
const FIRST_CLAIM: &str = "pvc/data-disk-s0-0";
const REQUEST: &str = ".spec.resources.requests.storage";

/// Corrupts the log in a follower's volume under load. The member detects it at its next start.
#[test]
fn a_member_with_damaged_data_is_replaced() -> Result<()> {
    let namespace = Namespace::new("damaged")?;
    let (probe, acme) = probe::deploy(&namespace, "damaged", 3, "")?;
    let before = namespace.voters("damaged")?;
    let primary = namespace.primary("damaged")?;
    let pod = before.keys().find(|pod| **pod != primary).context("a follower")?;
    let volume = namespace.field(&format!("pvc/data-{pod}"), ".spec.volumeName")?;
    let path = namespace.field(&format!("pv/{volume}"), ".spec['hostPath','local'].path")?;
    let node = namespace.pod_field(pod, ".spec.nodeName")?;
    let load = probe.load(&acme, "damaged", 1, probe::UNTIL_ENDED)?;

    on_node(
        &node,
        &format!("file=$(find {path:?} -path '*/raft/*.seg' | sort | tail -n 1) && printf corrupt | dd of=\"$file\" conv=notrunc"),
    )?;
    namespace.kill(pod)?;
    wait::until_true("a new member replaces it as a voter", RECOVERY_TIMEOUT, || {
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
    wait::until_true("the cluster's objects are deleted", RECOVERY_TIMEOUT, || {
        // The CA and signing key Secrets are retained with the volumes.
        let kinds = "statefulsets,services,pods";
        let remaining = namespace.kubectl(&["get", kinds, "-l", "app.kubernetes.io/instance=fewer", "-o", "name"])?;
        Ok(remaining.trim().is_empty())
    })?;

    namespace.apply(&manifest::cluster("fewer", 1))?;
    wait::until_true("one member that has the data", RECOVERY_TIMEOUT, || {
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
    wait::until_true("the cluster's claim is deleted", RECOVERY_TIMEOUT, || {
        Ok(!namespace.kubectl(&["get", "pvc", "-o", "name"])?.contains("data-fewer-s0-0"))
    })?;
    Ok(())
}

/// Applies a cluster-scoped object that is named after the namespace and garbage-collected with it.
fn apply_cluster_scoped(namespace: &Namespace, mut object: Value) -> Result<()> {
    let uid = namespace.field(&format!("namespace/{}", namespace.name), ".metadata.uid")?;
    let owner = json!({ "apiVersion": "v1", "kind": "Namespace", "name": namespace.name, "uid": uid });
    object["metadata"] = json!({ "name": namespace.name, "ownerReferences": [owner] });
    kubectl::run_with_input(&["apply", "-f", "-"], &object.to_string()).map(drop)
}

fn set_storage(namespace: &Namespace, storage: &Value) -> Result<()> {
    namespace.patch(CLUSTER, &json!({ "spec": { "storage": storage } }).to_string())
}

/// Simulates the storage driver: completes the resize once the first claim requests `size` and status reports `Resizing`.
fn resize(namespace: &Namespace, size: &str) -> Result<()> {
    namespace.await_field(FIRST_CLAIM, REQUEST, size)?;
    namespace.await_reason(CLUSTER, "Ready", "Resizing", TIMEOUT)?;
    let done = json!({ "status": { "capacity": { "storage": size } } }).to_string();
    namespace.kubectl(&["patch", FIRST_CLAIM, "--subresource=status", "--type=merge", "-p", &done])?;
    namespace.await_field(CLUSTER, ".status.volumeSize", size)?;
    namespace.ready(CLUSTER).map(drop)
}

/// A class without expansion is reported, and the size can be reverted. The volume then grows by an edit and automatically, without a
/// restart. New members get the grown size, and their volumes are deleted on scale-down.
#[test]
fn volumes_grow_without_a_restart() -> Result<()> {
    let namespace = Namespace::new("growth")?;
    let class = |expands: bool| {
        json!({
            "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "rancher.io/local-path",
            "volumeBindingMode": "WaitForFirstConsumer", "allowVolumeExpansion": expands,
        })
    };
    apply_cluster_scoped(&namespace, class(false))?;
    namespace.apply(&manifest::cluster("disk", 1).replace("256Mi", &format!("64Mi, storageClassName: {}", namespace.name)))?;
    namespace.ready(CLUSTER)?;
    let pod = namespace.pod_field("disk-s0-0", ".metadata.uid")?;

    set_storage(&namespace, &json!({ "size": "1Ti" }))?;
    let failure = namespace.await_reason(CLUSTER, "Degraded", "ResizeFailed", TIMEOUT)?;
    assert!(failure.message.contains("must support resize"), "{failure:?}");
    set_storage(&namespace, &json!({ "size": "64Mi" }))?;
    namespace.ready(CLUSTER)?;

    apply_cluster_scoped(&namespace, class(true))?;
    set_storage(&namespace, &json!({ "size": "65Mi" }))?;
    resize(&namespace, "65Mi")?;
    let shrunk = set_storage(&namespace, &json!({ "size": "64Mi" }));
    assert!(shrunk.is_err_and(|error| error.to_string().contains("may not shrink")));

    // The first log segments alone fill a tenth of such a small volume.
    set_storage(
        &namespace,
        &json!({ "autoGrow": { "atPercent": 10, "byPercent": 100, "max": "100Mi" } }),
    )?;
    resize(&namespace, "100Mi")?;

    namespace.kubectl(&["scale", CLUSTER, "--replicas=3"])?;
    namespace.ready(CLUSTER)?;
    assert_eq!(namespace.field("pvc/data-disk-s0-2", ".status.capacity.storage")?, "100Mi");
    assert_ne!(namespace.field(CLUSTER, ".status.shards[0].members[0].storageRoom")?, "");
    set_storage(&namespace, &json!({ "retention": { "whenScaled": "Delete" } }))?;
    namespace.kubectl(&["scale", CLUSTER, "--replicas=1"])?;
    namespace.await_field("pvc", ".items[*].metadata.name", "data-disk-s0-0")?;
    assert_eq!(namespace.pod_field("disk-s0-0", ".metadata.uid")?, pod);
    Ok(())
}

/// A new cluster starts with a class that does not exist. After the correction, it moves to another class under load.
#[test]
fn members_move_to_another_storage_class() -> Result<()> {
    let namespace = Namespace::new("class")?;
    namespace.apply(&manifest::store("disk", 3, "").replace("256Mi", "1Gi, storageClassName: nope"))?;
    namespace.await_reason(CLUSTER, "Degraded", "PodBlocked", TIMEOUT)?;
    set_storage(&namespace, &json!({ "storageClassName": "standard" }))?;
    namespace.store_ready("disk")?;
    let probe = probe::Probe::start(&namespace)?;
    let acme = Credentials::of(&namespace, "acme")?;
    let load = probe.load(&acme, "class", 8, probe::UNTIL_ENDED)?;

    set_storage(&namespace, &json!({ "storageClassName": namespace.name }))?;
    namespace.await_reason(CLUSTER, "Stalled", "VolumeChangeBlocked", TIMEOUT)?;
    assert_eq!(namespace.field("pvc", ".items[*].metadata.deletionTimestamp")?, "");
    let class = json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "rancher.io/local-path",
        "volumeBindingMode": "WaitForFirstConsumer",
    });
    apply_cluster_scoped(&namespace, class)?;
    let took = wait::until_true("all members have moved", RECOVERY_TIMEOUT, || {
        namespace.condition(CLUSTER, "Ready", "True")
    })?;
    assert_eq!(
        namespace.field("pvc", ".items[*].spec.storageClassName")?,
        [namespace.name.as_str(); 3].join(" ")
    );
    let report = load.verify()?;
    println!("three members moved in {took:.1?}; largest gap: {:.0} ms", report.largest_gap_ms);
    Ok(())
}

/// Under load, deletes the primary's pod and claim and times the recovery. Then deletes the other two claims at once, while their pods run.
#[test]
fn deleted_claims_are_replaced_one_at_a_time() -> Result<()> {
    let namespace = Namespace::new("claims")?;
    let (probe, acme) = probe::deploy(&namespace, "disk", 3, "")?;
    assert_eq!(probe.key(&acme, "PUT", "kept", &["--body", "x"])?.status, 201);
    let before = namespace.voters("disk")?;
    let primary = namespace.primary("disk")?;
    let replaced = |count: usize| {
        wait::until_true(&format!("{count} new members, and Ready"), 2 * TIMEOUT, || {
            let voters = namespace.voters("disk")?;
            let new = voters.iter().filter(|(pod, id)| before.get(*pod) != Some(*id));
            Ok(new.count() == count && namespace.condition(CLUSTER, "Ready", "True")?)
        })
    };
    let load = probe.load(&acme, "claims", 1, probe::UNTIL_ENDED)?;

    let start = Instant::now();
    namespace.kubectl(&["delete", &format!("pvc/data-{primary}"), &format!("pod/{primary}"), "--wait=false"])?;
    namespace.await_condition(CLUSTER, "Degraded", "True")?;
    replaced(1)?;
    println!("pod and volume lost: full redundancy after {:.1?} (limit: 30 s)", start.elapsed());

    for pod in before.keys().filter(|pod| **pod != primary) {
        namespace.kubectl(&["delete", &format!("pvc/data-{pod}"), "--wait=false"])?;
    }
    namespace.await_reason(CLUSTER, "Degraded", "VolumeLost", TIMEOUT)?;
    replaced(3)?;
    load.verify()?;
    assert_eq!(probe.key(&acme, "GET", "kept", &[])?.body, "x");
    Ok(())
}

/// Scales up onto an existing claim of the cluster that is bound to a local volume on a nonexistent node.
#[test]
fn volume_on_a_deleted_node_is_replaced() -> Result<()> {
    let namespace = Namespace::new("stranded")?;
    namespace.apply(&manifest::cluster("disk", 1))?;
    namespace.ready(CLUSTER)?;
    let size = json!({ "storage": "256Mi" });
    let modes = json!(["ReadWriteOnce"]);
    let term = json!({ "matchExpressions": [{ "key": "kubernetes.io/hostname", "operator": "In", "values": ["gone"] }] });
    let volume = json!({
        "capacity": size, "accessModes": modes, "local": { "path": "/disk" },
        "nodeAffinity": { "required": { "nodeSelectorTerms": [term] } },
    });
    apply_cluster_scoped(
        &namespace,
        json!({ "apiVersion": "v1", "kind": "PersistentVolume", "spec": volume }),
    )?;
    let claim = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim",
        "metadata": { "name": "data-disk-s0-1", "labels": namespace.json(&["get", FIRST_CLAIM])?.pointer("/metadata/labels") },
        "spec": { "accessModes": modes, "resources": { "requests": size }, "storageClassName": "", "volumeName": namespace.name },
    });
    namespace.apply(&claim.to_string())?;
    namespace.await_field("pvc/data-disk-s0-1", ".status.phase", "Bound")?;

    namespace.kubectl(&["scale", CLUSTER, "--replicas=3"])?;
    namespace.ready(CLUSTER)?;
    let events = namespace.kubectl(&["get", "events", "--field-selector=reason=VolumeDeleted"])?;
    assert!(events.contains("data-disk-s0-1: it is local to the node gone"), "{events}");
    Ok(())
}

/// Deleting a KvCluster retains its volumes and its CA and signing keys. When it is applied again, it serves its data to an old token. The
/// keys are deleted with the last volume, and the namespace terminates.
#[test]
fn volumes_outlive_the_cluster_and_the_namespace_terminates() -> Result<()> {
    let namespace = Namespace::new("deletion")?;
    let (probe, acme) = probe::deploy(&namespace, "deletion", 3, "  deletionPolicy: Delete")?;
    assert_eq!(probe.key(&acme, "PUT", "kept", &["--body", "x"])?.status, 201);

    namespace.kubectl(&["delete", "kvcluster", "deletion", "--timeout=60s"])?;
    let remaining = || {
        let kinds = "statefulsets,services,secrets,poddisruptionbudgets,pods";
        let remaining = namespace.kubectl(&["get", kinds, "-l", "app.kubernetes.io/instance=deletion", "-o", "name"])?;
        let mut remaining: Vec<String> = remaining.lines().map(str::to_owned).collect();
        remaining.sort();
        Ok::<_, anyhow::Error>(remaining)
    };
    let keys = ["secret/deletion-ca", "secret/deletion-data-ca", "secret/deletion-jwt"];
    wait::until_true("pods, Services and the other Secrets are deleted", TIMEOUT, || {
        Ok(remaining()? == keys)
    })?;
    let claims = namespace.kubectl(&["get", "persistentvolumeclaims", "-o", "name"])?;
    assert_eq!(claims.lines().count(), 3, "the volumes stay: {claims}");

    // The Tenant still exists, so its data was retained and the recreated KvCluster serves it.
    namespace.apply(&manifest::cluster("deletion", 3))?;
    namespace.store_ready("deletion")?;
    assert_eq!(
        probe.key(&acme, "GET", "kept", &[])?.body,
        "x",
        "the old volumes are reused, and the old token is still valid"
    );
    assert_eq!(Credentials::of(&namespace, "acme")?.token, acme.token);

    namespace.kubectl(&["delete", "tenant", "acme", "--timeout=60s"])?;
    namespace.kubectl(&["delete", "kvcluster", "deletion", "--timeout=60s"])?;
    namespace.kubectl(&["delete", "persistentvolumeclaims", "--all", "--timeout=120s"])?;
    wait::until_true("the keys are deleted with the last volume", TIMEOUT, || Ok(remaining()?.is_empty()))?;

    kubectl::run(&["delete", "namespace", &namespace.name, "--timeout=240s"])?;
    Ok(())
}
