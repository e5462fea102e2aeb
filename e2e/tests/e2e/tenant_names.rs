//! Whose a tenant's name is when Tenants come and go.

use std::time::Duration;

use anyhow::Result;
use kvfleet_e2e::{
    manifest,
    namespace::Namespace,
    probe::{Credentials, Probe},
};

/// x is deleted and its data kept; another wants its name; x is made again a second later: it takes its data up, and the other is told.
#[test]
fn recreated_tenant_reclaims_its_name_before_a_waiting_tenant() -> Result<()> {
    let namespace = Namespace::new("names")?;
    let probe = Probe::start(&namespace)?;
    namespace.apply(&manifest::cluster("names", 1))?;
    namespace.apply(&manifest::tenant("x", "names", ""))?;
    namespace.ready("tenant/x")?;
    let x = Credentials::of(&namespace, "x")?;
    assert_eq!(probe.key(&x, "PUT", "kept", &["--body", "x"])?.status, 201);

    namespace.kubectl(&["delete", "tenant", "x", "--timeout=30s"])?;
    namespace.apply(&manifest::tenant("other", "names", "  tenantName: x"))?;
    namespace.await_reason("tenant/other", "Accepted", "TenantNameTaken", Duration::from_secs(20))?;
    namespace.apply(&manifest::tenant("x", "names", ""))?;
    namespace.ready("tenant/x")?;
    let x = Credentials::of(&namespace, "x")?;
    assert_eq!(probe.key(&x, "GET", "kept", &[])?.body, "x");
    assert_eq!(namespace.reason("tenant/other", "Accepted")?, "TenantNameTaken");
    Ok(())
}
