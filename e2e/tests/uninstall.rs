//! `helm uninstall` does not delete data. This is a separate test binary because it uninstalls and reinstalls the operator.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, missing_docs)]

use anyhow::Result;
use kvfleet_e2e::{
    chart::make,
    namespace::Namespace,
    probe::{self, Credentials},
};

#[test]
fn uninstalling_the_operator_leaves_data_alone() -> Result<()> {
    let namespace = Namespace::new("uninstall")?;
    let (probe, acme) = probe::deploy(&namespace, "uninstall", 1, "  deletionPolicy: Delete")?;
    assert_eq!(probe.key(&acme, "PUT", "kept", &["--body", "x"])?.status, 201);

    make("uninstall")?;
    let objects = namespace.kubectl(&["get", "kvclusters,tenants,statefulsets,persistentvolumeclaims", "-o", "name"])?;
    let count = objects.lines().count();
    assert_eq!(count, 4, "the custom resources and their objects are retained: {objects}");
    let kept = probe.key(&acme, "GET", "kept", &[])?;
    assert_eq!(kept.body, "x", "the cluster keeps serving without the operator");
    assert_eq!(probe.key(&acme, "PUT", "new", &["--body", "y"])?.status, 201);
    // With no operator to remove it, a finalizer would block namespace deletion forever.
    assert_eq!(namespace.field("tenant/acme", ".metadata.finalizers")?, "");

    make("install")?;
    namespace.store_ready("uninstall")?;
    let acme = Credentials::of(&namespace, "acme")?;
    assert_eq!(probe.key(&acme, "GET", "kept", &[])?.body, "x");
    assert_eq!(probe.key(&acme, "GET", "new", &[])?.body, "y");
    Ok(())
}
