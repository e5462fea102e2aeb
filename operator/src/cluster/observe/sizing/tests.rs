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
    (recreated.size, recreated.members[0].report) = (1, Some(report(0, Role::Follower)));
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
