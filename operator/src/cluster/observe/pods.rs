//! The pods of the members: what matters of one, whether members run at all, and which image.
//!
//! In: pods as the API server has them, and what status recorded. Out: [`SeenPod`], and answers. Absent: what the pods must run.

use std::net::SocketAddr;

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kvfleet_crds::{
    cluster::Formation,
    names::{ANNOTATION_SPEC_HASH, LABEL_ROLE, ROLE_PRIMARY},
};

use super::{
    Observed, SeenPod,
    pod_state::{PodState, never_ran, never_ready},
};
use crate::{cluster::shard::shard, runtime::admin_clients::is_ready};

/// On a pod: it was made from a template that was edited by hand, so it is of no spec, whatever its hash says.
pub const ANNOTATION_EDITED: &str = "kvfleet.dev/edited-template";

pub fn see(pod: &Pod, address: Option<SocketAddr>) -> SeenPod {
    let volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
    let is_edited = pod.annotations().contains_key(ANNOTATION_EDITED);
    SeenPod {
        uid: pod.uid(),
        version: pod.resource_version(),
        created: pod.metadata.creation_timestamp.as_ref().map(|at| at.0),
        deleting: pod.metadata.deletion_timestamp.is_some(),
        force_deleted: pod.metadata.deletion_grace_period_seconds == Some(0),
        state: PodState::of(pod),
        never_ready: never_ready(pod),
        never_ran: never_ran(pod),
        node: pod.spec.as_ref().and_then(|spec| spec.node_name.clone()),
        address,
        ready: is_ready(pod),
        image: pod
            .spec
            .iter()
            .flat_map(|spec| &spec.containers)
            .find_map(|container| container.image.clone()),
        labelled_primary: pod.labels().get(LABEL_ROLE).is_some_and(|role| role == ROLE_PRIMARY),
        spec_hash: pod.annotations().get(ANNOTATION_SPEC_HASH).filter(|_| !is_edited).cloned(),
        config_maps: volumes
            .filter_map(|volume| Some(volume.config_map.as_ref()?.name.clone()))
            .collect(),
    }
}

/// Whether the pod has to be restarted: it was made from another spec than one of this hash, or before the moment that the spec names. One that
/// is still to come asks for nothing yet.
pub fn is_outdated(observed: &Observed, pod: &SeenPod, spec_hash: &str) -> bool {
    let asked = observed.cluster.spec.maintenance.restarted_at.as_ref().map(|at| at.0);
    let is_older = |at| at <= observed.now && pod.created.is_some_and(|created| created < at);
    // A pod that has failed gets another try when the spec changes, also in a field that the hash leaves out.
    let restart = shard(&observed.status).and_then(|shard| shard.rollout.as_ref()?.restarting.as_ref());
    let is_retried = !pod.ready && restart.is_some_and(|restart| restart.uid == pod.uid);
    pod.spec_hash.as_deref() != Some(spec_hash) || asked.is_some_and(is_older) || is_retried
}

/// Whether members run with the Secrets: pods outlive a StatefulSet that is deleted without them. Those that are there before this
/// KvCluster has formed or found its group, without a set, are on their way out with an earlier one.
pub fn has_members(observed: &Observed) -> bool {
    let is_begun = shard(&observed.status).is_some_and(|shard| shard.formation != Formation::Pending);
    observed.has_set || (is_begun && observed.all_members().any(|member| member.seen.is_some()))
}

/// The image that a majority of the ready members run, or ran when there were any; none while no member has ever been ready. It is recorded
/// in status and nowhere else: an annotation goes with its object, and says what was applied, not what came up.
pub fn running_image(observed: &Observed) -> Option<String> {
    let ready = observed
        .members
        .iter()
        .filter_map(|member| member.seen.as_ref())
        .filter(|pod| pod.ready);
    let images: Vec<&str> = ready.filter_map(|pod| pod.image.as_deref()).collect();
    let majority = images
        .iter()
        .find(|image| images.iter().filter(|other| other == image).count() * 2 > images.len());
    let recorded = || shard(&observed.status)?.image.clone();
    majority.map(|image| (*image).to_owned()).or_else(recorded)
}

#[cfg(test)]
mod tests {
    use kvfleet_crds::cluster::ShardStatus;

    use super::*;
    use crate::cluster::fixtures::{observed, pod};

    fn seen(recorded: Option<&str>, pods: [Option<(&str, bool)>; 3]) -> Observed {
        let mut observed = observed("{storage: {size: 1Gi}}");
        observed.status.shards = vec![ShardStatus {
            image: recorded.map(str::to_owned),
            ..ShardStatus::of(0, Formation::Formed)
        }];
        for (member, (image, ready)) in observed
            .members
            .iter_mut()
            .zip(pods)
            .filter_map(|(member, pod)| Some((member, pod?)))
        {
            let mut pod = pod("h");
            (pod.image, pod.ready) = (Some(image.to_owned()), ready);
            member.seen = Some(pod);
        }
        observed
    }

    #[test]
    fn the_image_that_runs_is_that_of_most_ready_members() {
        let (old, new, bad) = (Some(("a:1", true)), Some(("a:2", true)), Some(("a:nope", false)));
        for (recorded, pods, expected) in [
            (None, [None, None, None], None),
            // Applied, and never came up.
            (None, [bad, bad, bad], None),
            (Some("a:1"), [bad, bad, bad], Some("a:1")),
            (Some("a:1"), [None, None, None], Some("a:1")),
            (None, [old, bad, bad], Some("a:1")),
            (Some("a:0"), [old, old, new], Some("a:1")),
            (Some("a:1"), [old, new, new], Some("a:2")),
            // No majority of those that are ready: it stays.
            (Some("a:1"), [old, new, bad], Some("a:1")),
            (Some("a:2"), [old, new, None], Some("a:2")),
        ] {
            assert_eq!(running_image(&seen(recorded, pods)).as_deref(), expected, "{recorded:?} {pods:?}");
        }
    }

    #[test]
    fn a_pod_is_outdated_by_its_spec_or_by_a_moment_that_has_come() {
        let with = |asked: &str, hash: &str| {
            let observed = observed(&format!("{{storage: {{size: 1Gi}}, maintenance: {{{asked}}}}}"));
            let mut pod = pod("h");
            pod.created = Some("2026-01-02T00:00:00Z".parse().unwrap());
            is_outdated(&observed, &pod, hash)
        };
        assert!(!with("", "h"));
        assert!(with("", "other"));
        assert!(!with("restartedAt: '2026-01-01T00:00:00Z'", "h"), "it was made after it");
        assert!(with("restartedAt: '2026-01-03T00:00:00Z'", "h"));
        assert!(!with("restartedAt: '2999-01-01T00:00:00Z'", "h"), "that is to come");
    }

    /// A Secret that members run with is not made a second time.
    #[test]
    fn pods_without_a_set_are_members_unless_they_are_of_an_earlier_kvcluster() {
        let mut observed = observed("{storage: {size: 1Gi}}");
        assert!(!has_members(&observed));
        observed.members[1].seen = Some(pod("h"));
        assert!(!has_members(&observed));
        observed.status.shards = vec![ShardStatus::of(0, Formation::Formed)];
        assert!(has_members(&observed));
        observed.members[1].seen = None;
        assert!(!has_members(&observed));
        observed.has_set = true;
        assert!(has_members(&observed));
    }
}
