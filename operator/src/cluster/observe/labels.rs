//! Pods and claims that have lost a label. No cache shows them, and the operator may not write to them, so a person is told what to do.

use kube::ResourceExt;
use kvfleet_crds::names::Labels;

/// The command that gives `object` the labels that it lacks, if it lacks any. `kind` is as kubectl takes it.
pub fn command_to_restore(kind: &str, object: &impl ResourceExt, expected: &Labels) -> Option<String> {
    let missing = expected.iter().filter(|(key, value)| object.labels().get(*key) != Some(value));
    let missing: Vec<String> = missing.map(|(key, value)| format!("{key}={value}")).collect();
    (!missing.is_empty()).then(|| format!("kubectl label --overwrite {kind} {} {}", object.name_any(), missing.join(" ")))
}
