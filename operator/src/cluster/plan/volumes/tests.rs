//! Tests for the volume rules. They run the whole plan, because the behaviour depends on the order of the rules.

use kvfleet_api::admin::{ChangeKind, DiskStats, MemberState};
use kvfleet_crds::cluster::{AutoGrow, Formation, WhenScaled};

use super::*;
use crate::cluster::{
    observe::volumes::{Volume, VolumeLoss},
    plan::{
        Step,
        fixtures::{member, plan_input},
        group::{ActiveChange, GroupView},
        input::{PlanInput, PodFlags},
        membership, plan,
    },
};

const GI: u64 = 1 << 30;

fn volume(ordinal: u32) -> Volume {
    Volume {
        claim: format!("c{ordinal}"),
        pod: format!("p{ordinal}"),
        in_use: true,
        requested: 10 * GI,
        capacity: Some(10 * GI),
        ..Volume::default()
    }
}

/// Healthy members on 10Gi volumes, with `p0` as the leader.
fn healthy(count: u32) -> PlanInput {
    let reports: Vec<_> = (1..=count).map(|id| Some((id.into(), MemberState::Member))).collect();
    let mut input = plan_input(Formation::Formed, &reports);
    for slot in &mut input.slots {
        slot.flags = Some(PodFlags {
            ready: true,
            running: true,
            ..PodFlags::default()
        });
    }
    let members = (0..count).map(|ordinal| member(ordinal, u64::from(ordinal) + 1, true)).collect();
    input.desired = count;
    input.leader = Some("p0".to_owned());
    input.group = Some(GroupView {
        members,
        active_change: None,
    });
    input.volumes.desired = (0..count).map(volume).collect();
    input.volumes.size = 10 * GI;
    input.volumes.template = Some(10 * GI);
    assert_eq!(plan(&input), Step::Converged);
    input
}

fn stop(input: &mut PlanInput, ordinal: usize) {
    input.slots[ordinal].reported = None;
    input.slots[ordinal].flags = Some(PodFlags::default());
    input.group.as_mut().unwrap().members[ordinal].reachable = false;
}

fn action(input: &PlanInput) -> Option<Action> {
    match plan(input) {
        Step::Volumes(action) => Some(action),
        _ => None,
    }
}

fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

fn grow(claims: &[&str], to: u64) -> Option<Action> {
    Some(Action::Grow { claims: names(claims), to })
}

#[track_caller]
fn assert_waits(input: &PlanInput, fragment: &str) {
    assert!(
        matches!(action(input), Some(Action::Wait(message)) if message.contains(fragment)),
        "{:?}",
        plan(input)
    );
}

#[test]
fn expansion_resumes_after_any_write_and_keeps_larger_user_requests() {
    let mut input = healthy(3);
    input.volumes.size = 20 * GI;
    input.volumes.desired[2].requested = 50 * GI;
    // Full disks may have cost the group its leader.
    input.group = None;
    input.leader = None;
    assert_eq!(action(&input), Some(Action::RecreateSet { size: 20 * GI }));
    input.volumes.template = Some(20 * GI);
    assert_eq!(action(&input), grow(&["c0", "c1"], 20 * GI));
    input.volumes.desired[0].requested = 20 * GI;
    assert_eq!(action(&input), grow(&["c1"], 20 * GI));
    input.volumes.desired[1].requested = 20 * GI;
    assert!(matches!(action(&input), Some(Action::AwaitGrowth { .. })));
    input.volumes.desired[1].resize_error = Some("the pool is full".to_owned());
    assert!(growth::failure(&input.volumes).unwrap().contains("the pool is full"));
    for volume in &mut input.volumes.desired {
        volume.capacity = Some(volume.requested);
    }
    assert_eq!(plan(&input), Step::Converged);
}

/// Claims with a capacity of 10Gi that request 1000Gi, after the spec was corrected to `size`.
fn oversized(size: u64) -> PlanInput {
    let mut input = healthy(3);
    input.volumes.size = size;
    input.volumes.template = Some(size);
    for volume in &mut input.volumes.desired {
        volume.requested = 1_000 * GI;
        volume.is_own_request = true;
    }
    input
}

fn lower(claims: &[&str], to: u64) -> Option<Action> {
    Some(Action::Lower { claims: names(claims), to })
}

#[test]
fn oversized_pending_request_is_lowered_unless_a_user_made_it() {
    let mut input = oversized(20 * GI);
    assert_eq!(action(&input), lower(&["c0", "c1", "c2"], 20 * GI));
    input.volumes.desired.iter_mut().for_each(|volume| volume.is_own_request = false);
    assert_eq!(action(&input), lower(&["c0", "c1", "c2"], 20 * GI), "left by an earlier operator");
    input.volumes.desired[0].requested = 20 * GI;
    input.volumes.desired[1].resize_error = Some("too large".to_owned());
    assert_eq!(action(&input), lower(&["c1"], 20 * GI));

    let mut input = oversized(20 * GI);
    input.volumes.desired[0].capacity = Some(1_000 * GI);
    assert_eq!(action(&input), lower(&["c1", "c2"], 20 * GI), "a volume cannot shrink");
    input.volumes.infra.resize_rejection = Some("no".to_owned());
    assert_eq!(growth::failure(&input.volumes).as_deref(), Some("no"));
}

#[test]
fn reverted_expansion_is_lowered_as_far_as_kubernetes_allows() {
    let mut input = oversized(10 * GI);
    let min = 10 * GI + (1 << 20);
    input.volumes.desired[1].requested = min;
    input.volumes.desired[2].is_own_request = false;
    assert_eq!(action(&input), lower(&["c0"], min));
    input.volumes.infra.resize_rejection = Some("no".to_owned());
    assert_eq!((plan(&input), growth::failure(&input.volumes)), (Step::Converged, None));
}

#[test]
fn failed_expansion_does_not_stop_auto_grow() {
    let mut input = healthy(1);
    input.volumes.auto_grow = Some(AutoGrow {
        at_percent: 80,
        by_percent: 20,
        max: "1Ti".into(),
    });
    let volume = &mut input.volumes.desired[0];
    volume.requested = 1_000 * GI;
    volume.resize_error = Some("too large".to_owned());
    volume.disk = Some(DiskStats { size: 10 * GI, room: GI });
    assert_eq!(action(&input), lower(&["c0"], 12 * GI));
}

#[test]
fn rejected_expansion_blocks_nothing_and_clears_when_reverted() {
    let mut input = healthy(3);
    input.volumes.size = 20 * GI;
    input.volumes.template = Some(20 * GI);
    input.volumes.infra.resize_backoff = true;
    input.volumes.infra.resize_rejection = Some("no".to_owned());
    input.slots[2].flags.as_mut().unwrap().outdated = true;
    assert!(matches!(plan(&input), Step::Restart(_)));
    assert_eq!(growth::failure(&input.volumes).as_deref(), Some("no"));
    input.volumes.size = 10 * GI;
    input.volumes.template = Some(10 * GI);
    assert_eq!(growth::failure(&input.volumes), None);
}

#[test]
fn full_volume_grows_all_volumes_once_up_to_the_maximum() {
    let with = |max: &str, size: u64, free: u64| {
        let mut input = healthy(3);
        input.volumes.auto_grow = Some(AutoGrow {
            at_percent: 80,
            by_percent: 20,
            max: max.into(),
        });
        input.volumes.desired[1].disk = Some(DiskStats {
            size: size * GI,
            room: free * GI,
        });
        input
    };
    assert_eq!(action(&with("1Ti", 10, 3)), None);
    assert_eq!(action(&with("1Ti", 500, 1)), None, "other users have filled a shared file system");
    assert_eq!(action(&with("10Gi", 10, 2)), None);
    assert_eq!(action(&with("11Gi", 10, 2)), grow(&["c0", "c1", "c2"], 11 * GI));
    let mut input = with("1Ti", 10, 2);
    assert_eq!(action(&input), grow(&["c0", "c1", "c2"], 12 * GI));
    for volume in &mut input.volumes.desired {
        volume.requested = 12 * GI;
        volume.capacity = Some(12 * GI);
        volume.grown_to = 12 * GI;
    }
    assert_eq!(action(&input), Some(Action::RecreateSet { size: 12 * GI }));
    input.volumes.template = Some(12 * GI);
    assert_eq!(action(&input), None, "the report predates the expansion");
}

#[test]
fn members_on_deleted_claims_are_evicted_one_at_a_time() {
    let mut input = healthy(5);
    for volume in &mut input.volumes.desired[1..] {
        volume.loss = Some(VolumeLoss::Deleted);
    }
    assert_eq!(action(&input), Some(Action::Evict("p1".to_owned())));
    stop(&mut input, 1);
    assert_eq!(action(&input), Some(Action::DeletePod("p1".to_owned())));
    input.fenced = names(&["p1"]);
    assert_waits(&input, "fencedMembers");
    input.fenced.clear();
    input.volumes.desired[1].loss = None;
    assert_waits(&input, "until p1 is ready");
}

#[test]
fn only_copy_is_not_restarted_but_can_scale_out() {
    let mut input = healthy(1);
    input.volumes.desired[0].loss = Some(VolumeLoss::Deleted);
    input.slots[0].flags.as_mut().unwrap().outdated = true;
    assert_waits(&input, "only copy");
    let mut crashing = input.clone();
    stop(&mut crashing, 0);
    crashing.slots[0].flags = Some(PodFlags {
        outdated: true,
        blocked: true,
        ..PodFlags::default()
    });
    crashing.recreatable = names(&["p0"]);
    assert_waits(&crashing, "only copy");
    input.desired = 3;
    input.slots.extend(healthy(3).slots.split_off(1));
    assert!(matches!(plan(&input), Step::Change(_)));
}

#[test]
fn lost_claim_is_deleted_only_if_a_majority_has_the_data() {
    for loss in [VolumeLoss::VolumeGone, VolumeLoss::NodeGone("n".to_owned())] {
        let mut input = healthy(5);
        for ordinal in [3, 4] {
            stop(&mut input, ordinal);
            input.volumes.desired[ordinal].loss = Some(loss.clone());
        }
        assert_eq!(
            action(&input),
            Some(Action::DeleteLost {
                claim: "c3".to_owned(),
                loss
            })
        );
        let mut unresponsive = input.clone();
        unresponsive.slots[2].reported = None;
        assert_waits(&unresponsive, "a majority");
        input.group.as_mut().unwrap().members[2].caught_up = false;
        assert_waits(&input, "a majority");
        input.group = None;
        assert_waits(&input, "a primary");
    }
}

#[test]
fn pod_on_deleted_node_is_force_deleted_only_if_safe() {
    let mut input = healthy(3);
    stop(&mut input, 2);
    input.volumes.infra.node_deleted = [("p2".to_owned(), "n".to_owned())].into();
    assert!(matches!(action(&input), Some(Action::ForceDelete { pod, .. }) if pod == "p2"));
    let blockers: [fn(&mut PlanInput); 4] = [
        |input| input.group.as_mut().unwrap().members[2].reachable = true,
        |input| input.group.as_mut().unwrap().members[1].caught_up = false,
        |input| input.group = None,
        |input| input.fenced = names(&["p2"]),
    ];
    for (number, block) in blockers.iter().enumerate() {
        let mut input = input.clone();
        block(&mut input);
        assert_eq!(loss::next(&input), None, "{number}");
    }
}

#[test]
fn surplus_claim_is_deleted_last_and_only_in_a_healthy_group() {
    let mut input = healthy(3);
    input.volumes.surplus = vec![volume(3)];
    input.volumes.when_scaled = WhenScaled::Delete;
    assert!(matches!(action(&input), Some(Action::DeleteRetired { claim, .. }) if claim == "c3"));
    let blockers: [fn(&mut PlanInput); 7] = [
        |input| input.volumes.surplus[0].is_leftover = true,
        |input| input.volumes.when_scaled = WhenScaled::Retain,
        |input| input.group.as_mut().unwrap().members.push(member(3, 4, false)),
        |input| input.slots = healthy(4).slots,
        |input| stop(input, 2),
        |input| input.group = None,
        |input| {
            input.group.as_mut().unwrap().active_change = Some(ActiveChange {
                kind: ChangeKind::Replace,
                id: 4,
                progress: String::new(),
            })
        },
    ];
    for (number, block) in blockers.iter().enumerate() {
        let mut input = input.clone();
        block(&mut input);
        assert_eq!(loss::delete_retired(&input), None, "{number}");
    }
}

#[test]
fn leadership_moves_only_to_a_node_that_is_not_cordoned() {
    let with = |cordoned: &[&str]| {
        let mut input = healthy(3);
        input.volumes.infra.cordoned = names(cordoned);
        input
    };
    assert_eq!(action(&with(&["p1"])), None);
    assert_eq!(action(&with(&["p0", "p1", "p2"])), None);
    let mut input = with(&["p0", "p1"]);
    assert_eq!(
        action(&input),
        Some(Action::TransferLeadership {
            from: "p0".to_owned(),
            to: vec![3]
        })
    );
    input.volumes.desired[2].disk = Some(DiskStats { size: GI, room: 0 });
    assert_eq!(action(&input), None);
    input = with(&["p0"]);
    input.volumes.infra.transfer_cooldown = true;
    assert_eq!(action(&input), None);
}

#[test]
fn rebuild_survivor_is_removed_only_after_another_member_joins() {
    let mut input = healthy(3);
    input.desired = 1;
    input.leader = Some("p2".to_owned());
    input.group.as_mut().unwrap().members = vec![member(2, 3, true)];
    input.slots[0].reported = Some((9, MemberState::Blank));
    let joins = membership::Action::AddLearner {
        pod: "p0".to_owned(),
        id: 9,
    };
    assert!(matches!(plan(&input), Step::Change(change) if change.action == joins));
}

#[test]
fn group_does_not_shrink_onto_a_deleted_claim() {
    let mut input = healthy(2);
    input.desired = 1;
    input.volumes.surplus = input.volumes.desired.split_off(1);
    assert!(matches!(plan(&input), Step::Change(change) if matches!(change.action, membership::Action::Remove { .. })));
    input.volumes.desired[0].loss = Some(VolumeLoss::Deleted);
    assert!(matches!(plan(&input), Step::Change(change) if change.action.to_string().starts_with("p1 stays")));
}
