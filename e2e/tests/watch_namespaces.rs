//! The operator works with namespaced Roles only. This is a separate test binary because it restricts the operator to one namespace.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, missing_docs)]

use anyhow::Result;
use kvfleet_e2e::{chart, kubectl, manifest, namespace::Namespace, operator, probe};

#[test]
fn roles_in_one_namespace_are_enough() -> Result<()> {
    let watched = Namespace::new("watched")?;
    let other = Namespace::new("unwatched")?;
    let _restore = chart::RestoreGuard;
    chart::install(&["--set", &format!("watchNamespaces={{{}}}", watched.name)])?;
    let selector = "--selector=app.kubernetes.io/name=kvfleet-operator";
    assert_eq!(
        kubectl::run(&["get", "clusterroles,clusterrolebindings", selector, "-o", "name"])?,
        ""
    );
    let account = format!("--as=system:serviceaccount:{}:kvfleet", operator::NAMESPACE);
    for kind in ["secrets", "pods", "kvclusters"] {
        watched.kubectl(&["get", kind, &account])?;
        let error = other.kubectl(&["get", kind, &account]).unwrap_err().to_string();
        assert!(error.contains("Forbidden"), "{error}");
    }

    other.apply(&manifest::cluster("ignored", 1))?;
    let (probe, acme) = probe::deploy(&watched, "roles", 3, "")?;
    assert_eq!(probe.key(&acme, "PUT", "k", &["--body", "x"])?.status, 201);
    assert_eq!(other.kubectl(&["get", "statefulsets", "-o", "name"])?, "");
    other.kubectl(&["delete", "kvcluster/ignored"])?;

    let tested = chart::helm(&["test", "kvfleet", "--logs", "--timeout=90s"])?;
    assert!(tested.contains("an operator is active"), "{tested}");
    operator::kubectl(&["delete", "pod/kvfleet-test"])?;
    Ok(())
}
