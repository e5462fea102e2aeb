//! Sends signals to a process in a pod. The images have no shell, so a script on the node finds the process by its cgroup.

use std::process::Command;

use anyhow::{Context, Result};

use crate::kubectl;

/// A process in a pod. After the lookup, it can be signalled without the API server.
#[derive(Debug)]
pub struct PodProcess {
    node: String,
    pod_uid: String,
    program: String,
}

impl PodProcess {
    /// Looks up the pod's node and uid.
    pub fn find(namespace: &str, pod: &str, program: &str) -> Result<Self> {
        let field = |path: &str| kubectl::run(&["--namespace", namespace, "get", "pod", pod, "-o", &format!("jsonpath={{{path}}}")]);
        Ok(PodProcess {
            node: field(".spec.nodeName")?,
            pod_uid: field(".metadata.uid")?,
            program: program.to_owned(),
        })
    }

    /// Sends a signal such as `KILL` or `STOP`. Fails unless exactly one process matches.
    pub fn signal(&self, signal: &str) -> Result<()> {
        let PodProcess { node, pod_uid, program } = self;
        // Linux truncates a process name to 15 bytes.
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

/// Runs a shell script on a kind node and returns its output. `KVFLEET_E2E_ENGINE` names the container engine.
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
