//! Adoption of orphans after a KvCluster and a Tenant are deleted with `--cascade=orphan` and applied again.

use anyhow::Result;
use kvfleet_e2e::{
    manifest,
    namespace::Namespace,
    probe::{self, Credentials},
};

#[test]
fn orphans_are_adopted_and_the_token_keeps_working() -> Result<()> {
    let namespace = Namespace::new("adoption")?;
    let (probe, acme) = probe::deploy(&namespace, "adopted", 1, "")?;
    assert_eq!(probe.key(&acme, "PUT", "k", &["--body", "kept"])?.status, 201);
    let pod = namespace.pod_field("adopted-s0-0", ".metadata.uid")?;

    namespace.kubectl(&["delete", "kvcluster/adopted", "tenant/acme", "--cascade=orphan"])?;
    namespace.apply(&manifest::store("adopted", 1, ""))?;
    namespace.ready("kvcluster/adopted")?;
    namespace.ready("tenant/acme")?;

    assert_eq!(probe.key(&acme, "GET", "k", &[])?.body, "kept");
    assert_eq!(Credentials::of(&namespace, "acme")?.token, acme.token);
    assert_eq!(namespace.pod_field("adopted-s0-0", ".metadata.uid")?, pod);
    Ok(())
}
