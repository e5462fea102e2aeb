//! Tells a new cluster from one that was created with smaller default requests, whose quota may have no room for the standard ones.
//!
//! Status and the pod template both record the answer, so it survives a restore without status, and the deletion of the StatefulSet.

use std::collections::BTreeMap;

use kvfleet_crds::cluster::PodDefaults;

use super::Observed;

/// Pod and template annotation: `Standard`. Absent for the minimal defaults.
const ANNOTATION: &str = "kvfleet.dev/pod-defaults";
const STANDARD: &str = "Standard";

/// Returns the defaults of the cluster.
pub fn of(observed: &Observed) -> PodDefaults {
    let of_set = observed.stateful_set.as_ref().map(|set| set.pod_defaults);
    let of_pod = observed.all_members().find_map(|member| Some(member.pod_info.as_ref()?.defaults));
    // This operator records the defaults together with the id, so an id alone is from an earlier release.
    let stored_id = observed.cluster.status.as_ref().and_then(|status| status.cluster_id.as_ref());
    let without_record = if stored_id.is_some() {
        PodDefaults::Minimal
    } else {
        PodDefaults::Standard
    };
    observed.status.pod_defaults.or(of_set).or(of_pod).unwrap_or(without_record)
}

/// Returns the annotation that records `defaults`.
pub fn annotation(defaults: PodDefaults) -> Option<(String, String)> {
    (defaults == PodDefaults::Standard).then(|| (ANNOTATION.to_owned(), STANDARD.to_owned()))
}

/// Reads the annotations of a pod or a template.
pub fn recorded_in(annotations: Option<&BTreeMap<String, String>>) -> PodDefaults {
    match annotations.and_then(|annotations| annotations.get(ANNOTATION)) {
        Some(value) if value == STANDARD => PodDefaults::Standard,
        _ => PodDefaults::Minimal,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use PodDefaults::{Minimal, Standard};
    use serde_json::json;

    use super::*;
    use crate::cluster::fixtures::{observed, pod};

    #[test]
    fn only_a_new_cluster_gets_the_standard_defaults() {
        let lost = json!({});
        let earlier = json!({"clusterId": "c"});
        let recorded = |defaults: &str| json!({"clusterId": "c", "podDefaults": defaults});
        for (status, set, member, expected) in [
            (&lost, None, None, Standard),
            (&earlier, Some(Minimal), Some(Minimal), Minimal),
            (&earlier, None, None, Minimal),
            (&recorded("Minimal"), None, None, Minimal),
            (&recorded("Standard"), None, None, Standard),
            (&lost, Some(Minimal), None, Minimal),
            (&lost, None, Some(Minimal), Minimal),
            (&lost, Some(Standard), None, Standard),
            (&lost, None, Some(Standard), Standard),
        ] {
            let mut observed = observed("{storage: {size: 1Gi}}");
            observed.status = serde_json::from_value(status.clone()).unwrap();
            Arc::make_mut(&mut observed.cluster).status = Some(observed.status.clone());
            if let Some(defaults) = set {
                observed.stateful_set.insert(Default::default()).pod_defaults = defaults;
            }
            if let Some(defaults) = member {
                observed.members[1].pod_info.insert(pod("h")).defaults = defaults;
            }
            assert_eq!(of(&observed), expected, "{status} {set:?} {member:?}");
        }
    }
}
