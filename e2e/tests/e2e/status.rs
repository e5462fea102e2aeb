//! Status reporting for specs that cannot be applied, pods that cannot run, and members that cannot be reached.

use std::time::Duration;

use anyhow::Result;
use kvfleet_e2e::{
    manifest,
    namespace::{Namespace, TIMEOUT},
    wait,
};

/// Benchmark limit for a problem to appear in status.
const STATUS_LIMIT: Duration = Duration::from_secs(15);

/// Status explains why the pods cannot run, and a fix applies at once because pods that never ran are recreated.
#[test]
fn missing_image_is_reported_and_fixable() -> Result<()> {
    let namespace = Namespace::new("image")?;
    namespace.apply(&manifest::cluster_with("image", 3, "  image: {tag: nope}"))?;
    // A busy kubelet can be slow to try the pull.
    wait::until_true("the pull fails", TIMEOUT, || {
        Ok(namespace.json(&["get", "pods"])?.to_string().contains("ImagePullBackOff"))
    })?;
    let condition = namespace.await_reason("kvcluster/image", "Degraded", "PodBlocked", STATUS_LIMIT)?;
    assert_eq!(condition.status, "True");
    assert!(condition.message.contains(":nope cannot be pulled"), "{condition:?}");
    namespace.patch("kvcluster/image", r#"{"spec":{"image":null}}"#)?;
    println!("ready after {:?}", namespace.ready("kvcluster/image")?);
    Ok(())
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
    namespace.patch("kvcluster/account", r#"{"spec":{"serviceAccountName":"default"}}"#)?;
    namespace.ready("kvcluster/account")?;
    Ok(())
}

/// If the claims were replaced before the pods, the scheduler could start to bind a pod that is then deleted, and stall for five minutes.
#[test]
fn storage_class_and_spread_are_corrected_in_one_edit() -> Result<()> {
    let namespace = Namespace::new("corrected")?;
    namespace.apply(&manifest::cluster_with("prod", 5, "  spread: Required").replace("256Mi", "256Mi, storageClassName: fast"))?;
    namespace.await_reason("kvcluster/prod", "Degraded", "PodBlocked", TIMEOUT)?;
    namespace.patch(
        "kvcluster/prod",
        r#"{"spec":{"spread":null,"storage":{"storageClassName":"standard"}}}"#,
    )?;
    namespace.ready("kvcluster/prod")?;
    assert_eq!(
        namespace.field("pvc", ".items[*].spec.storageClassName")?,
        ["standard"; 5].join(" ")
    );
    Ok(())
}

#[test]
fn tenant_reports_a_secret_that_a_quota_rejects() -> Result<()> {
    let namespace = Namespace::new("refused")?;
    namespace.apply(&manifest::cluster("refused", 1))?;
    namespace.ready("kvcluster/refused")?;
    let secrets = namespace.kubectl(&["get", "secrets", "-o", "name"])?.lines().count();
    namespace.kubectl(&["create", "quota", "s", &format!("--hard=count/secrets={secrets}")])?;
    // Until the quota controller has computed the usage, the API server rejects with a different message.
    wait::until_true("the quota usage is computed", TIMEOUT, || {
        Ok(!namespace.field("quota/s", ".status.used")?.is_empty())
    })?;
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
