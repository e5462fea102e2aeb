//! Clusters with the memory engine: data survives the loss of one pod, and the loss of all pods is reported. Also in-place resizes
//! of the memory limit.

use anyhow::{Context, Result};
use kvfleet_e2e::{
    manifest,
    namespace::{Namespace, TIMEOUT},
    probe::{self, Credentials, Probe},
    wait,
};

const CLUSTER: &str = "volatile";

fn deploy(namespace: &Namespace) -> Result<(Probe<'_>, Credentials)> {
    let probe = Probe::start(namespace)?;
    let manifest = manifest::store(CLUSTER, 3, "").replace("size: 256Mi", "size: 1Gi, engine: memory");
    namespace.apply(&manifest)?;
    namespace.store_ready(CLUSTER)?;
    Ok((probe, Credentials::of(namespace, "acme")?))
}

/// Deletes all three pods under load, each once the previous one is ready, as a drain does. Each returns as a new member, and no
/// acknowledged write is lost.
#[test]
fn deleting_pods_one_at_a_time_loses_no_data() -> Result<()> {
    let namespace = Namespace::new("memory")?;
    let (probe, acme) = deploy(&namespace)?;
    assert_eq!(namespace.kubectl(&["get", "pvc", "-o", "name"])?, "", "memory needs no volumes");
    assert_eq!(probe.key(&acme, "PUT", "kept", &["--body", "x"])?.status, 201);
    let before = namespace.voters(CLUSTER)?;
    let load = probe.load(&acme, "memory", 4, probe::UNTIL_ENDED)?;
    for pod in before.keys() {
        let uid = namespace.pod_field(pod, ".metadata.uid")?;
        namespace.kubectl(&["delete", "pod", pod])?;
        let (_, took) = wait::until(&format!("{pod} is ready again"), TIMEOUT, || {
            let now = namespace.json(&["get", "pod", pod])?;
            let conditions = now.pointer("/status/conditions").and_then(serde_json::Value::as_array);
            let is_ready_condition = |condition: &serde_json::Value| condition["type"] == "Ready" && condition["status"] == "True";
            let is_ready = conditions.is_some_and(|conditions| conditions.iter().any(is_ready_condition));
            Ok((now["metadata"]["uid"] != uid.as_str() && is_ready).then_some(()))
        })?;
        println!("{pod} was replaced after {took:?}");
    }
    namespace.ready(&format!("kvcluster/{CLUSTER}"))?;
    let after = namespace.voters(CLUSTER)?;
    assert_eq!(after.len(), 3, "full redundancy again");
    assert!(before.iter().all(|(pod, id)| after.get(pod) != Some(id)), "{before:?} {after:?}");
    load.verify()?;
    assert_eq!(probe.key(&acme, "GET", "kept", &[])?.body, "x");
    let events = namespace.kubectl(&["get", "events", "-o", "name", "--field-selector", "reason=DataLost"])?;
    assert_eq!(events, "", "nothing was lost");
    Ok(())
}

#[test]
fn losing_all_pods_reports_data_loss_and_forms_a_new_group() -> Result<()> {
    let namespace = Namespace::new("lost")?;
    let (probe, acme) = deploy(&namespace)?;
    assert_eq!(probe.key(&acme, "PUT", "gone", &["--body", "x"])?.status, 201);
    let before = namespace.voters(CLUSTER)?;
    let pods = "app.kubernetes.io/name=kvnode";
    // Kill them together. Members that shut down one after another would still replace each other.
    namespace.kubectl(&["delete", "pods", "-l", pods, "--grace-period=1", "--wait=false"])?;
    let selector = "reason=DataLost,type=Warning";
    let (event, took) = wait::until("a Warning event DataLost", TIMEOUT, || {
        let events = namespace.json(&["get", "events", "--field-selector", selector])?;
        Ok(events.pointer("/items/0").cloned())
    })?;
    println!("reported after {took:?}: {}", event["message"]);
    assert_eq!(event.pointer("/involvedObject/name").context("an object")?, CLUSTER);
    let (after, _) = wait::until("three new members vote", TIMEOUT, || {
        let ready = namespace.condition(&format!("kvcluster/{CLUSTER}"), "Ready", "True")?;
        let voters = namespace.voters(CLUSTER)?;
        let are_new = voters.len() == 3 && before.iter().all(|(pod, id)| voters.get(pod) != Some(id));
        Ok((ready && are_new).then_some(voters))
    })?;
    println!("{before:?} {after:?}");
    // The tenant is recreated with new credentials, and the old ones are invalid.
    let (acme, _) = wait::until("the tenant accepts a write", TIMEOUT, || {
        let acme = Credentials::of(&namespace, "acme")?;
        Ok((probe.key(&acme, "PUT", "new", &["--body", "y"])?.status == 201).then_some(acme))
    })?;
    namespace.ready("tenant/acme")?;
    assert_eq!(probe.key(&acme, "GET", "gone", &[])?.status, 404);
    assert_eq!(probe.key(&acme, "GET", "new", &[])?.body, "y");
    Ok(())
}

/// Resizes the primary, whose report the operator polls most often.
#[test]
fn member_follows_an_in_place_resize_and_is_restarted_only_if_it_cannot() -> Result<()> {
    let namespace = Namespace::new("resize")?;
    let probe = Probe::start(&namespace)?;
    let resources = "  resources: {requests: {cpu: 30m, memory: 256Mi}, limits: {memory: 2Gi}}";
    namespace.apply(&manifest::cluster_with("resized", 3, resources))?;
    namespace.apply(&manifest::tenant("acme", "resized", ""))?;
    namespace.store_ready("resized")?;
    let acme = Credentials::of(&namespace, "acme")?;
    assert_eq!(probe.key(&acme, "PUT", "kept", &["--body", "x"])?.status, 201);
    let pod = namespace.primary("resized")?;
    let uid = namespace.pod_field(&pod, ".metadata.uid")?;
    let resize = |mib: u64| {
        let container = serde_json::json!({"name": "kvnode", "resources": {"limits": {"memory": format!("{mib}Mi")}}});
        let patch = serde_json::json!({"spec": {"containers": [container]}});
        namespace.kubectl(&["patch", "pod", &pod, "--subresource=resize", "-p", &patch.to_string()])
    };
    let await_limit = |mib: u64| {
        wait::until(&format!("{pod} reports a limit of {mib} MiB"), TIMEOUT, || {
            let url = format!("http://{}:9090/metrics", namespace.pod_field(&pod, ".status.podIP")?);
            let is_limit = |line: &str| line.starts_with("kvfleet_memory_limit_bytes") && line.ends_with(&format!(" {}", mib << 20));
            Ok(probe.http("GET", &url, &[])?.body.lines().any(is_limit).then_some(()))
        })
    };
    for mib in [512, 3_072] {
        resize(mib)?;
        await_limit(mib)?;
    }
    assert_eq!(namespace.pod_field(&pod, ".metadata.uid")?, uid);
    assert_eq!(namespace.pod_field(&pod, ".status.containerStatuses[0].restartCount")?, "0");

    // The block cache of 2Gi does not fit. The new pod has the limit of the spec.
    resize(400)?;
    await_limit(2_048)?;
    assert_ne!(namespace.pod_field(&pod, ".metadata.uid")?, uid);
    namespace.store_ready("resized")?;
    assert_eq!(probe.key(&acme, "GET", "kept", &[])?.body, "x");
    Ok(())
}
