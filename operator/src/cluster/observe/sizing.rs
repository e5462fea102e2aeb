//! Computes the size of the StatefulSet from status, the PVCs and the members' reports. A pod is removed only after its member has left the
//! group.

use kvfleet_api::admin::MemberInfo;
use kvfleet_crds::{KvCluster, KvClusterStatus, cluster::Formation, names::ClusterNames};

use super::{
    Claim, Member, Observed, claims, hibernation,
    members::{membership, primary},
};
use crate::cluster::shard::{MAX_PODS, replicas, shard};

/// Returns the previously decided number of pods, and the number of slots to observe. `existing` is the highest pod ordinal plus one.
pub fn size_and_slots(
    cluster: &KvCluster,
    status: &KvClusterStatus,
    names: &ClusterNames,
    claims: &[Claim],
    set_size: Option<u32>,
    existing: u32,
) -> (u32, u32) {
    let (replicas, shard) = (replicas(cluster), shard(status));
    match shard.map(|shard| shard.formation).unwrap_or_default() {
        Formation::Pending => {
            // The group of an earlier, larger KvCluster may need all its volumes. If the PVCs disagree, `validate` reports it.
            let id = claims::infer_cluster_id(names, status.cluster_id.as_deref(), claims, replicas)
                .ok()
                .flatten();
            let size = replicas.max(claims::required_pods(names, id.as_deref(), claims));
            (size, size.max(existing))
        }
        Formation::Intended => {
            let founders = shard.and_then(|shard| u32::try_from(shard.members.len()).ok());
            // Bounded, because status can be edited.
            let founders = founders.unwrap_or(replicas).min(MAX_PODS);
            (founders, founders)
        }
        Formation::Formed => {
            let previous = previous_size(shard.and_then(|shard| shard.pods), set_size);
            let size = previous.unwrap_or_else(|| size_without_set(existing, names, status.cluster_id.as_deref(), claims));
            (size, replicas.max(size).max(existing))
        }
    }
}

/// Returns the size of a formed group whose StatefulSet was deleted: it covers the existing pods, and all PVCs that a majority may need.
pub fn size_without_set(existing: u32, names: &ClusterNames, id: Option<&str>, claims: &[Claim]) -> u32 {
    existing.max(claims::required_pods(names, id, claims))
}

/// Returns the size that status records, or else that of the StatefulSet. It is bounded, because either can be edited to any number, and
/// each pod costs a slot and a request.
pub fn previous_size(recorded: Option<u32>, set_size: Option<u32>) -> Option<u32> {
    recorded.or(set_size).map(|pods| pods.min(MAX_PODS))
}

/// Returns the required number of pods: the desired members, and all that still belong to the group. No pod is removed while the membership
/// is unknown or changing.
pub fn size(observed: &Observed) -> u32 {
    if hibernation::is_stopped(observed) {
        return 0;
    }
    match observed.formation() {
        // The founders are recorded, and no other member is added until the group is formed.
        Formation::Pending | Formation::Intended => observed.size,
        Formation::Formed => {
            let settled = primary(observed)
                .and_then(|(leader, _)| leader.report.as_ref())
                .is_some_and(|report| report.change.is_none());
            let required = membership(observed).map_or(0, |members| required_pods(&observed.names(), members));
            desired(observed).max(required).max(if settled { 0 } else { observed.size })
        }
    }
}

/// Returns the desired number of members: `spec.replicas`, capped at the current size while a scale-up is blocked.
pub fn desired(observed: &Observed) -> u32 {
    let desired = replicas(&observed.cluster);
    match claims::scale_up_blocker(observed) {
        Some(_) => desired.min(observed.size),
        None => desired,
    }
}

/// Fits the slots of a pending shard to the membership that any responding member reports, because a recreated KvCluster may request fewer.
/// Pods beyond the resulting size are ignored.
pub fn fit_to_membership(observed: &mut Observed, names: &ClusterNames) {
    observed.size = observed
        .size
        .max(membership(observed).map_or(0, |members| required_pods(names, members)));
    let slots = observed.size;
    let count = usize::try_from(slots).unwrap_or(usize::MAX);
    observed.members.truncate(count);
    let missing = (0..slots).skip(observed.members.len());
    let empty = missing.map(|ordinal| Member::empty(names.pod(names.shard(), ordinal)));
    observed.members.extend(empty.collect::<Vec<_>>());
}

/// Returns the number of pods that covers the ordinals of these members.
fn required_pods(names: &ClusterNames, members: &[MemberInfo]) -> u32 {
    let ordinals = members.iter().filter_map(|member| ordinal(names, &member.name));
    ordinals.max().map_or(0, |ordinal| ordinal.saturating_add(1).min(MAX_PODS))
}

/// Returns the ordinal of a pod of this shard.
pub fn ordinal(names: &ClusterNames, pod: &str) -> Option<u32> {
    let ordinal = pod.rsplit_once('-')?.1.parse().ok()?;
    (names.pod(names.shard(), ordinal) == pod).then_some(ordinal)
}

#[cfg(test)]
mod tests;
