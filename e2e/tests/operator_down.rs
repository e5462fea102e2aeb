//! Reads, writes, ServiceAccount tokens and failover work without the operator. This is a separate test binary because it stops the
//! operator for all namespaces.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, missing_docs)]

use std::time::Duration;

use anyhow::Result;
use kvfleet_e2e::{
    kubectl, manifest,
    namespace::Namespace,
    probe::{self, Bearer, Credentials, Probe},
    wait,
};

const OPERATOR: &str = "deployment/kvfleet";

/// Scales the operator back up on drop, even if the test fails.
struct RestoreOperator;

impl Drop for RestoreOperator {
    fn drop(&mut self) {
        let scaled = kubectl::run(&["--namespace", "kvfleet-system", "scale", OPERATOR, "--replicas=2"]);
        let ready = kubectl::run(&["--namespace", "kvfleet-system", "rollout", "status", OPERATOR, "--timeout=60s"]);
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
    namespace.ready("kvcluster/alone")?;
    namespace.ready("tenant/acme")?;
    let (probe, acme) = (
        Probe::start_with_account(&namespace, "alone")?,
        Credentials::of(&namespace, "acme")?,
    );
    let primary = namespace.primary("alone")?;
    {
        let _restore = RestoreOperator;
        kubectl::run(&["--namespace", "kvfleet-system", "scale", OPERATOR, "--replicas=0"])?;
        let operator_pods = ["pods", "-l", "app.kubernetes.io/name=kvfleet-operator"];
        let wait_deleted = ["--namespace", "kvfleet-system", "wait", "--for=delete", "--timeout=60s"];
        kubectl::run(&[&wait_deleted[..], &operator_pods].concat())?;
        let mut load = probe.load(&acme, "alone", 8, probe::UNTIL_ENDED)?;
        // Returns when the primary has exited.
        namespace.kubectl(&["delete", "pod", &primary])?;
        load.end();
        let report = load.report()?;
        println!("without an operator: {report:?}");
        report.assert_consistent();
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
