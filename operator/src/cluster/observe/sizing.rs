//! How large the StatefulSet has to be.
//!
//! In: the size in status, the claims and the members' reports. Out: a number of pods. Absent: the decision who belongs to the group: a pod
//! goes only after its member has left it.

use kvfleet_api::admin::MemberInfo;
use kvfleet_crds::{KvCluster, KvClusterStatus, cluster::Formation, names::ClusterNames};

use super::{
    Claim, Member, Observed, claims, hibernation,
    members::{membership, primary},
};
use crate::cluster::shard::{MAX_PODS, replicas, shard};

/// How many pods were decided on before, and how many places are looked at. `there` is one more than the highest ordinal of a pod.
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
            // After a KvCluster that was larger: its group may need all its volumes. Where they do not agree, `validate` says so.
            let id = claims::infer_cluster_id(names, status.cluster_id.as_deref(), claims, replicas)
                .ok()
                .flatten();
            let size = replicas.max(claims::required_pods(names, id.as_deref(), claims));
            (size, size.max(existing))
        }
        Formation::Intended => {
            let founders = shard.and_then(|shard| u32::try_from(shard.members.len()).ok());
            // Status may be edited too.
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

/// How many pods a group that runs has to have whose StatefulSet is gone: those that are there, and all that its data may need for a
/// majority.
pub fn size_without_set(existing: u32, names: &ClusterNames, id: Option<&str>, claims: &[Claim]) -> u32 {
    existing.max(claims::required_pods(names, id, claims))
}

/// How many pods were decided on: what status records or, before it does, what the set has. Either may have been edited to any number, and
/// each pod costs a place and a question.
pub fn previous_size(recorded: Option<u32>, set_size: Option<u32>) -> Option<u32> {
    recorded.or(set_size).map(|pods| pods.min(MAX_PODS))
}

/// How many pods there have to be: as many as there are to be, and as many as still belong to the group. A pod goes only after its member
/// has left, and while it is not known who belongs to the group, none goes.
pub fn size(observed: &Observed) -> u32 {
    if hibernation::is_stopped(observed) {
        return 0;
    }
    match observed.formation() {
        // Who founds the group is written down, and no other member comes before it runs.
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

/// How many members there are to be: those of the spec; where the cluster must not grow, those that there are.
pub fn desired(observed: &Observed) -> u32 {
    let desired = replicas(&observed.cluster);
    match claims::scale_up_blocker(observed) {
        Some(_) => desired.min(observed.size),
        None => desired,
    }
}

/// Before a group is known to run, there are as many places as its members, if any answers, say that it has: a KvCluster that was made
/// again may ask for fewer. Pods beyond those are not looked at.
pub fn fit_to_membership(observed: &mut Observed, names: &ClusterNames) {
    observed.size = observed.size.max(membership(observed).map_or(0, |members| required_pods(names, members)));
    let slots = observed.size;
    let count = usize::try_from(slots).unwrap_or(usize::MAX);
    observed.members.truncate(count);
    let missing = (0..slots).skip(observed.members.len());
    let empty = missing.map(|ordinal| Member::empty(names.pod(names.shard(), ordinal)));
    observed.members.extend(empty.collect::<Vec<_>>());
}

/// How many places the members have.
fn required_pods(names: &ClusterNames, members: &[MemberInfo]) -> u32 {
    let ordinals = members.iter().filter_map(|member| ordinal(names, &member.name));
    ordinals.max().map_or(0, |ordinal| ordinal.saturating_add(1).min(MAX_PODS))
}

/// The number of a pod of this cluster.
pub fn ordinal(names: &ClusterNames, pod: &str) -> Option<u32> {
    let ordinal = pod.rsplit_once('-')?.1.parse().ok()?;
    (names.pod(names.shard(), ordinal) == pod).then_some(ordinal)
}

#[cfg(test)]
#[path = "set/tests.rs"]
mod tests;
