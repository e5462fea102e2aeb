//! Recognizes the pods, the StatefulSet and the images of release 0.1.0 (docs/internals/adr/0046).
//!
//! Both 0.1.0 and 0.2.0 report the version `0.1.0`, and an image may have any name. So an image counts as 0.1.0 if its members report no
//! feature levels. Status records that as a known image of level [`LEVEL`].

use kube::ResourceExt;
use kvfleet_api::admin::{MemberReport, MemberState};
use kvfleet_crds::{
    KvClusterSpec,
    cluster::KnownImage,
    conditions::{ConditionType, Reason, find},
};
use serde_json::json;

use super::{Member, Observed, pods::template_image};
use crate::{
    cluster::{shard::shard, spec_hash::spec_hash},
    config::split_image,
    hash,
};

/// The `highestLevel` of a recorded image of 0.1.0, which has no feature levels.
pub const LEVEL: u32 = 0;
/// KvCluster annotation: an image reference that the user declares to be a copy of 0.1.0.
pub const ANNOTATION_COPY: &str = "kvfleet.dev/copy-of-0.1.0";

/// Converts the state that operator 0.1.0 left to the current format, so that an unchanged spec restarts no pod and keeps the image.
pub fn translate(observed: &mut Observed) {
    let spec = &observed.cluster.spec;
    let set_image = observed.stateful_set.as_ref().and_then(|set| set.image.clone());
    let applied = observed.stateful_set.as_ref().and_then(|set| set.applied_by_0_1.clone());
    let recorded = shard(&observed.status).and_then(|shard| shard.image.clone());
    for member in &mut observed.members {
        let is_old = applied.is_some() || member.report.as_ref().is_some_and(MemberReport::predates_feature_levels);
        let Some(pod) = member.pod_info.as_mut().filter(|pod| pod.image.is_none()) else {
            continue;
        };
        // Admission may have rewritten the registry of the container's image, or added a digest.
        let written = || [&applied, &recorded, &set_image].into_iter().flatten();
        let mut candidates = written().chain(&pod.container_image);
        if let Some(image) = candidates.find(|image| pod.spec_hash.as_ref() == Some(&spec_hash_of_0_1(spec, image))) {
            pod.spec_hash = Some(spec_hash(&pod_fields_of_0_1(spec), image));
            pod.image = Some(image.clone());
        } else if is_old && let Some(running) = &pod.container_image {
            let same_tag = written().find(|image| split_image(image).1 == split_image(running).1);
            pod.image = Some(same_tag.unwrap_or(running).clone());
        }
    }
    if let (Some(applied), Some(shard)) = (applied, observed.status.shards.first_mut()) {
        let pod_image = observed.members.iter().find_map(|member| member.pod_info.as_ref()?.image.clone());
        shard.image.get_or_insert(pod_image.unwrap_or(applied));
    }
}

/// The value of `kvfleet.dev/spec-hash` as the operator of 0.1.0 computed it.
fn spec_hash_of_0_1(spec: &KvClusterSpec, image: &str) -> String {
    let replication = &spec.replication;
    let fields = json!({
        "image": image,
        "pullSecrets": spec.image.pull_secrets,
        "resources": spec.resources,
        "affinity": spec.affinity,
        "nodeSelector": spec.node_selector,
        "tolerations": spec.tolerations,
        "topologySpreadConstraints": spec.topology_spread_constraints,
        "priorityClassName": spec.priority_class_name,
        "podLabels": spec.pod_labels,
        "podAnnotations": spec.pod_annotations,
        "serviceAccountName": spec.service_account_name,
        "replication": {
            "heartbeatInterval": replication.heartbeat_interval,
            "electionTimeout": replication.election_timeout,
            "maxBatch": replication.max_batch,
            "compressAbove": replication.compress_above,
        },
        "logFormat": spec.logging.format,
    });
    hash::short(fields.to_string().as_bytes())
}

/// Resets the pod fields that were added after 0.1.0, because a pod of that release has none of them.
fn pod_fields_of_0_1(spec: &KvClusterSpec) -> KvClusterSpec {
    let defaults = serde_json::from_value(json!({"storage": {"size": "1Gi"}})).expect("nothing else is required");
    let spec = spec.clone();
    KvClusterSpec {
        image: spec.image,
        resources: spec.resources,
        affinity: spec.affinity,
        node_selector: spec.node_selector,
        tolerations: spec.tolerations,
        topology_spread_constraints: spec.topology_spread_constraints,
        priority_class_name: spec.priority_class_name,
        pod_labels: spec.pod_labels,
        pod_annotations: spec.pod_annotations,
        service_account_name: spec.service_account_name,
        replication: spec.replication,
        logging: spec.logging,
        ..defaults
    }
}

/// The image and the report of each member that holds data.
pub fn reported(observed: &Observed) -> impl Iterator<Item = (&str, &MemberReport)> {
    observed.members.iter().filter_map(|member| {
        let report = member.report.as_ref().filter(|report| report.state != MemberState::Blank)?;
        Some((image_of(observed, member)?, report))
    })
}

/// Whether the image is 0.1.0. Member reports take precedence over status, and status over a declared or presumed image.
pub fn is_image(observed: &Observed, image: &str) -> bool {
    let with_image = reported(observed).filter(|(running, _)| *running == image);
    let by_reports = with_image.map(|(_, report)| report.predates_feature_levels()).max();
    let by_record = || Some(known_images(observed).iter().find(|known| known.image == image)?.highest_level == LEVEL);
    by_reports.or_else(by_record).unwrap_or_else(|| {
        let is_declared = observed
            .cluster
            .annotations()
            .get(ANNOTATION_COPY)
            .is_some_and(|copy| copy == image);
        is_declared || inherited_image(observed) == Some(image)
    })
}

/// Returns the image that operator 0.1.0 ran. It is presumed to be 0.1.0 until a member reports, because all members may be down during the
/// operator upgrade.
pub fn inherited_image(observed: &Observed) -> Option<&str> {
    observed.stateful_set.as_ref()?.applied_by_0_1.as_ref()?;
    shard(&observed.status)?.image.as_deref()
}

/// Returns the 0.1.0 image that members run, or that the StatefulSet may start at any time. `None` once hibernation has stopped all
/// members.
pub fn image_in_use(observed: &Observed) -> Option<&str> {
    let pod_images = || observed.members.iter().filter_map(|member| image_of(observed, member));
    let set_image = observed.stateful_set.as_ref().and_then(|set| set.image.as_deref());
    let set_image = set_image.filter(|image| is_image(observed, image));
    match pod_images().find(|image| is_image(observed, image)) {
        Some(pod_image) => set_image.or(Some(pod_image)),
        None if pod_images().next().is_none() && !is_hibernated(observed) => set_image,
        None => None,
    }
}

/// Returns the pods that run a newer version beside 0.1.0 members, which they cannot communicate with.
pub fn migrated_too_early(observed: &Observed) -> Vec<&str> {
    let (old, newer): (Vec<_>, Vec<_>) = reported(observed).partition(|(_, report)| report.predates_feature_levels());
    if old.is_empty() {
        return Vec::new();
    }
    newer.into_iter().map(|(_, report)| report.name.as_str()).collect()
}

/// Also checks status, because the caches may not show yet that the members were woken.
fn is_hibernated(observed: &Observed) -> bool {
    let available = find(&observed.status.conditions, ConditionType::AVAILABLE);
    available.is_some_and(|available| available.reason == Reason::HIBERNATED.as_str())
        && observed.stateful_set.as_ref().is_none_or(|set| set.replicas == 0)
        && observed.members.iter().all(|member| member.pod_info.is_none())
}

fn known_images(observed: &Observed) -> &[KnownImage] {
    let rollout = shard(&observed.status).and_then(|shard| shard.rollout.as_ref());
    rollout.map_or(&[], |rollout| &rollout.images)
}

fn image_of<'a>(observed: &'a Observed, member: &'a Member) -> Option<&'a str> {
    template_image(observed, member.pod_info.as_ref()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::fixtures::cluster;

    /// The specs and hashes come from the snapshot tests of operator 0.1.0.
    #[test]
    fn hash_matches_release_0_1() {
        let smallest = cluster("{storage: {size: 1Gi}}").spec;
        assert_eq!(spec_hash_of_0_1(&smallest, "example.org/kvnode:1.0.0"), "6bfda662b9927f38");
        let everything = cluster(
            "{image: {pullSecrets: [{name: registry}]}, storage: {size: 10Gi}, resources: {requests: {cpu: 500m}, limits: {memory: 1Gi}}, \
             nodeSelector: {disk: nvme}, tolerations: [{key: storage, operator: Exists}], priorityClassName: high, \
             podLabels: {team: storage}, podAnnotations: {note: hello}, serviceAccountName: own, logging: {format: text}, \
             replication: {heartbeatInterval: 100ms, electionTimeout: 1s, maxBatch: 64, compressAbove: 64Ki}}",
        );
        assert_eq!(spec_hash_of_0_1(&everything.spec, "mine/kvnode:2"), "a068438989ac92cb");
        assert_eq!(
            spec_hash(&pod_fields_of_0_1(&everything.spec), "image"),
            spec_hash(&everything.spec, "image")
        );
    }
}
