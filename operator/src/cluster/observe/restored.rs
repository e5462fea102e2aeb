//! Recovers the image of a restored cluster, which has no status and no ready pods yet.

use super::{Observed, claims, pods::template_image};

/// Returns the image of a pod that was restored together with formed volumes, so that a restore is neither an upgrade nor a downgrade.
/// Returns `None` after an edit of the spec, because the pods may then have a tag that never started.
pub fn image(observed: &Observed) -> Option<String> {
    if observed.cluster.metadata.generation != Some(1) || claims::formed(observed).is_empty() {
        return None;
    }
    let mut pods = observed.members.iter().filter_map(|member| member.pod_info.as_ref());
    template_image(observed, pods.find(|pod| !pod.deleting)?).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use crate::cluster::{
        fixtures::{claim, config, observed, pod},
        spec_hash::spec_hash,
        validate::validate,
    };

    #[test]
    fn unannotated_pod_gives_its_image_unless_admission_rewrote_it() {
        let old = "example.org/kvnode:0.9.0";
        for (in_container, expected) in [(old, Some(old)), ("mirror.example/kvnode:0.9.0", None)] {
            let mut observed = observed("{storage: {size: 1Gi}}");
            observed.claims = vec![claim("data-prod-s0-0", Some("id"), true)];
            let mut pod = pod(&spec_hash(&observed.cluster.spec, old));
            pod.container_image = Some(in_container.to_owned());
            observed.members[0].pod_info = Some(pod);
            assert_eq!(super::image(&observed).as_deref(), expected);
        }
    }

    #[test]
    fn restored_cluster_keeps_image_of_its_pods() {
        for (generation, is_formed, tag) in [(1, true, "0.9.0"), (2, true, "1.0.0"), (1, false, "1.0.0")] {
            let mut observed = observed("{storage: {size: 1Gi}}");
            Arc::make_mut(&mut observed.cluster).metadata.generation = Some(generation);
            observed.claims = vec![claim("data-prod-s0-0", Some("id"), is_formed)];
            let mut pod = pod("h");
            (pod.image, pod.ready) = (Some("example.org/kvnode:0.9.0".to_owned()), false);
            observed.members[0].pod_info = Some(pod);
            assert_eq!(validate(&observed, &config()).unwrap().image, format!("example.org/kvnode:{tag}"));
        }
    }
}
