//! The CRDs that the chart installs validate manifests. `operator/tests/integration/invalid_manifests.rs` tests each rule.

use anyhow::Result;
use kvfleet_e2e::{manifest, namespace::Namespace};

#[test]
fn invalid_manifests_are_rejected() -> Result<()> {
    let error = Namespace::new("invalid")?.apply(&manifest::cluster("even", 2)).unwrap_err();
    assert!(error.to_string().contains("replicas must be 1, 3, 5 or 7"), "{error}");
    Ok(())
}
