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
    let replicas = replicas(cluster);
    let shard = shard(status);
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
mod tests {
    use kvfleet_api::admin::{ChangeKind, ChangeStage, MembershipChange, Role};
    use kvfleet_crds::cluster::ShardStatus;

    use super::*;
    use crate::cluster::fixtures::{claim, observed, report};

    fn formed(spec: &str, size: u32) -> Observed {
        let mut observed = observed(spec);
        observed.size = size;
        observed.status.cluster_id = Some("one".to_owned());
        observed.status.shards = vec![ShardStatus::new(0, Formation::Formed)];
        observed
    }

    const ONE: &str = "{replicas: 1, storage: {size: 1Gi}}";
    const FIVE: &str = "{replicas: 5, storage: {size: 1Gi}}";

    #[test]
    fn scales_up_immediately_and_down_after_members_leave() {
        let mut growing = formed(FIVE, 3);
        assert_eq!(size(&growing), 5);
        growing.members[0].report = Some(report(0, Role::Primary));
        assert_eq!(size(&growing), 5);

        // The membership is unknown, so no pod is removed.
        let mut shrinking = formed(ONE, 3);
        assert_eq!(size(&shrinking), 3);
        // All three are still members.
        shrinking.members[0].report = Some(report(0, Role::Primary));
        assert_eq!(size(&shrinking), 3);
        let leader = shrinking.members[0].report.as_mut().unwrap();
        leader.members.truncate(2);
        assert_eq!(size(&shrinking), 2, "the third has left");
        let leader = shrinking.members[0].report.as_mut().unwrap();
        leader.change = Some(MembershipChange {
            kind: ChangeKind::Remove,
            id: 3,
            replaces: None,
            since_ms: 0,
            stage: ChangeStage::Committing,
            entries_behind: None,
            bytes_behind: None,
        });
        assert_eq!(size(&shrinking), 3, "it is about to leave");
        // A follower may report a stale membership, so its report removes no pod.
        let follower = shrinking.members[0].report.as_mut().unwrap();
        follower.role = Some(Role::Follower);
        follower.change = None;
        assert_eq!(size(&shrinking), 3);
    }

    #[test]
    fn group_larger_than_recreated_cluster_keeps_its_pods() {
        let mut small = formed(ONE, 1);
        small.members[0].report = Some(report(0, Role::Follower));
        assert_eq!(size(&small), 3);
    }

    #[test]
    fn unformed_group_has_size_of_its_founders() {
        let mut founding = formed(FIVE, 3);
        founding.status.shards[0].formation = Formation::Intended;
        assert_eq!(size(&founding), 3);
        // No founders are chosen yet, so the size from the fetch applies.
        founding.status.shards.clear();
        founding.size = 5;
        assert_eq!(size(&founding), 5);
    }

    /// A KvCluster is recreated with one replica. The responding member reports two more, and both get slots.
    #[test]
    fn reported_members_get_slots_while_pending() {
        let names = ClusterNames::new("prod");
        let mut recreated = observed(ONE);
        recreated.size = 1;
        recreated.members[0].report = Some(report(0, Role::Follower));
        recreated.members.truncate(1);
        fit_to_membership(&mut recreated, &names);
        let pods: Vec<&str> = recreated.members.iter().map(|member| member.pod.as_str()).collect();
        assert_eq!(pods, ["prod-s0-0", "prod-s0-1", "prod-s0-2"]);
        assert_eq!(size(&recreated), 3);
        // Without a reported membership, surplus pods get no slots.
        let mut fresh = observed(ONE);
        fresh.size = 1;
        fit_to_membership(&mut fresh, &names);
        assert_eq!((fresh.members.len(), size(&fresh)), (1, 1));
    }

    #[test]
    fn foreign_claim_blocks_scale_up() {
        let mut growing = formed(FIVE, 3);
        growing.claims = vec![claim("data-prod-s0-3", None, false)];
        assert_eq!((size(&growing), desired(&growing)), (3, 3));
        growing.claims = vec![claim("data-prod-s0-3", Some("one"), false)];
        assert_eq!((size(&growing), desired(&growing)), (5, 5));
    }

    /// Otherwise one foreign PVC would cause the StatefulSet to be recreated with no pods.
    #[test]
    fn size_without_set_covers_own_claims() {
        let names = ClusterNames::new("prod");
        let own = |ordinal, cluster| claim(&names.claim(0, ordinal), Some(cluster), true);
        let claims = [own(0, "one"), own(1, "one"), own(2, "two")];
        for (existing, claims, expected) in [(0, &claims[..], 2), (3, &claims[..], 3), (1, &[], 1)] {
            assert_eq!(size_without_set(existing, &names, Some("one"), claims), expected);
        }
    }

    #[test]
    fn edited_pod_count_is_bounded() {
        assert_eq!(previous_size(Some(3), Some(1)), Some(3), "scaled manually");
        assert_eq!(previous_size(None, Some(5)), Some(5));
        assert_eq!(previous_size(None, Some(2_000_000_000)), Some(MAX_PODS));
    }
}
