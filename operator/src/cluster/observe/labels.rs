//! Repair hints for pods and PVCs that have lost a label. The caches omit them and the operator may not write to them, so a user has to.

use kube::ResourceExt;
use kvfleet_crds::names::Labels;

/// Returns the `kubectl` command that restores the missing labels of `object`, if any. `kind` is the kind as `kubectl` accepts it.
pub fn command_to_restore(kind: &str, object: &impl ResourceExt, expected: &Labels) -> Option<String> {
    let missing = expected.iter().filter(|(key, value)| object.labels().get(*key) != Some(value));
    let missing: Vec<String> = missing.map(|(key, value)| format!("{key}={value}")).collect();
    (!missing.is_empty()).then(|| format!("kubectl label --overwrite {kind} {} {}", object.name_any(), missing.join(" ")))
}
