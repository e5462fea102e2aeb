//! Signals for the process of a pod. Its image holds no shell, so the node sends them: there the process is found by its control group.

use std::process::Command;

use anyhow::{Context, Result};

use crate::kubectl;

/// A program in a pod. Once found, it can be reached without the API server.
#[derive(Debug)]
pub struct PodProcess {
    node: String,
    pod_uid: String,
    program: String,
}

impl PodProcess {
    /// Looks up where the pod runs.
    ///
    /// # Errors
    /// When the pod cannot be read.
    pub fn find(namespace: &str, pod: &str, program: &str) -> Result<Self> {
        let field = |path: &str| kubectl::run(&["--namespace", namespace, "get", "pod", pod, "-o", &format!("jsonpath={{{path}}}")]);
        Ok(PodProcess {
            node: field(".spec.nodeName")?,
            pod_uid: field(".metadata.uid")?,
            program: program.to_owned(),
        })
    }

    /// Sends `KILL`, `STOP` or another signal.
    ///
    /// # Errors
    /// When there is not exactly one such process.
    pub fn signal(&self, signal: &str) -> Result<()> {
        let PodProcess { node, pod_uid, program } = self;
        // Linux keeps 15 bytes of a program's name.
        let script = format!(
            "for p in /proc/[0-9]*; do \
               if [ \"$(cat $p/comm 2> /dev/null)\" = {program:.15} ] && grep -q '{pod_uid}\\|{}' $p/cgroup 2> /dev/null; then kill -s {signal} ${{p#/proc/}} && echo sent; fi; \
             done",
            pod_uid.replace('-', "_")
        );
        let text = on_node(node, &script)?;
        anyhow::ensure!(text.trim() == "sent", "not exactly one {self:?}: `{text}`");
        Ok(())
    }
}

/// Runs a shell script on a kind node and gives its output.
///
/// # Errors
/// When it fails, or `KVFLEET_E2E_ENGINE` does not say what runs the nodes.
pub fn on_node(node: &str, script: &str) -> Result<String> {
    let engine =
        std::env::var("KVFLEET_E2E_ENGINE").context("KVFLEET_E2E_ENGINE is not set: docker or podman, whichever runs the kind nodes")?;
    let output = Command::new(&engine)
        .args(["exec", node, "sh", "-c", script])
        .output()
        .with_context(|| engine.clone())?;
    let errors = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(output.status.success(), "{engine} exec {node}: {errors}");
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
