//! Pods and claims that have lost a label. No cache shows them, and the operator may not write to them, so a person is told what to do.

use kube::ResourceExt;
use kvfleet_crds::names::Labels;

/// The command that gives `object` the labels that it lacks, if it lacks any. `kind` is as kubectl takes it.
pub fn command_to_restore(kind: &str, object: &impl ResourceExt, wanted: &Labels) -> Option<String> {
    let lost = wanted.iter().filter(|(key, value)| object.labels().get(*key) != Some(value));
    let lost: Vec<String> = lost.map(|(key, value)| format!("{key}={value}")).collect();
    (!lost.is_empty()).then(|| format!("kubectl label --overwrite {kind} {} {}", object.name_any(), lost.join(" ")))
}
