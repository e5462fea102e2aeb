//! Reads, writes, ServiceAccount tokens and failover work without the operator. This is a separate test binary because it stops the
//! operator for all namespaces.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, missing_docs)]

use std::time::Duration;

use anyhow::Result;
use kvfleet_e2e::{
    manifest,
    namespace::Namespace,
    operator,
    probe::{self, Bearer, Credentials, Probe},
    wait,
};

const OPERATOR: &str = "deployment/kvfleet";

/// Scales the operator back up on drop, even if the test fails.
struct RestoreOperator;

impl Drop for RestoreOperator {
    fn drop(&mut self) {
        let scaled = operator::kubectl(&["scale", OPERATOR, "--replicas=2"]);
        let ready = operator::kubectl(&["rollout", "status", OPERATOR, "--timeout=60s"]);
        if let Err(error) = scaled.and(ready) {
            eprintln!("cannot restore the operator: {error:#}");
        }
    }
}

#[test]
fn the_fleet_serves_and_fails_over_without_its_operator() -> Result<()> {
    let namespace = Namespace::new("alone")?;
    let grants = "  grants: [{name: web, serviceAccount: web, rules: [{scopes: [read]}]}]";
    namespace.apply(&manifest::store("alone", 3, grants))?;
    namespace.store_ready("alone")?;
    let probe = Probe::start_with_account(&namespace, "alone")?;
    let acme = Credentials::of(&namespace, "acme")?;
    let primary = namespace.primary("alone")?;
    {
        let _restore = RestoreOperator;
        operator::kubectl(&["scale", OPERATOR, "--replicas=0"])?;
        operator::kubectl(&["wait", "--for=delete", "--timeout=60s", "pods", operator::PODS])?;
        let load = probe.load(&acme, "alone", 8, probe::UNTIL_ENDED)?;
        // Returns when the primary has exited.
        namespace.kubectl(&["delete", "pod", &primary])?;
        load.verify()?;
        assert_eq!(probe.key(&acme, "PUT", "k", &["--body", "x"])?.status, 201);
        assert_eq!(probe.key(&acme, "GET", "k", &[])?.body, "x");
        let as_account = probe.curl(Bearer::ServiceAccount, "GET", &format!("{}/keys/k", acme.endpoint), "")?;
        assert_eq!(as_account.body, "x", "{as_account:?}");
    }
    // The restarted operator observes the current leader, so status and the role label agree.
    wait::until_true("status and the role label name one primary", Duration::from_secs(30), || {
        Ok(namespace.field_of_pods("kvfleet.dev/role=primary", ".metadata.name")? == namespace.primary("alone")?)
    })?;
    namespace.ready("kvcluster/alone")?;
    Ok(())
}
