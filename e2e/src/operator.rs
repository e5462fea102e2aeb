//! The operator as the chart installs it: which replica is active, and what it has written.

use std::process::Command;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::{chart::NAMESPACE, process::PodProcess};

/// `kubectl` in the operator's namespace.
///
/// # Errors
/// When it fails.
pub fn kubectl(arguments: &[&str]) -> Result<String> {
    crate::kubectl::run(&[&["--namespace", NAMESPACE], arguments].concat())
}

/// The pod that holds the Lease.
///
/// # Errors
/// When none does.
pub fn active() -> Result<String> {
    let holder = kubectl(&["get", "lease", "kvfleet", "-o", "jsonpath={.spec.holderIdentity}"])?;
    anyhow::ensure!(!holder.is_empty(), "no replica holds the lease");
    Ok(holder)
}

/// Sends a signal to a replica.
///
/// # Errors
/// As [`PodProcess::signal`].
pub fn signal(pod: &str, signal: &str) -> Result<()> {
    PodProcess::find(NAMESPACE, pod, "kvfleet-operator")?.signal(signal)
}

/// What one replica, or any, has written in a namespace, by the API server's audit log.
///
/// # Errors
/// When the log cannot be read.
pub fn writes(namespace: &str, replica: Option<&str>) -> Result<Vec<String>> {
    let program = std::env::var("KVFLEET_E2E_AUDIT")
        .context("KVFLEET_E2E_AUDIT is not set: it names the command that prints the API server's audit log")?;
    let output = Command::new(&program).output().with_context(|| program.clone())?;
    anyhow::ensure!(output.status.success(), "{program}: {}", String::from_utf8_lossy(&output.stderr));
    let mut requests = Vec::new();
    for line in String::from_utf8_lossy(&output.stdout).lines() {
        let Ok(event) = serde_json::from_str::<Value>(line) else { continue };
        let text = |path: &str| event.pointer(path).and_then(Value::as_str).unwrap_or_default();
        let write = matches!(text("/verb"), "create" | "update" | "patch" | "delete" | "deletecollection");
        let operator = text("/user/username").starts_with("system:serviceaccount:kvfleet-system:")
            && replica.is_none_or(|pod| text("/user/extra/authentication.kubernetes.io~1pod-name/0") == pod);
        if write && operator && text("/objectRef/namespace") == namespace && text("/stage") == "ResponseComplete" {
            requests.push(["/verb", "/objectRef/resource", "/objectRef/name"].map(text).join(" "));
        }
    }
    Ok(requests)
}
