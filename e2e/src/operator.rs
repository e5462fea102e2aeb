//! Access to the installed operator: its active replica, and its writes to the API server.

use std::process::Command;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::process::PodProcess;

pub const NAMESPACE: &str = "kvfleet-system";
/// The `kubectl` flag that selects the operator's pods.
pub const PODS: &str = "--selector=app.kubernetes.io/name=kvfleet-operator";

/// Runs `kubectl` in the operator's namespace.
pub fn kubectl(arguments: &[&str]) -> Result<String> {
    crate::kubectl::run(&[&["--namespace", NAMESPACE], arguments].concat())
}

/// Returns the name of the pod that holds the Lease.
pub fn active() -> Result<String> {
    let holder = kubectl(&["get", "lease", "kvfleet", "-o", "jsonpath={.spec.holderIdentity}"])?;
    anyhow::ensure!(!holder.is_empty(), "no replica holds the lease");
    Ok(holder)
}

/// Sends a signal to a replica.
pub fn signal(pod: &str, signal: &str) -> Result<()> {
    PodProcess::find(NAMESPACE, pod, "kvfleet-operator")?.signal(signal)
}

/// Returns the writes of one replica, or of all, in a namespace, according to the API server's audit log.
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
