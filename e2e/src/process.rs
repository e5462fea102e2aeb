//! Signals for the process of a pod. Its image holds no shell, so the node sends them: there the process is found by its control group.

use std::process::Command;

use anyhow::{Context, Result};

use crate::kubectl;

/// Sends `KILL`, `STOP` or another signal to the process of this program. Linux keeps 15 bytes of a program's name.
///
/// # Errors
/// When there is not exactly one such process, or `KVFLEET_E2E_ENGINE` does not say what runs the nodes.
pub fn signal(namespace: &str, pod: &str, program: &str, signal: &str) -> Result<()> {
    let field = |path: &str| kubectl::run(&["--namespace", namespace, "get", "pod", pod, "-o", &format!("jsonpath={{{path}}}")]);
    let node = field(".spec.nodeName")?;
    let uid = field(".metadata.uid")?;
    let script = format!(
        "for p in /proc/[0-9]*; do \
               if [ \"$(cat $p/comm 2> /dev/null)\" = {program:.15} ] && grep -q '{uid}\\|{}' $p/cgroup 2> /dev/null; then kill -s {signal} ${{p#/proc/}} && echo sent; fi; \
             done",
        uid.replace('-', "_")
    );
    let engine =
        std::env::var("KVFLEET_E2E_ENGINE").context("KVFLEET_E2E_ENGINE is not set: docker or podman, whichever runs the kind nodes")?;
    let output = Command::new(&engine)
        .args(["exec", &node, "sh", "-c", &script])
        .output()
        .with_context(|| engine.clone())?;
    let text = String::from_utf8_lossy(&output.stdout);
    anyhow::ensure!(
        text.trim() == "sent",
        "{engine} exec {node}: `{text}` {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}
