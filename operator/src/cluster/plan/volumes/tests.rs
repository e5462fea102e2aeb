//! Through the whole plan, because the rules' places in its order are half of what they do.

use kvfleet_api::admin::{ChangeKind, DiskRoom, MemberState};
use kvfleet_crds::cluster::{AutoGrow, Formation, WhenScaled};

use super::*;
use crate::cluster::{
    observe::volumes::{Loss, Volume},
    plan::{
        Step,
        evidence::{Evidence, Run},
        fixtures::{evidence, member},
        group::{Group, Running},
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

/// Members that are well and follow `p0`, on volumes of 10Gi.
fn well(count: u32) -> Evidence {
    let heard: Vec<_> = (1..=count).map(|id| Some((id.into(), MemberState::Member))).collect();
    let mut seen = evidence(Formation::Formed, &heard);
    for place in &mut seen.places {
        place.run = Some(Run {
            ready: true,
            running: true,
            ..Run::default()
        });
    }
    let members = (0..count).map(|ordinal| member(ordinal, u64::from(ordinal) + 1, true)).collect();
    (seen.desired, seen.leader) = (count, Some("p0".to_owned()));
    seen.group = Some(Group { members, running: None });
    seen.volumes.wanted = (0..count).map(volume).collect();
    (seen.volumes.size, seen.volumes.template) = (10 * GI, Some(10 * GI));
    assert_eq!(plan(&seen), Step::Converged);
    seen
}

fn stop(seen: &mut Evidence, ordinal: usize) {
    (seen.places[ordinal].heard, seen.places[ordinal].run) = (None, Some(Run::default()));
    seen.group.as_mut().unwrap().members[ordinal].heard = false;
}

fn act(seen: &Evidence) -> Option<Act> {
    match plan(seen) {
        Step::Volumes(act) => Some(act),
        _ => None,
    }
}

fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

fn grow(claims: &[&str], to: u64) -> Option<Act> {
    Some(Act::Grow { claims: names(claims), to })
}

#[track_caller]
fn waits(seen: &Evidence, words: &str) {
    assert!(
        matches!(act(seen), Some(Act::Wait(what)) if what.contains(words)),
        "{:?}",
        plan(seen)
    );
}

#[test]
fn growth_goes_on_from_any_write_and_never_lowers_a_users_request() {
    let mut seen = well(3);
    seen.volumes.size = 20 * GI;
    seen.volumes.wanted[2].requested = 50 * GI;
    // Full disks may have cost the group its leader.
    (seen.group, seen.leader) = (None, None);
    assert_eq!(act(&seen), Some(Act::RemakeSet { size: 20 * GI }));
    seen.volumes.template = Some(20 * GI);
    assert_eq!(act(&seen), grow(&["c0", "c1"], 20 * GI));
    seen.volumes.wanted[0].requested = 20 * GI;
    assert_eq!(act(&seen), grow(&["c1"], 20 * GI));
    seen.volumes.wanted[1].requested = 20 * GI;
    assert!(matches!(act(&seen), Some(Act::AwaitGrowth { .. })));
    seen.volumes.wanted[1].resize_error = Some("the pool is full".to_owned());
    assert!(growth::failure(&seen.volumes).unwrap().contains("the pool is full"));
    for volume in &mut seen.volumes.wanted {
        volume.capacity = Some(volume.requested);
    }
    assert_eq!(plan(&seen), Step::Converged);
}

/// Claims of 10Gi that ask for 1000Gi, under a spec that was corrected to `size`.
fn overasked(size: u64) -> Evidence {
    let mut seen = well(3);
    (seen.volumes.size, seen.volumes.template) = (size, Some(size));
    for volume in &mut seen.volumes.wanted {
        (volume.requested, volume.is_own_request) = (1_000 * GI, true);
    }
    seen
}

fn lower(claims: &[&str], to: u64) -> Option<Act> {
    Some(Act::Lower { claims: names(claims), to })
}

#[test]
fn a_pending_request_that_is_too_large_is_lowered_unless_a_user_made_it() {
    let mut seen = overasked(20 * GI);
    assert_eq!(act(&seen), lower(&["c0", "c1", "c2"], 20 * GI));
    seen.volumes.wanted.iter_mut().for_each(|volume| volume.is_own_request = false);
    assert_eq!(act(&seen), lower(&["c0", "c1", "c2"], 20 * GI), "left by an earlier operator");
    seen.volumes.wanted[0].requested = 20 * GI;
    seen.volumes.wanted[1].resize_error = Some("too large".to_owned());
    assert_eq!(act(&seen), lower(&["c1"], 20 * GI));

    let mut seen = overasked(20 * GI);
    seen.volumes.wanted[0].capacity = Some(1_000 * GI);
    assert_eq!(act(&seen), lower(&["c1", "c2"], 20 * GI), "a volume cannot shrink");
    seen.volumes.surroundings.resize_refusal = Some("no".to_owned());
    assert_eq!(growth::failure(&seen.volumes).as_deref(), Some("no"));
}

#[test]
fn an_expansion_that_is_taken_back_is_lowered_as_far_as_kubernetes_allows() {
    let (mut seen, least) = (overasked(10 * GI), 10 * GI + (1 << 20));
    seen.volumes.wanted[1].requested = least;
    seen.volumes.wanted[2].is_own_request = false;
    assert_eq!(act(&seen), lower(&["c0"], least));
    seen.volumes.surroundings.resize_refusal = Some("no".to_owned());
    assert_eq!((plan(&seen), growth::failure(&seen.volumes)), (Step::Converged, None));
}

#[test]
fn a_failed_expansion_does_not_stop_automatic_growth() {
    let mut seen = well(1);
    seen.volumes.auto_grow = Some(AutoGrow {
        at_percent: 80,
        by_percent: 20,
        max: "1Ti".into(),
    });
    let volume = &mut seen.volumes.wanted[0];
    (volume.requested, volume.resize_error) = (1_000 * GI, Some("too large".to_owned()));
    volume.disk = Some(DiskRoom { size: 10 * GI, room: GI });
    assert_eq!(act(&seen), lower(&["c0"], 12 * GI));
}

#[test]
fn a_refused_expansion_holds_up_nothing_and_ends_with_the_old_size() {
    let mut seen = well(3);
    (seen.volumes.size, seen.volumes.template) = (20 * GI, Some(20 * GI));
    seen.volumes.surroundings.resize_backs_off = true;
    seen.volumes.surroundings.resize_refusal = Some("no".to_owned());
    seen.places[2].run.as_mut().unwrap().outdated = true;
    assert!(matches!(plan(&seen), Step::Restart(_)));
    assert_eq!(growth::failure(&seen.volumes).as_deref(), Some("no"));
    (seen.volumes.size, seen.volumes.template) = (10 * GI, Some(10 * GI));
    assert_eq!(growth::failure(&seen.volumes), None);
}

#[test]
fn all_volumes_follow_a_full_one_once_and_up_to_the_maximum() {
    let with = |max: &str, size: u64, room: u64| {
        let mut seen = well(3);
        seen.volumes.auto_grow = Some(AutoGrow {
            at_percent: 80,
            by_percent: 20,
            max: max.into(),
        });
        seen.volumes.wanted[1].disk = Some(DiskRoom {
            size: size * GI,
            room: room * GI,
        });
        seen
    };
    assert_eq!(act(&with("1Ti", 10, 3)), None);
    assert_eq!(act(&with("1Ti", 500, 1)), None, "others have filled a shared file system");
    assert_eq!(act(&with("10Gi", 10, 2)), None);
    assert_eq!(act(&with("11Gi", 10, 2)), grow(&["c0", "c1", "c2"], 11 * GI));
    let mut seen = with("1Ti", 10, 2);
    assert_eq!(act(&seen), grow(&["c0", "c1", "c2"], 12 * GI));
    for volume in &mut seen.volumes.wanted {
        (volume.requested, volume.capacity, volume.grown_to) = (12 * GI, Some(12 * GI), 12 * GI);
    }
    assert_eq!(act(&seen), Some(Act::RemakeSet { size: 12 * GI }));
    seen.volumes.template = Some(12 * GI);
    assert_eq!(act(&seen), None, "the report is from before the expansion");
}

#[test]
fn members_on_deleted_claims_go_one_at_a_time() {
    let mut seen = well(5);
    for volume in &mut seen.volumes.wanted[1..] {
        volume.loss = Some(Loss::Deleted);
    }
    assert_eq!(act(&seen), Some(Act::Evict("p1".to_owned())));
    stop(&mut seen, 1);
    assert_eq!(act(&seen), Some(Act::DeletePod("p1".to_owned())));
    seen.fenced = names(&["p1"]);
    waits(&seen, "fencedMembers");
    seen.fenced.clear();
    seen.volumes.wanted[1].loss = None;
    waits(&seen, "until p1 is ready");
}

#[test]
fn the_only_copy_is_not_restarted_but_may_be_scaled_out() {
    let mut seen = well(1);
    seen.volumes.wanted[0].loss = Some(Loss::Deleted);
    seen.places[0].run.as_mut().unwrap().outdated = true;
    waits(&seen, "only copy");
    let mut crashing = seen.clone();
    stop(&mut crashing, 0);
    crashing.places[0].run = Some(Run {
        outdated: true,
        blocked: true,
        ..Run::default()
    });
    crashing.expendable = names(&["p0"]);
    waits(&crashing, "only copy");
    seen.desired = 3;
    seen.places.extend(well(3).places.split_off(1));
    assert!(matches!(plan(&seen), Step::Change(_)));
}

#[test]
fn a_lost_claim_goes_only_while_a_majority_has_the_data() {
    for loss in [Loss::VolumeGone, Loss::NodeGone("n".to_owned())] {
        let mut seen = well(5);
        for ordinal in [3, 4] {
            stop(&mut seen, ordinal);
            seen.volumes.wanted[ordinal].loss = Some(loss.clone());
        }
        assert_eq!(
            act(&seen),
            Some(Act::DeleteLost {
                claim: "c3".to_owned(),
                loss
            })
        );
        let mut silent = seen.clone();
        silent.places[2].heard = None;
        waits(&silent, "a majority");
        seen.group.as_mut().unwrap().members[2].caught_up = false;
        waits(&seen, "a majority");
        seen.group = None;
        waits(&seen, "a primary");
    }
}

#[test]
fn a_pod_without_a_node_goes_by_force_only_where_nothing_rests_on_it() {
    let mut seen = well(3);
    stop(&mut seen, 2);
    seen.volumes.surroundings.nodeless = [("p2".to_owned(), "n".to_owned())].into();
    assert!(matches!(act(&seen), Some(Act::ForceDelete { pod, .. }) if pod == "p2"));
    let hindrances: [fn(&mut Evidence); 4] = [
        |seen| seen.group.as_mut().unwrap().members[2].heard = true,
        |seen| seen.group.as_mut().unwrap().members[1].caught_up = false,
        |seen| seen.group = None,
        |seen| seen.fenced = names(&["p2"]),
    ];
    for (number, hinder) in hindrances.iter().enumerate() {
        let mut seen = seen.clone();
        hinder(&mut seen);
        assert_eq!(loss::next(&seen), None, "{number}");
    }
}

#[test]
fn a_claim_is_retired_after_its_member_and_its_pod_while_all_others_are_well() {
    let mut seen = well(3);
    (seen.volumes.surplus, seen.volumes.when_scaled) = (vec![volume(3)], WhenScaled::Delete);
    assert!(matches!(act(&seen), Some(Act::DeleteRetired { claim, .. }) if claim == "c3"));
    let hindrances: [fn(&mut Evidence); 7] = [
        |seen| seen.volumes.surplus[0].is_leftover = true,
        |seen| seen.volumes.when_scaled = WhenScaled::Retain,
        |seen| seen.group.as_mut().unwrap().members.push(member(3, 4, false)),
        |seen| seen.places = well(4).places,
        |seen| stop(seen, 2),
        |seen| seen.group = None,
        |seen| {
            seen.group.as_mut().unwrap().running = Some(Running {
                kind: ChangeKind::Replace,
                id: 4,
                progress: String::new(),
            })
        },
    ];
    for (number, hinder) in hindrances.iter().enumerate() {
        let mut seen = seen.clone();
        hinder(&mut seen);
        assert_eq!(loss::retired(&seen), None, "{number}");
    }
}

#[test]
fn leadership_moves_only_to_a_node_that_is_not_cordoned() {
    let with = |cordoned: &[&str]| {
        let mut seen = well(3);
        seen.volumes.surroundings.cordoned = names(cordoned);
        seen
    };
    assert_eq!(act(&with(&["p1"])), None);
    assert_eq!(act(&with(&["p0", "p1", "p2"])), None);
    let mut seen = with(&["p0", "p1"]);
    assert_eq!(
        act(&seen),
        Some(Act::HandOver {
            from: "p0".to_owned(),
            to: vec![3]
        })
    );
    seen.volumes.wanted[2].disk = Some(DiskRoom { size: GI, room: 0 });
    assert_eq!(act(&seen), None);
    seen = with(&["p0"]);
    seen.volumes.surroundings.handed_over_lately = true;
    assert_eq!(act(&seen), None);
}

#[test]
fn the_survivor_of_a_rebuild_is_scaled_away_only_after_another_has_joined() {
    let mut seen = well(3);
    (seen.desired, seen.leader) = (1, Some("p2".to_owned()));
    seen.group.as_mut().unwrap().members = vec![member(2, 3, true)];
    seen.places[0].heard = Some((9, MemberState::Blank));
    let joins = membership::Act::AddLearner {
        pod: "p0".to_owned(),
        id: 9,
    };
    assert!(matches!(plan(&seen), Step::Change(change) if change.act == joins));
}

#[test]
fn a_group_does_not_shrink_onto_a_claim_that_is_being_deleted() {
    let mut seen = well(2);
    seen.desired = 1;
    seen.volumes.surplus = seen.volumes.wanted.split_off(1);
    assert!(matches!(plan(&seen), Step::Change(change) if matches!(change.act, membership::Act::Remove { .. })));
    seen.volumes.wanted[0].loss = Some(Loss::Deleted);
    assert!(matches!(plan(&seen), Step::Change(change) if change.act.to_string().starts_with("p1 stays")));
}
