//! Adding a second shard under write load.

use anyhow::Result;
use kvfleet_e2e::{
    manifest,
    namespace::Namespace,
    probe::{self, Credentials},
};

/// Scales from one shard to two. Nothing is lost or restarted, a new tenant is placed on the new shard, and every pod serves both tenants.
#[test]
fn shard_is_added_under_load_and_every_pod_serves_every_tenant() -> Result<()> {
    let namespace = Namespace::new("shards")?;
    let (probe, acme) = probe::deploy(&namespace, "wide", 3, "")?;
    let untouched = || -> Result<_> {
        Ok((
            namespace.field_of_pods("kvfleet.dev/shard=0", ".metadata.uid")?,
            namespace.field("tenant/acme", ".status.conditions[*].lastTransitionTime")?,
            namespace.field("kvcluster/wide", ".status.conditions[?(@.type=='Available')].lastTransitionTime")?,
            Credentials::of(&namespace, "acme")?.token,
        ))
    };
    let before = untouched()?;
    let mut load = probe.load(&acme, "growth", 4, probe::UNTIL_ENDED)?;

    namespace.patch("kvcluster/wide", r#"{"spec":{"shards":2}}"#)?;
    namespace.apply(&manifest::tenant("second", "wide", ""))?;
    namespace.ready("tenant/second")?;
    namespace.ready("kvcluster/wide")?;
    assert_eq!(namespace.field("tenant/second", ".status.shard")?, "1");
    load.end();
    load.report()?.assert_consistent();
    assert_eq!(untouched()?, before);

    // Both tenants have the id 1, each on its own shard.
    let second = Credentials::of(&namespace, "second")?;
    for pod in (0..6).map(|number| format!("wide-s{}-{}", number / 3, number % 3)) {
        for (name, tenant) in [("acme", &acme), ("second", &second)] {
            let put = probe.key(&tenant.at_pod(&namespace, &pod)?, "PUT", &pod, &["--body", name])?;
            assert_eq!(put.status, 201, "{name} at {pod}: {put:?}");
            assert_eq!(probe.key(tenant, "GET", &pod, &[])?.body, name);
        }
    }

    // Delete the member that the pod forwards to. `kubectl delete` returns when it has exited.
    let mut load = probe.load(&second.at_pod(&namespace, "wide-s0-1")?, "forwarded", 4, probe::UNTIL_ENDED)?;
    namespace.kubectl(&["delete", "pod", "wide-s1-1"])?;
    load.end();
    let report = load.report()?;
    println!("forwarded during a member shutdown: {report:?}");
    report.assert_consistent();
    Ok(())
}
