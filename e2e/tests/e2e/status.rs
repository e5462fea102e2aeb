//! Status reporting for specs that cannot be applied, pods that cannot run, and members that cannot be reached.

use std::time::Duration;

use anyhow::{Context, Result};
use kvfleet_e2e::{
    manifest,
    namespace::{Namespace, TIMEOUT},
    probe, wait,
};

/// Benchmark limit for a problem to appear in status.
const STATUS_LIMIT: Duration = Duration::from_secs(15);

/// Checks that status explains why the pods cannot run, and that a fix applies at once because pods that never ran are recreated. First
/// waits for Kubernetes to report `reason`, since a busy kubelet can be slow to try.
fn assert_reported_and_fixed(name: &str, field: &str, reason: &str, expected: &str, fix: &str) -> Result<()> {
    let namespace = Namespace::new(name)?;
    namespace.apply(&manifest::cluster_with(name, 3, field))?;
    let object = format!("kvcluster/{name}");
    wait::until_true(reason, TIMEOUT, || {
        Ok(namespace.json(&["get", "pods"])?.to_string().contains(reason))
    })?;
    let condition = namespace.await_reason(&object, "Degraded", "PodBlocked", STATUS_LIMIT)?;
    assert!(condition.status == "True" && condition.message.contains(expected), "{condition:?}");
    namespace.kubectl(&["patch", &object, "--type=json", "-p", fix])?;
    println!("{name} ready after {:?}", namespace.ready(&object)?);
    Ok(())
}

#[test]
fn missing_image_is_reported_and_fixable() -> Result<()> {
    let fix = r#"[{"op": "remove", "path": "/spec/image"}]"#;
    assert_reported_and_fixed("image", "  image: {tag: nope}", "ImagePullBackOff", ":nope cannot be pulled", fix)
}

#[test]
fn unschedulable_pods_are_reported_and_fixable() -> Result<()> {
    let fix = r#"[{"op": "remove", "path": "/spec/nodeSelector"}]"#;
    assert_reported_and_fixed(
        "nodes",
        "  nodeSelector: {example.org/none: such}",
        "Unschedulable",
        "cannot be scheduled",
        fix,
    )
}

/// A missing StorageClass or ServiceAccount is reported by the claim's and the StatefulSet's controllers, not on a pod.
#[test]
fn missing_storage_class_and_service_account_are_reported() -> Result<()> {
    let namespace = Namespace::new("absent")?;
    namespace.apply(&manifest::cluster("class", 1).replace("256Mi", "256Mi, storageClassName: nope"))?;
    namespace.apply(&manifest::cluster_with("account", 1, "  serviceAccountName: nobody"))?;
    for (object, expected) in [("kvcluster/class", "nope"), ("kvcluster/account", "nobody")] {
        let condition = namespace.await_reason(object, "Degraded", "PodBlocked", STATUS_LIMIT)?;
        assert!(condition.message.contains(expected), "{condition:?}");
    }
    Ok(())
}

/// A ResourceQuota that requires limits rejects the StatefulSet's pods, and status quotes the error. With limits set, the pods are created.
#[test]
fn pod_quota_is_reported_and_respected() -> Result<()> {
    let namespace = Namespace::new("quota")?;
    namespace.kubectl(&["create", "quota", "q", "--hard=limits.cpu=4"])?;
    namespace.apply(&manifest::cluster("quota", 1))?;
    let condition = namespace.await_reason("kvcluster/quota", "Degraded", "PodBlocked", STATUS_LIMIT)?;
    assert!(condition.message.contains("limits.cpu"), "{condition:?}");
    namespace.patch("kvcluster/quota", r#"{"spec": {"resources": {"limits": {"cpu": "1"}}}}"#)?;
    // The StatefulSet controller retries after a backoff, which has grown by now.
    namespace.kubectl(&["delete", "quota", "q"])?;
    namespace.ready("kvcluster/quota")?;
    Ok(())
}

/// A generation that a quota blocks is never Ready, and a Tenant reports a Secret that the quota rejects.
#[test]
fn object_blocked_by_a_quota_is_not_ready() -> Result<()> {
    let namespace = Namespace::new("refused")?;
    namespace.apply(&manifest::cluster("refused", 1))?;
    namespace.ready("kvcluster/refused")?;
    let quota = |name: &str, limit: &str| {
        namespace.kubectl(&["create", "quota", name, &format!("--hard={limit}")])?;
        // Until the quota controller has computed the usage, the API server rejects with a different message.
        wait::until_true("the quota usage is computed", TIMEOUT, || {
            Ok(!namespace.field(&format!("quota/{name}"), ".status.used")?.is_empty())
        })
    };
    quota("q", "services.loadbalancers=0")?;
    namespace.patch("kvcluster/refused", r#"{"spec": {"service": {"type": "LoadBalancer"}}}"#)?;
    let condition = namespace.await_reason("kvcluster/refused", "Ready", "Applying", STATUS_LIMIT)?;
    assert!(condition.message.contains("exceeded quota"), "{condition:?}");
    let condition = namespace.await_reason("kvcluster/refused", "Degraded", "ApplyFailed", TIMEOUT)?;
    assert_eq!(condition.status, "True");
    assert!(!namespace.condition("kvcluster/refused", "Ready", "True")?);
    namespace.kubectl(&["delete", "quota", "q"])?;
    namespace.ready("kvcluster/refused")?;

    let secrets = namespace.kubectl(&["get", "secrets", "-o", "name"])?.lines().count();
    quota("s", &format!("count/secrets={secrets}"))?;
    namespace.apply(&manifest::tenant("acme", "refused", ""))?;
    let condition = namespace.await_reason("tenant/acme", "Ready", "ApplyFailed", STATUS_LIMIT)?;
    assert!(
        condition.status == "False" && condition.message.contains("exceeded quota"),
        "{condition:?}"
    );
    namespace.kubectl(&["delete", "quota", "s"])?;
    namespace.ready("tenant/acme")?;
    Ok(())
}

/// Corrupts the operator's TLS key and removes its permission on Secrets. The operator keeps using its cached credentials and repairs both,
/// and `Available` does not change.
#[test]
fn broken_operator_credentials_do_not_affect_availability() -> Result<()> {
    let namespace = Namespace::new("way")?;
    namespace.apply(&manifest::cluster("way", 3))?;
    namespace.ready("kvcluster/way")?;
    let last_change = ".status.conditions[?(@.type==\"Available\")].lastTransitionTime";
    let before = namespace.field("kvcluster/way", last_change)?;
    namespace.kubectl(&["delete", "rolebinding", "kvfleet-clusters"])?;
    wait::until_true("the RoleBinding is restored", TIMEOUT, || {
        Ok(namespace.kubectl(&["get", "rolebinding", "kvfleet-clusters"]).is_ok())
    })?;
    namespace.patch("secret/way-operator-tls", r#"{"stringData": {"tls.key": "x"}}"#)?;
    wait::until_true("the key is repaired", TIMEOUT, || {
        let secret = namespace.secret("way-operator-tls")?;
        Ok(secret.get("tls.key").is_some_and(|key| key != "x"))
    })?;
    // Bump the generation to get a status that was written after the repair.
    namespace.patch("kvcluster/way", r#"{"spec": {"logging": {"level": "debug"}}}"#)?;
    namespace.await_condition("kvcluster/way", "Available", "True")?;
    assert_eq!(namespace.field("kvcluster/way", last_change)?, before, "Available has not changed");
    Ok(())
}

/// While a cluster is paused, its Tenants are neither changed nor destroyed. Pending changes apply afterwards.
#[test]
fn a_paused_cluster_destroys_nothing() -> Result<()> {
    let namespace = Namespace::new("paused")?;
    let (probe, acme) = probe::deploy(&namespace, "paused", 1, "  deletionPolicy: Delete")?;
    assert_eq!(probe.key(&acme, "PUT", "kept", &["--body", "x"])?.status, 201);
    namespace.patch("kvcluster/paused", r#"{"spec": {"maintenance": {"paused": true}}}"#)?;
    let condition = namespace.await_reason("tenant/acme", "Accepted", "ClusterPaused", STATUS_LIMIT)?;
    assert_eq!(condition.status, "Unknown");
    namespace.kubectl(&["delete", "tenant", "acme", "--wait=false"])?;
    namespace.await_reason("tenant/acme", "Ready", "Deleting", STATUS_LIMIT)?;
    assert_eq!(probe.key(&acme, "GET", "kept", &[])?.body, "x", "the data still exists");
    namespace.patch("kvcluster/paused", r#"{"spec": {"maintenance": {"paused": false}}}"#)?;
    wait::until_true("the Tenant is deleted", TIMEOUT, || {
        Ok(namespace.kubectl(&["get", "tenant", "acme"]).is_err())
    })?;
    let after = probe.key(&acme, "GET", "kept", &[])?;
    assert_ne!(after.status, 200, "the data is deleted with the Tenant");
    namespace.ready("kvcluster/paused").context("the pause is over")?;
    Ok(())
}
