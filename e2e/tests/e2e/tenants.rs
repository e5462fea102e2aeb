//! The lifecycle of a Tenant: conflicting specs, credentials, deletion policies, ownership of names and cross-namespace consent.

use std::{collections::BTreeMap, time::Duration};

use anyhow::Result;
use kvfleet_e2e::{
    kubectl, manifest,
    namespace::{Namespace, TIMEOUT},
    probe::{self, Credentials, Probe},
    wait,
};

/// Benchmark limit for a problem to appear in status, or to be repaired.
const STATUS_LIMIT: Duration = Duration::from_secs(20);

const EDIT_LIMIT: Duration = Duration::from_secs(30);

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

#[test]
fn consent_is_given_and_withdrawn_by_a_label() -> Result<()> {
    let storage = Namespace::new("storage")?;
    let apps = Namespace::new("apps")?;
    let other = Namespace::new("foreign")?;
    let label = |namespace: &Namespace, label: &str| namespace.kubectl(&["label", "namespace", &namespace.name, label]);
    let allowed = "  tenancy: {allowedNamespaces: {from: Selector, selector: {matchLabels: {kv: allowed}}}}";
    storage.apply(&manifest::cluster_with("prod", 1, allowed))?;
    let tenant = manifest::remote_tenant("acme", &storage.name, "prod", "  deletionPolicy: Delete");
    // Created first, so it would win the name if its namespace were allowed.
    other.apply(&tenant)?;
    let condition = other.await_reason("tenant/acme", "Accepted", "NamespaceNotAllowed", EDIT_LIMIT)?;
    assert!(condition.message.contains("tenancy.allowedNamespaces"), "{condition:?}");
    let probe = Probe::start(&storage)?;
    apps.apply(&tenant)?;
    label(&apps, "kv=allowed")?;
    apps.ready("tenant/acme")?;
    assert_eq!(apps.field("tenant/acme", ".status.clusterRef.namespace")?, storage.name);
    let acme = Credentials::of(&apps, "acme")?;
    wait::until_true("the Service routes to the member", EDIT_LIMIT, || {
        Ok(probe.key(&acme, "PUT", "kept", &["--body", "x"])?.status < 300)
    })?;
    assert!(Credentials::of(&other, "acme").is_err());
    assert_eq!(other.field("tenant/acme", ".status.endpoint")?, "");

    label(&apps, "kv-")?;
    let took = wait::until_true("suspended", EDIT_LIMIT, || {
        Ok(probe.key(&acme, "GET", "kept", &[])?.code().as_deref() == Some("tenant-suspended"))
    })?;
    println!("suspended {took:?} after consent was withdrawn");
    apps.await_reason("tenant/acme", "Ready", "NamespaceNotAllowed", EDIT_LIMIT)?;

    // Another Tenant cannot take the name or data of a suspended tenant, and deleting it does not destroy them.
    label(&other, "kv=allowed")?;
    let condition = other.await_reason("tenant/acme", "Accepted", "TenantNameTaken", EDIT_LIMIT)?;
    assert!(!condition.message.contains(&apps.name), "{condition:?}");
    other.kubectl(&["delete", "tenant", "acme", "--timeout=30s"])?;
    storage.patch(
        "kvcluster/prod",
        r#"{"spec":{"tenancy":{"allowedNamespaces":{"from":"All","selector":null}}}}"#,
    )?;
    apps.ready("tenant/acme")?;
    assert_eq!(probe.key(&acme, "GET", "kept", &[])?.body, "x");

    other.apply(&tenant)?;
    other.await_reason("tenant/acme", "Accepted", "TenantNameTaken", EDIT_LIMIT)?;
    apps.kubectl(&["delete", "tenant", "acme", "--timeout=30s"])?;
    other.ready("tenant/acme")?;
    assert_eq!(probe.key(&Credentials::of(&other, "acme")?, "GET", "kept", &[])?.status, 404);

    storage.kubectl(&["delete", "kvcluster", "prod"])?;
    other.kubectl(&["delete", "tenant", "acme", "--timeout=30s"])?;
    await_event(&other, "DataNotDeleted")
}

#[test]
fn tokens_rotate_with_an_overlap_and_are_revoked_without() -> Result<()> {
    let namespace = Namespace::new("rotation")?;
    let (probe, first) = probe::deploy(&namespace, "prod", 1, "")?;
    let status = |credentials: &Credentials| anyhow::Ok(probe.key(credentials, "GET", "kept", &[])?.status);
    let await_new_token = |old: &Credentials| {
        let new = || Ok(Some(Credentials::of(&namespace, "acme")?).filter(|new| new.token != old.token));
        wait::until("a new token", TIMEOUT, new).map(|(new, _)| new)
    };
    let edit = |spec: &str| namespace.patch("tenant/acme", &format!(r#"{{"spec":{spec}}}"#));
    wait::until_true("the Service routes to the member", EDIT_LIMIT, || {
        Ok(probe.key(&first, "PUT", "kept", &["--body-size", "2000"])?.status < 300)
    })?;
    assert_eq!(namespace.field("tenant/acme", ".status.quota.storage")?, "1Gi");

    edit(r#"{"credentials":{"rotateEvery":"20s"}}"#)?;
    let second = await_new_token(&first)?;
    assert_eq!((status(&first)?, status(&second)?), (200, 200));
    edit(r#"{"credentials":{"rotateEvery":null},"quota":{"storage":"1Ki"}}"#)?;
    await_event(&namespace, "QuotaBelowUse")?;
    wait::until_true("the overlap ends", EDIT_LIMIT, || Ok(status(&first)? == 401))?;
    assert_eq!(status(&second)?, 200);
    assert_eq!(namespace.field("tenant/acme", ".status.usage.storagePercent")?, "195");

    // A leaked token can be revoked even while the Tenant exceeds a ceiling.
    namespace.patch("kvcluster/prod", r#"{"spec":{"tenancy":{"ceilings":{"quota":{"storage":"512"}}}}}"#)?;
    namespace.await_reason("tenant/acme", "Accepted", "ExceedsCeiling", EDIT_LIMIT)?;
    edit(r#"{"credentials":{"minGeneration":3}}"#)?;
    let third = await_new_token(&second)?;
    assert_eq!((status(&second)?, status(&third)?), (401, 200));
    assert_eq!(probe.tenant(&third, "GET", "usage", &[])?.json()?["storage"]["provisioned"], 512);
    Ok(())
}

fn await_event(namespace: &Namespace, reason: &str) -> Result<()> {
    let selector = format!("--field-selector=type=Warning,reason={reason}");
    wait::until_true(reason, EDIT_LIMIT, || {
        Ok(!namespace.kubectl(&["get", "events", &selector, "-o", "name"])?.is_empty())
    })
    .map(drop)
}

/// Each namespace holds a cluster, one Tenant per deletion policy, and a Tenant of the next namespace's cluster.
#[test]
fn namespaces_terminate_whichever_objects_are_deleted_first() -> Result<()> {
    let deleted_first = [
        None,
        Some("kvclusters"),
        Some("tenants"),
        Some("rolebindings,secrets"),
        Some("statefulsets,pods"),
    ];
    let namespaces = deleted_first.iter().map(|_| Namespace::new("doomed")).collect::<Result<Vec<_>>>()?;
    for (namespace, next) in namespaces.iter().zip(namespaces.iter().cycle().skip(1)) {
        let small = "  tenancy: {allowedNamespaces: {from: All}}\n  resources: {requests: {cpu: 10m, memory: 64Mi}}";
        let objects = [
            manifest::cluster_with("prod", 1, small),
            manifest::tenant("retained", "prod", ""),
            manifest::tenant("deleted", "prod", "  deletionPolicy: Delete"),
            manifest::remote_tenant("guest", &next.name, "prod", "  deletionPolicy: Delete"),
        ];
        namespace.apply(&objects.join("---\n"))?;
    }
    for namespace in &namespaces {
        for tenant in ["tenant/retained", "tenant/deleted", "tenant/guest"] {
            namespace.ready(tenant)?;
        }
    }

    for (namespace, first) in namespaces.iter().zip(deleted_first) {
        if let Some(kinds) = first {
            namespace.kubectl(&["delete", kinds, "--all", "--wait=false"])?;
        }
        kubectl::run(&["delete", "namespace", &namespace.name, "--wait=false"])?;
    }
    let mut arguments = vec!["delete", "namespace", "--ignore-not-found", "--timeout=240s"];
    arguments.extend(namespaces.iter().map(|namespace| namespace.name.as_str()));
    kubectl::run(&arguments).map(drop)
}
