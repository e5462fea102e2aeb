//! Compatibility with tools that wait for resources. Helm's `--wait` uses kstatus, as Flux does.

use std::process::{Command, Output};

use anyhow::{Context, Result};
use kvfleet_e2e::{kubectl, manifest, namespace::Namespace};

/// Installs or upgrades a release that holds just this manifest, and waits for it.
fn install_release(namespace: &Namespace, manifest: &str, timeout: &str) -> Result<Output> {
    let chart = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/chart");
    let mut helm = Command::new("helm");
    helm.args(["upgrade", "--install", "store", chart, "--wait", "--timeout", timeout]);
    helm.args(["--kubeconfig", &kubectl::kubeconfig()?, "--namespace", &namespace.name]);
    helm.args(["--set-literal", &format!("manifest={manifest}")]);
    helm.output().context("helm cannot be started")
}

#[test]
fn helm_wait_succeeds_when_ready_and_fails_when_stalled() -> Result<()> {
    let namespace = Namespace::new("gitops")?;
    let store = manifest::store("gitops", 1, "");
    let installed = install_release(&namespace, &store, "120s")?;
    assert!(installed.status.success(), "{}", String::from_utf8_lossy(&installed.stderr));
    for object in ["kvcluster/gitops", "tenant/acme"] {
        assert!(namespace.condition(object, "Ready", "True")?, "Helm did not wait for {object}");
    }
    let row = namespace.kubectl(&["get", "kvcluster", "gitops", "--no-headers"])?;
    assert!(row.contains(" 1/1 ") && row.contains(" Ready "), "{row}");

    let duplicate = manifest::tenant("rival", "gitops", "  tenantName: acme");
    let upgraded = install_release(&namespace, &format!("{store}---\n{duplicate}"), "15s")?;
    let stderr = String::from_utf8_lossy(&upgraded.stderr);
    assert!(
        !upgraded.status.success() && stderr.contains("rival") && stderr.contains("Failed"),
        "{stderr}"
    );
    Ok(())
}
