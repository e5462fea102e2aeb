//! Tests for membership changes. Each case is an observed state and the action that must follow.

use kvfleet_crds::cluster::Formation;

use super::*;
use crate::cluster::plan::fixtures::{member, plan_input};

const BLANK: MemberState = MemberState::Blank;
const MEMBER: MemberState = MemberState::Member;

/// A formed group with slots `p0`, `p1` …, each with the id and state that its pod reports.
fn formed(desired: u32, slots: &[Option<(u64, MemberState)>]) -> PlanInput {
    PlanInput {
        desired,
        ..plan_input(Formation::Formed, slots)
    }
}

/// A group of voters `p0`, `p1` … with ids 1, 2 …
fn voters(count: u32) -> GroupView {
    GroupView {
        members: (0..count).map(|ordinal| member(ordinal, u64::from(ordinal) + 1, true)).collect(),
        active_change: None,
    }
}

/// Makes these members unreachable for the leader.
fn disconnect(group: &mut GroupView, members: &[usize]) {
    for member in members {
        let member = &mut group.members[*member];
        member.reachable = false;
        member.caught_up = false;
    }
}

fn healthy(count: u64) -> Vec<Option<(u64, MemberState)>> {
    (1..=count).map(|id| Some((id, MEMBER))).collect()
}

fn action(input: &PlanInput, group: &GroupView) -> Option<(ChangeCause, Action)> {
    next(input, group).map(|change| (change.cause, change.action))
}

fn remove(cause: ChangeCause, pod: &str, id: u64) -> Option<(ChangeCause, Action)> {
    let pod = pod.to_owned();
    Some((cause, Action::Remove { pod, id }))
}

fn release(cause: ChangeCause, pod: &str) -> Option<(ChangeCause, Action)> {
    let pod = pod.to_owned();
    Some((cause, Action::Release { pod }))
}

fn replace(pod: &str, old: u64, new: u64) -> Option<(ChangeCause, Action)> {
    let pod = pod.to_owned();
    Some((ChangeCause::Replacing, Action::Replace { pod, old, new }))
}

fn active(kind: ChangeKind, id: u64, progress: &str) -> Option<ActiveChange> {
    let progress = progress.to_owned();
    Some(ActiveChange { kind, id, progress })
}

#[track_caller]
fn assert_waits(actual: Option<(ChangeCause, Action)>, cause: ChangeCause, fragment: &str) {
    match actual {
        Some((actual_cause, Action::Wait(message))) => {
            assert_eq!(actual_cause, cause);
            assert!(message.contains(fragment), "`{fragment}` is not in: {message}");
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn converged_group_needs_no_change() {
    for size in [1, 3, 5, 7_u32] {
        assert_eq!(action(&formed(size, &healthy(size.into())), &voters(size)), None);
    }
    // A member that is temporarily unresponsive stays in the group.
    assert_eq!(action(&formed(3, &[Some((1, MEMBER)), None, Some((3, MEMBER))]), &voters(3)), None);
}

#[test]
fn new_pods_join_one_at_a_time() {
    let mut slots = healthy(3);
    slots.extend([Some((14, BLANK)), Some((15, BLANK))]);
    let input = formed(5, &slots);
    let mut group = voters(3);
    let added = |pod: &str, id| Some((ChangeCause::Scaling, Action::AddLearner { pod: pod.to_owned(), id }));
    assert_eq!(action(&input, &group), added("p3", 14));

    group.members.push(member(3, 14, false));
    group.members[3].caught_up = false;
    assert_waits(action(&input, &group), ChangeCause::Scaling, "p3 is a learner and is catching up");
    group.members[3].reachable = false;
    assert_waits(action(&input, &group), ChangeCause::Scaling, "unreachable");
    group.members[3] = member(3, 14, false);
    let pod = "p3".to_owned();
    assert_eq!(
        action(&input, &group),
        Some((ChangeCause::Scaling, Action::Promote { pod, id: 14 }))
    );
    group.members[3].voter = true;
    assert_eq!(action(&input, &group), added("p4", 15));

    group.members.push(member(4, 15, true));
    let mut all = healthy(3);
    all.extend([Some((14, MEMBER)), Some((15, MEMBER))]);
    assert_eq!(action(&formed(5, &all), &group), None);
}

#[test]
fn scale_up_waits_until_the_pod_is_blank() {
    for state in [None, Some(MEMBER), Some(MemberState::Removed), Some(MemberState::Draining)] {
        let mut slots = healthy(3);
        slots.extend([state.map(|state| (9, state)), Some((15, BLANK))]);
        assert_waits(action(&formed(5, &slots), &voters(3)), ChangeCause::Scaling, "p3");
    }
}

#[test]
fn learner_that_lost_its_data_starts_over() {
    let mut slots = healthy(3);
    slots.extend([Some((24, BLANK)), None]);
    let mut group = voters(3);
    group.members.push(member(3, 14, false));
    assert_eq!(action(&formed(5, &slots), &group), remove(ChangeCause::Scaling, "p3", 14));
    // A quarantined learner is removed too, because it has no vote to lose.
    slots[3] = Some((14, MemberState::Quarantined));
    assert_eq!(action(&formed(5, &slots), &group), remove(ChangeCause::Scaling, "p3", 14));
    group.members.pop();
    assert_eq!(action(&formed(5, &slots), &group), release(ChangeCause::Scaling, "p3"));
}

#[test]
fn scale_down_removes_highest_members_before_their_pods() {
    let input = formed(3, &healthy(5));
    let mut group = voters(5);
    for (pod, id) in [("p4", 5), ("p3", 4)] {
        assert_eq!(action(&input, &group), remove(ChangeCause::Scaling, pod, id));
        group.members.pop();
    }
    assert_waits(action(&input, &group), ChangeCause::Scaling, "p3 has left the group");
    assert_eq!(action(&formed(3, &healthy(3)), &group), None);
}

#[test]
fn member_outside_the_cluster_is_ignored() {
    let mut group = voters(3);
    group.members.push(GroupMember {
        ordinal: None,
        pod: "elsewhere".to_owned(),
        ..member(9, 99, false)
    });
    assert_eq!(action(&formed(3, &healthy(3)), &group), None);
}

#[test]
fn member_that_lost_its_volume_is_replaced_in_its_pod() {
    let lost = |state| formed(3, &[Some((1, MEMBER)), Some((12, state)), Some((3, MEMBER))]);
    let mut group = voters(3);
    group.members[1].reachable = false;
    assert_eq!(action(&lost(BLANK), &group), replace("p1", 2, 12));
    // The leader failed during catch-up. The replacement resumes, and the learner does not become a fourth voter.
    group.members.push(member(1, 12, false));
    assert_eq!(action(&lost(MEMBER), &group), replace("p1", 2, 12));

    // The member has no data left to protect, so the replacement does not wait for other members.
    disconnect(&mut group, &[2]);
    assert_eq!(action(&lost(BLANK), &group), replace("p1", 2, 12));
}

#[test]
fn two_lost_volumes_of_five_are_replaced_in_sequence() {
    let mut slots = healthy(3);
    slots.extend([Some((14, BLANK)), Some((15, BLANK))]);
    let mut group = voters(5);
    disconnect(&mut group, &[3, 4]);
    assert_eq!(action(&formed(5, &slots), &group), replace("p3", 4, 14));
    group.members[3] = member(3, 14, true);
    slots[3] = Some((14, MEMBER));
    assert_eq!(action(&formed(5, &slots), &group), replace("p4", 5, 15));
}

/// p1 lost its volume again while its first replacement, 12, was catching up. 12 holds the name and would block 13.
#[test]
fn second_volume_loss_restarts_the_replacement() {
    let input = formed(3, &[Some((1, MEMBER)), Some((13, BLANK)), Some((3, MEMBER))]);
    let mut group = voters(3);
    group.members.push(member(1, 12, false));
    disconnect(&mut group, &[1, 3]);
    assert_eq!(action(&input, &group), remove(ChangeCause::Replacing, "p1", 12));
    // The leader would wait a minute for 12. Removing 12 ends that wait.
    group.active_change = active(ChangeKind::Replace, 12, "p1 catches up");
    assert_eq!(action(&input, &group), remove(ChangeCause::Replacing, "p1", 12));
    group.active_change = None;
    group.members.pop();
    assert_eq!(action(&input, &group), replace("p1", 2, 13));
    // The original volume was restored instead.
    group.members.push(member(1, 12, false));
    assert_eq!(action(&formed(3, &healthy(3)), &group), remove(ChangeCause::Replacing, "p1", 12));
}

#[test]
fn learner_is_not_promoted_alongside_the_voter_it_replaces() {
    let mut group = voters(3);
    disconnect(&mut group, &[1]);
    group.members.push(member(1, 12, false));
    let unresponsive = formed(3, &[Some((1, MEMBER)), None, Some((3, MEMBER))]);
    assert_waits(
        action(&unresponsive, &group),
        ChangeCause::Scaling,
        "waiting for a response from p1",
    );
    // If the learner was promoted anyway, the lost voter is removed.
    group.members[3].voter = true;
    let input = formed(3, &[Some((1, MEMBER)), Some((12, MEMBER)), Some((3, MEMBER))]);
    assert_eq!(action(&input, &group), remove(ChangeCause::Replacing, "p1", 2));
}

/// The cluster is scaled from 5 to 3 because p4's node died, and p1 has lost its volume.
#[test]
fn dead_surplus_member_is_removed_first() {
    let slots = [Some((1, MEMBER)), Some((12, BLANK)), Some((3, MEMBER)), Some((4, MEMBER)), None];
    let mut group = voters(5);
    disconnect(&mut group, &[1, 4]);
    assert_eq!(action(&formed(3, &slots), &group), remove(ChangeCause::Scaling, "p4", 5));
    group.members.pop();
    assert_eq!(action(&formed(3, &slots), &group), replace("p1", 2, 12));
    // Releasing a quarantined member waits for all other voters, so the dead surplus member is removed first.
    let mut slots = healthy(5);
    slots[1] = Some((0, MemberState::Quarantined));
    slots[4] = None;
    let mut group = voters(5);
    disconnect(&mut group, &[1, 4]);
    assert_eq!(action(&formed(3, &slots), &group), remove(ChangeCause::Scaling, "p4", 5));
}

/// A newly elected leader has not reached all members yet, which does not mean that they are dead.
#[test]
fn member_is_not_dead_if_it_responds_or_the_leader_is_new() {
    let mut group = voters(5);
    disconnect(&mut group, &[0, 4]);
    let mut slots = healthy(5);
    slots[0] = None;
    assert_waits(action(&formed(3, &slots), &group), ChangeCause::Scaling, "waiting for p0");
    // p4 does not respond to the operator either, but the leader has not reached a majority yet.
    slots[4] = None;
    group.members[1].reachable = false;
    group.members[2].reachable = false;
    assert_waits(action(&formed(3, &slots), &group), ChangeCause::Scaling, "waiting for p0");
}

/// With 4 of 5 voters live, the group tolerates one more failure. With 3 of 4, it tolerates none.
#[test]
fn live_voter_is_removed_only_if_remaining_voters_are_caught_up() {
    let mut group = voters(5);
    disconnect(&mut group, &[0]);
    let fragment = "p4 leaves the group when all voters that stay are caught up: waiting for p0";
    assert_waits(action(&formed(3, &healthy(5)), &group), ChangeCause::Scaling, fragment);
    group.members[0].reachable = true;
    assert_waits(action(&formed(3, &healthy(5)), &group), ChangeCause::Scaling, fragment);
    group.members[0] = member(0, 1, true);
    // A lagging voter that is also surplus is removed first instead of being waited for.
    group.members[3].caught_up = false;
    assert_eq!(action(&formed(3, &healthy(5)), &group), remove(ChangeCause::Scaling, "p3", 4));
    // A learner has no vote, so its removal does not wait.
    let mut group = voters(3);
    group.members[0].caught_up = false;
    group.members.push(member(3, 14, false));
    assert_eq!(action(&formed(3, &healthy(3)), &group), remove(ChangeCause::Scaling, "p3", 14));
}

#[test]
fn lost_surplus_member_is_removed_not_replaced() {
    let mut slots = healthy(4);
    slots.push(Some((25, BLANK)));
    let mut group = voters(5);
    disconnect(&mut group, &[4]);
    assert_eq!(action(&formed(3, &slots), &group), remove(ChangeCause::Scaling, "p4", 5));
}

#[test]
fn quarantined_member_is_released_once_others_are_caught_up() {
    let quarantined = formed(3, &[Some((1, MEMBER)), Some((0, MemberState::Quarantined)), Some((3, MEMBER))]);
    let mut group = voters(3);
    group.members[1].reachable = false;
    assert_eq!(action(&quarantined, &group), release(ChangeCause::Replacing, "p1"));
    group.members[0].caught_up = false;
    assert_waits(action(&quarantined, &group), ChangeCause::Replacing, "waiting for p0");
    group.members[0].caught_up = true;
    group.members[2].reachable = false;
    assert_waits(action(&quarantined, &group), ChangeCause::Replacing, "waiting for p2");
    // A member that has already left the group is released immediately.
    let mut two = voters(3);
    two.members.remove(1);
    assert_eq!(action(&quarantined, &two), release(ChangeCause::Scaling, "p1"));
}

#[test]
fn one_change_at_a_time() {
    let mut group = voters(3);
    group.active_change = active(ChangeKind::Replace, 12, "p1 catches up");
    assert_waits(action(&formed(5, &healthy(3)), &group), ChangeCause::Replacing, "catches up");
    group.active_change = active(ChangeKind::Promote, 12, "p1 is being promoted");
    assert_waits(action(&formed(5, &healthy(3)), &group), ChangeCause::Scaling, "promoted");
}

#[test]
fn blocked_pod_does_not_keep_others_from_joining() {
    let mut input = formed(3, &[Some((1, MEMBER)), None, Some((9, BLANK))]);
    assert!(matches!(action(&input, &voters(1)), Some((_, Action::Wait(_)))));
    input.slots[1].flags.get_or_insert_default().blocked = true;
    assert!(matches!(action(&input, &voters(1)), Some((_, Action::AddLearner { id: 9, .. }))));
}
