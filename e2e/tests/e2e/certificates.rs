//! CA rotation under write load.

use anyhow::Result;
use kvfleet_e2e::{
    manifest,
    namespace::{Namespace, TIMEOUT},
    probe, wait,
};
use serde_json::json;

const CLUSTER: &str = "kvcluster/trusted";

/// Rotates the CA on request, and then by deleting its Secret. No member restarts and no write fails.
#[test]
fn ca_is_rotated_under_load() -> Result<()> {
    let namespace = Namespace::new("trust")?;
    let (probe, acme) = probe::deploy(&namespace, "trusted", 3, "")?;
    let containers = || namespace.field_of_pods("app.kubernetes.io/instance=trusted", ".status.containerStatuses[0].containerID");
    let before = containers()?;
    let load = probe.load(&acme, "trust", 2, probe::UNTIL_ENDED)?;
    let now = manifest::now()?;

    for is_lost in [false, true] {
        let old = namespace.secret("trusted-ca")?["tls.crt"].clone();
        if is_lost {
            namespace.kubectl(&["delete", "secret", "trusted-ca"])?;
        } else {
            namespace.patch(
                CLUSTER,
                &json!({ "spec": { "maintenance": { "trustRotatedAt": now } } }).to_string(),
            )?;
        }
        let took = wait::until_true("only the new CA is trusted", TIMEOUT, || {
            let new = &namespace.secret("trusted-ca")?["tls.crt"];
            Ok(*new != old && namespace.secret("trusted-peer-tls")?["ca.crt"] == *new && namespace.condition(CLUSTER, "Ready", "True")?)
        })?;
        println!("rotated in {took:?}");
    }
    assert_eq!(load.verify()?.failed, 0);
    assert_eq!(containers()?, before, "no member was restarted");
    assert_ne!(namespace.field(CLUSTER, ".status.trust.certificatesExpireAt")?, "");

    // Open connections outlive a rotation, so only new ones show that the members trust each other.
    namespace.kubectl(&["delete", "pod", "trusted-s0-1"])?;
    wait::until_true("the restarted member reads", TIMEOUT, || {
        Ok(probe.key(&acme.at_pod(&namespace, "trusted-s0-1")?, "GET", "absent", &[])?.status == 404)
    })?;
    Ok(())
}
