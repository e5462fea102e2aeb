//! Extracts a [`PodInfo`] from a member's pod, and derives which image runs and which pods are outdated.

use std::net::SocketAddr;

use k8s_openapi::api::core::v1::{Pod, PodSpec};
use kube::ResourceExt;
use kvfleet_crds::{
    cluster::Formation,
    names::{ANNOTATION_SPEC_HASH, LABEL_ROLE, NODE_APPLICATION, ROLE_PRIMARY},
};

use super::{
    Observed, PodInfo, claims, pod_defaults,
    pod_state::{PodState, has_stale_restore_container, is_filling, never_ran, never_ready, started},
};
use crate::{
    cluster::{shard::shard, spec_hash::spec_hash},
    runtime::admin_clients::is_ready,
};

/// Pod annotation: the pod was created from a manually edited template, so it matches no spec, whatever its hash.
pub const ANNOTATION_EDITED: &str = "kvfleet.dev/edited-template";
/// Pod and template annotation: the image as the operator wrote it, before admission.
pub const ANNOTATION_IMAGE: &str = "kvfleet.dev/image";
/// Pod and template annotation: `resources` and `replication` in the spec's notation. Absent if both are the defaults.
pub const ANNOTATION_AMOUNTS: &str = "kvfleet.dev/amounts";
/// Pod annotation: `kubectl rollout restart` has requested a restart.
pub const ANNOTATION_RESTART: &str = "kvfleet.dev/restart-requested";

pub fn pod_info(pod: &Pod, address: Option<SocketAddr>) -> PodInfo {
    let volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
    let is_edited = pod.annotations().contains_key(ANNOTATION_EDITED);
    PodInfo {
        uid: pod.uid(),
        resource_version: pod.resource_version(),
        created: pod.metadata.creation_timestamp.as_ref().map(|at| at.0),
        started: started(pod),
        deleting: pod.metadata.deletion_timestamp.is_some(),
        force_deleted: pod.metadata.deletion_grace_period_seconds == Some(0),
        state: PodState::of(pod),
        never_ready: never_ready(pod),
        never_ran: never_ran(pod),
        filling: is_filling(pod),
        stale_restore_container: has_stale_restore_container(pod),
        node: pod.spec.as_ref().and_then(|spec| spec.node_name.clone()),
        address,
        ready: is_ready(pod),
        image: pod.annotations().get(ANNOTATION_IMAGE).cloned(),
        container_image: pod.spec.as_ref().and_then(container_image),
        amounts: pod.annotations().get(ANNOTATION_AMOUNTS).cloned(),
        defaults: pod_defaults::recorded_in(Some(pod.annotations())),
        restart_requested: pod.annotations().contains_key(ANNOTATION_RESTART),
        labelled_primary: pod.labels().get(LABEL_ROLE).is_some_and(|role| role == ROLE_PRIMARY),
        spec_hash: pod.annotations().get(ANNOTATION_SPEC_HASH).filter(|_| !is_edited).cloned(),
        config_maps: volumes
            .filter_map(|volume| Some(volume.config_map.as_ref()?.name.clone()))
            .collect(),
    }
}

/// Returns the image of the member's container. It is found by name, because admission may have injected sidecars.
pub fn container_image(spec: &PodSpec) -> Option<String> {
    let member = spec.containers.iter().find(|container| container.name == NODE_APPLICATION);
    member?.image.clone()
}

/// Returns the image of the template that a pod was created from. Without the annotation, an image counts only if it produces the pod's
/// hash.
pub fn template_image<'a>(observed: &'a Observed, pod: &'a PodInfo) -> Option<&'a str> {
    if let Some(image) = &pod.image {
        return Some(image);
    }
    let hash = pod.spec_hash.as_ref()?;
    let status = shard(&observed.status);
    let last_good = status.and_then(|status| status.rollout.as_ref()?.last_good.as_ref());
    if let Some(good) = last_good.filter(|good| good.hash == *hash) {
        return Some(&good.image);
    }
    let candidates = [
        pod.container_image.as_deref(),
        observed.stateful_set.as_ref().and_then(|set| set.image.as_deref()),
        status.and_then(|status| status.image.as_deref()),
    ];
    let mut candidates = candidates.into_iter().flatten();
    candidates.find(|image| spec_hash(&observed.cluster.spec, image) == *hash)
}

/// Whether the pod must be restarted: its spec hash differs, a restart was requested, or it predates `maintenance.restartedAt`. A time in
/// the future has no effect yet. A pod whose volume is being filled counts only afterwards, and then needs a restart to lose the init
/// container of its restore.
pub fn is_outdated(observed: &Observed, pod: &PodInfo, spec_hash: &str) -> bool {
    if pod.filling {
        return false;
    }
    let spec = &observed.cluster.spec;
    let has_only_copy = pod.ready && spec.storage.is_in_memory() && spec.replicas == 1;
    if pod.stale_restore_container && !has_only_copy {
        return true;
    }

    let restarted_at = observed.cluster.spec.maintenance.restarted_at.as_ref().map(|at| at.0);
    let is_older = |at| at <= observed.now && pod.created.is_some_and(|created| created < at);
    // A failed pod is retried after any spec change, even in a field that the hash omits.
    let restart = shard(&observed.status).and_then(|shard| shard.rollout.as_ref()?.restarting.as_ref());
    let is_retried = !pod.ready && restart.is_some_and(|restart| restart.uid == pod.uid);
    pod.spec_hash.as_deref() != Some(spec_hash) || restarted_at.is_some_and(is_older) || is_retried || pod.restart_requested
}

/// Whether any members use the Secrets. Pods outlive a StatefulSet that is deleted with orphaning. But pods without a StatefulSet, before
/// this KvCluster has formed or found its group, belong to an earlier KvCluster and are about to be deleted.
pub fn has_members(observed: &Observed) -> bool {
    let has_formation = shard(&observed.status).is_some_and(|shard| shard.formation != Formation::Pending);
    observed.has_stateful_set || (has_formation && observed.all_members().any(|member| member.pod_info.is_some()))
}

/// Returns the image of a majority of the ready members, or else the last recorded one. `None` until a member has been ready. Status
/// records it, because the StatefulSet may be deleted, and shows what was applied and not what started.
pub fn running_image(observed: &Observed) -> Option<String> {
    let ready = observed
        .members
        .iter()
        .filter_map(|member| member.pod_info.as_ref())
        .filter(|pod| pod.ready);
    let images: Vec<Option<&str>> = ready.map(|pod| template_image(observed, pod)).collect();
    let majority = images
        .iter()
        .find(|image| images.iter().filter(|other| other == image).count() * 2 > images.len());
    let recorded = || shard(&observed.status)?.image.clone();
    // The operator of 0.1.0 recorded the image only in the StatefulSet.
    let of_0_1 = || observed.stateful_set.as_ref()?.applied_by_0_1.clone();
    majority
        .and_then(|image| image.map(str::to_owned))
        .or_else(recorded)
        .or_else(of_0_1)
}

/// Recovers the image of a restored cluster, which has no status and no ready pods yet.
///
/// Returns the image of a pod that was restored together with formed volumes, so that a restore is neither an upgrade nor a downgrade.
/// Returns `None` after an edit of the spec, because the pods may then have a tag that never started.
pub fn restored_image(observed: &Observed) -> Option<String> {
    if observed.cluster.metadata.generation != Some(1) || claims::formed(observed).is_empty() {
        return None;
    }
    let mut pods = observed.members.iter().filter_map(|member| member.pod_info.as_ref());
    template_image(observed, pods.find(|pod| !pod.deleting)?).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kvfleet_crds::cluster::{ShardStatus, Template};

    use super::*;
    use crate::cluster::{
        fixtures::{claim, config, observed, pod},
        spec_hash::spec_hash,
        validate::validate,
    };

    fn observed_with(recorded: Option<&str>, pods: [Option<(&str, bool)>; 3]) -> Observed {
        let mut observed = observed("{storage: {size: 1Gi}}");
        observed.status.shards = vec![ShardStatus {
            image: recorded.map(str::to_owned),
            ..ShardStatus::new(0, Formation::Formed)
        }];
        for (member, (image, ready)) in observed
            .members
            .iter_mut()
            .zip(pods)
            .filter_map(|(member, pod)| Some((member, pod?)))
        {
            let mut pod = pod("h");
            pod.image = Some(image.to_owned());
            pod.ready = ready;
            member.pod_info = Some(pod);
        }
        observed
    }

    #[test]
    fn running_image_is_that_of_majority_of_ready_members() {
        let old = Some(("a:1", true));
        let new = Some(("a:2", true));
        let bad = Some(("a:nope", false));
        for (recorded, pods, expected) in [
            (None, [None, None, None], None),
            // The image was applied, but never started.
            (None, [bad, bad, bad], None),
            (Some("a:1"), [bad, bad, bad], Some("a:1")),
            (Some("a:1"), [None, None, None], Some("a:1")),
            (None, [old, bad, bad], Some("a:1")),
            (Some("a:0"), [old, old, new], Some("a:1")),
            (Some("a:1"), [old, new, new], Some("a:2")),
            // Without a majority among the ready members, the recorded image stays.
            (Some("a:1"), [old, new, bad], Some("a:1")),
            (Some("a:2"), [old, new, None], Some("a:2")),
        ] {
            assert_eq!(
                running_image(&observed_with(recorded, pods)).as_deref(),
                expected,
                "{recorded:?} {pods:?}"
            );
        }
    }

    #[test]
    fn running_image_ignores_admission_rewrite() {
        let original = "example.org/kvnode:0.9.0";
        let hash = spec_hash(&observed("{storage: {size: 1Gi}}").cluster.spec, original);
        let admitted = |annotations: &str, image: &str| {
            let pod = format!(
                "{{metadata: {{annotations: {{kvfleet.dev/spec-hash: '{hash}', {annotations}}}}}, \
                 spec: {{containers: [{{name: proxy, image: 'proxy:1'}}, {{name: kvnode, image: '{image}'}}]}}, \
                 status: {{conditions: [{{type: Ready, status: 'True'}}]}}}}"
            );
            let mut observed = observed_with(None, [None; 3]);
            for member in &mut observed.members {
                member.pod_info = Some(pod_info(&serde_yaml::from_str(&pod).unwrap(), None));
            }
            observed
        };
        let rewritten = "mirror.example/kvnode:0.9.0@sha256:ab";
        let annotated = admitted(&format!("{ANNOTATION_IMAGE}: '{original}'"), rewritten);
        assert_eq!(running_image(&annotated).as_deref(), Some(original));

        // Pods of an operator release that wrote no annotation.
        assert_eq!(running_image(&admitted("", original)).as_deref(), Some(original));
        let mut observed = admitted("", rewritten);
        assert_eq!(running_image(&observed), None);
        observed.status.shards[0].image = Some(rewritten.to_owned());
        observed.stateful_set.insert(Default::default()).image = Some(original.to_owned());
        assert_eq!(running_image(&observed).as_deref(), Some(original));
        observed.stateful_set = None;
        observed.status.shards[0].rollout.insert(Default::default()).last_good = Some(Template {
            hash: hash.clone(),
            image: original.to_owned(),
            pull_policy: String::new(),
            fields: String::new(),
        });
        assert_eq!(running_image(&observed).as_deref(), Some(original));
    }

    #[test]
    fn pod_is_outdated_by_spec_hash_or_past_restarted_at() {
        let with = |restarted_at: &str, hash: &str| {
            let observed = observed(&format!("{{storage: {{size: 1Gi}}, maintenance: {{{restarted_at}}}}}"));
            let mut pod = pod("h");
            pod.created = Some("2026-01-02T00:00:00Z".parse().unwrap());
            is_outdated(&observed, &pod, hash)
        };
        assert!(!with("", "h"));
        assert!(with("", "other"));
        assert!(!with("restartedAt: '2026-01-01T00:00:00Z'", "h"), "the pod was created later");
        assert!(with("restartedAt: '2026-01-03T00:00:00Z'", "h"));
        assert!(!with("restartedAt: '2999-01-01T00:00:00Z'", "h"), "the time is in the future");
    }

    #[test]
    fn restored_pod_is_filling_until_it_has_run_and_then_outdated() {
        let observed = observed("{storage: {size: 1Gi}}");
        let initializing = "state: {waiting: {reason: PodInitializing}}";
        let rebooted = format!("{initializing}, lastState: {{terminated: {{exitCode: 255}}}}");
        for (init, state, filling, outdated) in [
            ("restore-wait", initializing, true, false),
            ("restore-wait", "state: {running: {}}", false, true),
            ("restore-wait", rebooted.as_str(), false, true),
            ("injected", rebooted.as_str(), false, false),
        ] {
            let pod = format!(
                "{{metadata: {{annotations: {{{ANNOTATION_SPEC_HASH}: h}}}}, spec: {{containers: [], initContainers: [{{name: {init}}}]}}, \
                 status: {{containerStatuses: [{{name: kvnode, image: i, imageID: '', ready: false, restartCount: 0, {state}}}]}}}}"
            );
            let info = pod_info(&serde_yaml::from_str(&pod).unwrap(), None);
            assert_eq!(
                (info.filling, is_outdated(&observed, &info, "h")),
                (filling, outdated),
                "{init} {state}"
            );
        }
    }

    #[test]
    fn restored_pod_with_the_only_copy_in_memory_stays_while_it_is_ready() {
        for (replicas, ready, outdated) in [(1, true, false), (1, false, true), (3, true, true)] {
            let observed = observed(&format!("{{replicas: {replicas}, storage: {{engine: memory, size: 1Gi}}}}"));
            let mut pod = pod("h");
            pod.stale_restore_container = true;
            pod.ready = ready;
            assert_eq!(is_outdated(&observed, &pod, "h"), outdated, "{replicas} {ready}");
        }
    }

    /// Guards against regenerating a Secret that members use.
    #[test]
    fn orphaned_pods_are_members_unless_of_earlier_cluster() {
        let mut observed = observed("{storage: {size: 1Gi}}");
        assert!(!has_members(&observed));
        observed.members[1].pod_info = Some(pod("h"));
        assert!(!has_members(&observed));
        observed.status.shards = vec![ShardStatus::new(0, Formation::Formed)];
        assert!(has_members(&observed));
        observed.members[1].pod_info = None;
        assert!(!has_members(&observed));
        observed.has_stateful_set = true;
        assert!(has_members(&observed));
    }

    #[test]
    fn unannotated_pod_gives_its_image_unless_admission_rewrote_it() {
        let old = "example.org/kvnode:0.9.0";
        for (in_container, expected) in [(old, Some(old)), ("mirror.example/kvnode:0.9.0", None)] {
            let mut observed = observed("{storage: {size: 1Gi}}");
            observed.claims = vec![claim("data-prod-s0-0", Some("id"), true)];
            let mut pod = pod(&spec_hash(&observed.cluster.spec, old));
            pod.container_image = Some(in_container.to_owned());
            observed.members[0].pod_info = Some(pod);
            assert_eq!(restored_image(&observed).as_deref(), expected);
        }
    }

    #[test]
    fn restored_cluster_keeps_image_of_its_pods() {
        for (generation, is_formed, tag) in [(1, true, "0.9.0"), (2, true, "1.0.0"), (1, false, "1.0.0")] {
            let mut observed = observed("{storage: {size: 1Gi}}");
            Arc::make_mut(&mut observed.cluster).metadata.generation = Some(generation);
            observed.claims = vec![claim("data-prod-s0-0", Some("id"), is_formed)];
            let mut pod = pod("h");
            pod.image = Some("example.org/kvnode:0.9.0".to_owned());
            pod.ready = false;
            observed.members[0].pod_info = Some(pod);
            assert_eq!(validate(&observed, &config()).unwrap().image, format!("example.org/kvnode:{tag}"));
        }
    }
}
