//! Cross-namespace consent, token rotation and revocation, and the settings that stay enforced when an accepted Tenant is later rejected.

use std::time::Duration;

use anyhow::Result;
use kvfleet_e2e::{
    manifest,
    namespace::{Namespace, TIMEOUT},
    probe::{self, Credentials, Probe},
    wait,
};

const EDIT_LIMIT: Duration = Duration::from_secs(30);

#[test]
fn consent_is_given_and_withdrawn_by_a_label() -> Result<()> {
    let (storage, apps, other) = (Namespace::new("storage")?, Namespace::new("apps")?, Namespace::new("foreign")?);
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
    assert_eq!(probe.tenant(&third, "GET", "usage", &[])?.json()?["storage"]["provisioned"], 1_024);
    Ok(())
}

fn await_event(namespace: &Namespace, reason: &str) -> Result<()> {
    let selector = format!("--field-selector=type=Warning,reason={reason}");
    wait::until_true(reason, EDIT_LIMIT, || {
        Ok(!namespace.kubectl(&["get", "events", &selector, "-o", "name"])?.is_empty())
    })
    .map(drop)
}
