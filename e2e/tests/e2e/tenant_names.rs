//! Ownership of a tenant name when Tenants are deleted and recreated.

use std::time::Duration;

use anyhow::Result;
use kvfleet_e2e::{
    manifest,
    namespace::Namespace,
    probe::{Credentials, Probe},
};

/// `x` is deleted with its data retained, and another Tenant requests its name. The recreated `x` gets its data back, and the other stays
/// rejected.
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
