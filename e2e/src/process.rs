//! Signals and measures a process in a pod. The images have no shell, so a script on the node finds the process by its cgroup.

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

#[derive(Clone, Copy, Debug)]
pub struct ProcessUsage {
    /// Resident anonymous memory. Mapped files are excluded, because the kernel loads and evicts their pages at any time.
    pub memory_kib: u64,
    pub descriptors: u64,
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
        let text = self.run(&format!("kill -s {signal} ${{p#/proc/}} && echo sent"))?;
        anyhow::ensure!(text.trim() == "sent", "not exactly one {self:?}: `{text}`");
        Ok(())
    }

    /// Returns the process id and the current usage. Fails unless exactly one process matches.
    pub fn usage(&self) -> Result<(u64, ProcessUsage)> {
        let text = self.run("set -- $p/fd/*; echo ${p#/proc/} $(grep RssAnon $p/status) $#")?;
        let numbers: Vec<u64> = text.split_whitespace().filter_map(|word| word.parse().ok()).collect();
        match numbers[..] {
            // The pattern of a directory that cannot be read counts as one entry.
            [pid, memory_kib, descriptors] if descriptors > 1 => Ok((pid, ProcessUsage { memory_kib, descriptors })),
            _ => anyhow::bail!("not exactly one readable {self:?}: `{text}`"),
        }
    }

    /// Runs a shell command for each matching process, with its directory in `/proc` as `$p`.
    fn run(&self, command: &str) -> Result<String> {
        let PodProcess { node, pod_uid, program } = self;
        // Linux truncates a process name to 15 bytes.
        let script = format!(
            "for p in /proc/[0-9]*; do \
               if [ \"$(cat $p/comm 2> /dev/null)\" = {program:.15} ] && grep -q '{pod_uid}\\|{}' $p/cgroup 2> /dev/null; then {command}; fi; \
             done",
            pod_uid.replace('-', "_")
        );
        on_node(node, &script)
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
