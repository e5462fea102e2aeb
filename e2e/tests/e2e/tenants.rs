//! Tenant status for invalid or conflicting specs, repair of the credentials Secret, deletion policies and ownership of names.

use std::{collections::BTreeMap, time::Duration};

use anyhow::Result;
use kvfleet_e2e::{
    manifest,
    namespace::Namespace,
    probe::{self, Credentials},
    wait,
};

/// Benchmark limit for a problem to appear in status, or to be repaired.
const STATUS_LIMIT: Duration = Duration::from_secs(20);

/// A Tenant can be created before its cluster. A duplicate name and a value above a ceiling are reported. A foreign Secret is not modified,
/// and a deleted or edited credentials Secret is restored.
#[test]
fn problems_are_reported_and_credentials_are_restored() -> Result<()> {
    let namespace = Namespace::new("tenants")?;
    namespace.apply(&manifest::tenant("acme", "late", ""))?;
    namespace.await_reason("tenant/acme", "Accepted", "ClusterNotFound", STATUS_LIMIT)?;
    assert!(!namespace.condition("tenant/acme", "Ready", "True")?);
    namespace.apply(&manifest::cluster_with("late", 1, "  tenancy: {ceilings: {quota: {storage: 1Gi}}}"))?;
    namespace.ready("tenant/acme")?;

    namespace.apply(&manifest::tenant("second", "late", "  tenantName: acme"))?;
    namespace.await_reason("tenant/second", "Accepted", "TenantNameTaken", STATUS_LIMIT)?;
    namespace.apply(&manifest::tenant("greedy", "late", "  quota: {storage: 2Gi}"))?;
    namespace.await_reason("tenant/greedy", "Accepted", "ExceedsCeiling", STATUS_LIMIT)?;

    namespace.kubectl(&["create", "secret", "generic", "precious", "--from-literal=mine=yes"])?;
    namespace.apply(&manifest::tenant("clumsy", "late", "  credentials: {secretName: precious}"))?;
    namespace.await_reason("tenant/clumsy", "CredentialsReady", "SecretNotOwned", STATUS_LIMIT)?;
    let untouched = BTreeMap::from([("mine".to_owned(), "yes".to_owned())]);
    assert_eq!(namespace.secret("precious")?, untouched, "a foreign Secret must not be modified");

    let token = Credentials::of(&namespace, "acme")?.token;
    namespace.kubectl(&["delete", "secret", "acme-kv-credentials"])?;
    let restored = wait::measured("the Secret is restored", STATUS_LIMIT, || {
        Credentials::of(&namespace, "acme").map(Some)
    })?;
    assert_eq!(restored.token, token, "equal inputs give an equal token");
    namespace.patch("secret/acme-kv-credentials", r#"{"stringData":{"token":"corrupt"}}"#)?;
    wait::measured_true("the token is restored", STATUS_LIMIT, || {
        Ok(Credentials::of(&namespace, "acme")?.token == token)
    })?;
    Ok(())
}

/// A deleted Tenant's data is retained for a Tenant of the same name, unless its deletion policy is `Delete`.
#[test]
fn deletion_policy_retains_or_deletes_data() -> Result<()> {
    let namespace = Namespace::new("retain")?;
    let (probe, acme) = probe::deploy(&namespace, "retain", 1, "")?;
    assert_eq!(probe.key(&acme, "PUT", "kept", &["--body", "x"])?.status, 201);

    namespace.kubectl(&["delete", "tenant", "acme", "--timeout=30s"])?;
    wait::until_true("access is refused", Duration::from_secs(30), || {
        Ok(matches!(probe.key(&acme, "GET", "kept", &[])?.status, 401 | 403))
    })?;
    wait::until_true("the Secret is deleted", Duration::from_secs(30), || {
        Ok(namespace.kubectl(&["get", "secret", "acme-kv-credentials"]).is_err())
    })?;
    // The recreated Tenant reclaims its name before one that is already waiting for it.
    namespace.apply(&manifest::tenant("other", "retain", "  tenantName: acme"))?;
    namespace.await_reason("tenant/other", "Accepted", "TenantNameTaken", STATUS_LIMIT)?;
    namespace.apply(&manifest::tenant("acme", "retain", "  deletionPolicy: Delete"))?;
    namespace.ready("tenant/acme")?;
    let acme = Credentials::of(&namespace, "acme")?;
    assert_eq!(probe.key(&acme, "GET", "kept", &[])?.body, "x", "adopted again");
    assert_eq!(namespace.reason("tenant/other", "Accepted")?, "TenantNameTaken");
    namespace.kubectl(&["delete", "tenant", "other", "--timeout=30s"])?;

    // A pause postpones the deletion of the data.
    namespace.patch("kvcluster/retain", r#"{"spec": {"maintenance": {"paused": true}}}"#)?;
    let condition = namespace.await_reason("tenant/acme", "Accepted", "ClusterPaused", STATUS_LIMIT)?;
    assert_eq!(condition.status, "Unknown");
    namespace.kubectl(&["delete", "tenant", "acme", "--wait=false"])?;
    namespace.await_reason("tenant/acme", "Ready", "Deleting", STATUS_LIMIT)?;
    assert_eq!(probe.key(&acme, "GET", "kept", &[])?.body, "x", "the data still exists");
    namespace.patch("kvcluster/retain", r#"{"spec": {"maintenance": {"paused": false}}}"#)?;
    namespace.kubectl(&["delete", "tenant", "acme", "--ignore-not-found", "--timeout=60s"])?;
    assert_ne!(probe.key(&acme, "GET", "kept", &[])?.status, 200);
    namespace.ready("kvcluster/retain")?;

    namespace.apply(&manifest::tenant("acme", "retain", ""))?;
    namespace.ready("tenant/acme")?;
    let acme = Credentials::of(&namespace, "acme")?;
    let kept = probe.key(&acme, "GET", "kept", &[])?;
    assert_eq!(kept.status, 404, "a new tenant of the same name starts empty");
    Ok(())
}
