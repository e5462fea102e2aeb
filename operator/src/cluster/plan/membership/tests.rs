//! Each row of a table is what was seen and the one step that follows.

use kvfleet_crds::cluster::Formation;

use super::*;
use crate::cluster::plan::fixtures::{evidence, member};

const BLANK: MemberState = MemberState::Blank;
const MEMBER: MemberState = MemberState::Member;

/// Places `p0`, `p1` …, each with who is heard there.
fn seen(desired: u32, places: &[Option<(u64, MemberState)>]) -> Evidence {
    Evidence {
        desired,
        ..evidence(Formation::Formed, places)
    }
}

/// Voters `p0` … with the ids 1 …
fn voters(count: u32) -> Group {
    Group {
        members: (0..count).map(|ordinal| member(ordinal, u64::from(ordinal) + 1, true)).collect(),
        running: None,
    }
}

/// The leader hears these members no longer.
fn lose(group: &mut Group, members: &[usize]) {
    for member in members {
        let member = &mut group.members[*member];
        (member.heard, member.caught_up) = (false, false);
    }
}

fn heard(count: u64) -> Vec<Option<(u64, MemberState)>> {
    (1..=count).map(|id| Some((id, MEMBER))).collect()
}

fn act(evidence: &Evidence, group: &Group) -> Option<(Cause, Act)> {
    next(evidence, group).map(|change| (change.cause, change.act))
}

fn remove(cause: Cause, pod: &str, id: u64) -> Option<(Cause, Act)> {
    let pod = pod.to_owned();
    Some((cause, Act::Remove { pod, id }))
}

fn release(cause: Cause, pod: &str) -> Option<(Cause, Act)> {
    let pod = pod.to_owned();
    Some((cause, Act::Release { pod }))
}

fn replace(pod: &str, old: u64, new: u64) -> Option<(Cause, Act)> {
    let pod = pod.to_owned();
    Some((Cause::Replacing, Act::Replace { pod, old, new }))
}

fn running(kind: ChangeKind, id: u64, progress: &str) -> Option<Running> {
    let progress = progress.to_owned();
    Some(Running { kind, id, progress })
}

#[track_caller]
fn waits(answer: Option<(Cause, Act)>, cause: Cause, words: &str) {
    match answer {
        Some((found, Act::Wait(what))) => {
            assert_eq!(found, cause);
            assert!(what.contains(words), "`{words}` is not in: {what}");
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_group_that_is_as_it_shall_be_is_left_alone() {
    for size in [1, 3, 5, 7_u32] {
        assert_eq!(act(&seen(size, &heard(size.into())), &voters(size)), None);
    }
    // Who is not heard for a while is still a member.
    assert_eq!(act(&seen(3, &[Some((1, MEMBER)), None, Some((3, MEMBER))]), &voters(3)), None);
}

/// covers row 67
#[test]
fn new_pods_come_in_one_after_the_other() {
    let mut places = heard(3);
    places.extend([Some((14, BLANK)), Some((15, BLANK))]);
    let evidence = seen(5, &places);
    let mut group = voters(3);
    let added = |pod: &str, id| Some((Cause::Scaling, Act::AddLearner { pod: pod.to_owned(), id }));
    assert_eq!(act(&evidence, &group), added("p3", 14));

    group.members.push(member(3, 14, false));
    group.members[3].caught_up = false;
    waits(act(&evidence, &group), Cause::Scaling, "p3 is a learner and catches up");
    group.members[3].heard = false;
    waits(act(&evidence, &group), Cause::Scaling, "not heard");
    group.members[3] = member(3, 14, false);
    let pod = "p3".to_owned();
    assert_eq!(act(&evidence, &group), Some((Cause::Scaling, Act::Promote { pod, id: 14 })));
    group.members[3].voter = true;
    assert_eq!(act(&evidence, &group), added("p4", 15));

    group.members.push(member(4, 15, true));
    let mut all = heard(3);
    all.extend([Some((14, MEMBER)), Some((15, MEMBER))]);
    assert_eq!(act(&seen(5, &all), &group), None);
}

#[test]
fn a_pod_that_is_not_there_or_still_another_member_is_waited_for() {
    for state in [None, Some(MEMBER), Some(MemberState::Removed), Some(MemberState::Draining)] {
        let mut places = heard(3);
        places.extend([state.map(|state| (9, state)), Some((15, BLANK))]);
        waits(act(&seen(5, &places), &voters(3)), Cause::Scaling, "p3");
    }
}

#[test]
fn a_learner_that_lost_its_data_begins_again() {
    let mut places = heard(3);
    places.extend([Some((24, BLANK)), None]);
    let mut group = voters(3);
    group.members.push(member(3, 14, false));
    assert_eq!(act(&seen(5, &places), &group), remove(Cause::Scaling, "p3", 14));
    // The same for one that cannot vouch for its data: it has no vote that could be missed.
    places[3] = Some((14, MemberState::Quarantined));
    assert_eq!(act(&seen(5, &places), &group), remove(Cause::Scaling, "p3", 14));
    group.members.pop();
    assert_eq!(act(&seen(5, &places), &group), release(Cause::Scaling, "p3"));
}

#[test]
fn the_highest_leave_first_and_their_pods_after_them() {
    let evidence = seen(3, &heard(5));
    let mut group = voters(5);
    for (pod, id) in [("p4", 5), ("p3", 4)] {
        assert_eq!(act(&evidence, &group), remove(Cause::Scaling, pod, id));
        group.members.pop();
    }
    waits(act(&evidence, &group), Cause::Scaling, "p3 has left the group");
    assert_eq!(act(&seen(3, &heard(3)), &group), None);
}

#[test]
fn a_member_that_is_no_pod_of_the_cluster_is_left_alone() {
    let mut group = voters(3);
    group.members.push(GroupMember {
        ordinal: None,
        pod: "elsewhere".to_owned(),
        ..member(9, 99, false)
    });
    assert_eq!(act(&seen(3, &heard(3)), &group), None);
}

#[test]
fn a_member_that_lost_its_volume_takes_its_own_place_as_a_new_one() {
    let lost = |state| seen(3, &[Some((1, MEMBER)), Some((12, state)), Some((3, MEMBER))]);
    let mut group = voters(3);
    group.members[1].heard = false;
    assert_eq!(act(&lost(BLANK), &group), replace("p1", 2, 12));
    // Its leader was lost while it caught up: it goes on, and is not let in as a fourth.
    group.members.push(member(1, 12, false));
    assert_eq!(act(&lost(MEMBER), &group), replace("p1", 2, 12));

    // There is no copy left that could be spared: it waits for no other.
    lose(&mut group, &[2]);
    assert_eq!(act(&lost(BLANK), &group), replace("p1", 2, 12));
}

#[test]
fn two_lost_volumes_of_five_are_replaced_one_after_the_other() {
    let mut places = heard(3);
    places.extend([Some((14, BLANK)), Some((15, BLANK))]);
    let mut group = voters(5);
    lose(&mut group, &[3, 4]);
    assert_eq!(act(&seen(5, &places), &group), replace("p3", 4, 14));
    group.members[3] = member(3, 14, true);
    places[3] = Some((14, MEMBER));
    assert_eq!(act(&seen(5, &places), &group), replace("p4", 5, 15));
}

/// p1 lost its volume a second time while its first successor, 12, caught up. 12 has the name and would keep 13 out.
#[test]
fn a_member_that_lost_its_volume_twice_is_replaced_by_the_second_successor() {
    let evidence = seen(3, &[Some((1, MEMBER)), Some((13, BLANK)), Some((3, MEMBER))]);
    let mut group = voters(3);
    group.members.push(member(1, 12, false));
    lose(&mut group, &[1, 3]);
    assert_eq!(act(&evidence, &group), remove(Cause::Replacing, "p1", 12));
    // The leader would wait for 12 for a minute; its removal ends that.
    group.running = running(ChangeKind::Replace, 12, "p1 catches up");
    assert_eq!(act(&evidence, &group), remove(Cause::Replacing, "p1", 12));
    group.running = None;
    group.members.pop();
    assert_eq!(act(&evidence, &group), replace("p1", 2, 13));
    // The old volume was put back instead.
    group.members.push(member(1, 12, false));
    assert_eq!(act(&seen(3, &heard(3)), &group), remove(Cause::Replacing, "p1", 12));
}

#[test]
fn a_learner_does_not_vote_beside_the_voter_that_it_replaces() {
    let mut group = voters(3);
    lose(&mut group, &[1]);
    group.members.push(member(1, 12, false));
    let silent = seen(3, &[Some((1, MEMBER)), None, Some((3, MEMBER))]);
    waits(act(&silent, &group), Cause::Scaling, "waiting to hear from p1");
    // It was let in all the same: the lost one goes.
    group.members[3].voter = true;
    let evidence = seen(3, &[Some((1, MEMBER)), Some((12, MEMBER)), Some((3, MEMBER))]);
    assert_eq!(act(&evidence, &group), remove(Cause::Replacing, "p1", 2));
}

/// 5 → 3 because p4's node died, and p1 lost its volume.
#[test]
fn a_dead_member_that_shall_go_is_removed_before_anything_waits_for_it() {
    let places = [Some((1, MEMBER)), Some((12, BLANK)), Some((3, MEMBER)), Some((4, MEMBER)), None];
    let mut group = voters(5);
    lose(&mut group, &[1, 4]);
    assert_eq!(act(&seen(3, &places), &group), remove(Cause::Scaling, "p4", 5));
    group.members.pop();
    assert_eq!(act(&seen(3, &places), &group), replace("p1", 2, 12));
    // A quarantined member waits for all others, and not for one that must go.
    let mut places = heard(5);
    places[1] = Some((0, MemberState::Quarantined));
    places[4] = None;
    let mut group = voters(5);
    lose(&mut group, &[1, 4]);
    assert_eq!(act(&seen(3, &places), &group), remove(Cause::Scaling, "p4", 5));
}

/// A leader that has just been elected has not heard all members yet: that makes none dead.
#[test]
fn a_member_that_answers_or_that_a_new_leader_has_not_heard_yet_is_not_taken_for_dead() {
    let mut group = voters(5);
    lose(&mut group, &[0, 4]);
    let mut places = heard(5);
    places[0] = None;
    waits(act(&seen(3, &places), &group), Cause::Scaling, "waiting for p0");
    // It does not answer here either, but the leader has heard no majority yet.
    places[4] = None;
    (group.members[1].heard, group.members[2].heard) = (false, false);
    waits(act(&seen(3, &places), &group), Cause::Scaling, "waiting for p0");
}

/// 4 live voters of 5 survive one more loss, 3 of 4 none.
#[test]
fn a_live_voter_leaves_only_while_every_voter_that_stays_is_there() {
    let mut group = voters(5);
    lose(&mut group, &[0]);
    let words = "p4 leaves the group when all voters that stay are caught up: waiting for p0";
    waits(act(&seen(3, &heard(5)), &group), Cause::Scaling, words);
    group.members[0].heard = true;
    waits(act(&seen(3, &heard(5)), &group), Cause::Scaling, words);
    group.members[0] = member(0, 1, true);
    // One that must go as well is not waited for; it goes first.
    group.members[3].caught_up = false;
    assert_eq!(act(&seen(3, &heard(5)), &group), remove(Cause::Scaling, "p3", 4));
    // A learner has no vote that could be missed.
    let mut group = voters(3);
    group.members[0].caught_up = false;
    group.members.push(member(3, 14, false));
    assert_eq!(act(&seen(3, &heard(3)), &group), remove(Cause::Scaling, "p3", 14));
}

#[test]
fn a_lost_member_that_shall_go_anyway_is_not_replaced_first() {
    let mut places = heard(4);
    places.push(Some((25, BLANK)));
    let mut group = voters(5);
    lose(&mut group, &[4]);
    assert_eq!(act(&seen(3, &places), &group), remove(Cause::Scaling, "p4", 5));
}

#[test]
fn a_member_that_cannot_vouch_for_its_data_is_released_when_the_others_have_everything() {
    let quarantined = seen(3, &[Some((1, MEMBER)), Some((0, MemberState::Quarantined)), Some((3, MEMBER))]);
    let mut group = voters(3);
    group.members[1].heard = false;
    assert_eq!(act(&quarantined, &group), release(Cause::Replacing, "p1"));
    group.members[0].caught_up = false;
    waits(act(&quarantined, &group), Cause::Replacing, "waiting for p0");
    group.members[0].caught_up = true;
    group.members[2].heard = false;
    waits(act(&quarantined, &group), Cause::Replacing, "waiting for p2");
    // A member that has left the group meanwhile has nothing to wait for.
    let mut two = voters(3);
    two.members.remove(1);
    assert_eq!(act(&quarantined, &two), release(Cause::Scaling, "p1"));
}

#[test]
fn one_change_at_a_time() {
    let mut group = voters(3);
    group.running = running(ChangeKind::Replace, 12, "p1 catches up");
    waits(act(&seen(5, &heard(3)), &group), Cause::Replacing, "catches up");
    group.running = running(ChangeKind::Promote, 12, "p1 is being promoted");
    waits(act(&seen(5, &heard(3)), &group), Cause::Scaling, "promoted");
}

#[test]
fn a_pod_that_cannot_start_keeps_no_other_from_joining() {
    let mut seen = seen(3, &[Some((1, MEMBER)), None, Some((9, BLANK))]);
    assert!(matches!(act(&seen, &voters(1)), Some((_, Act::Wait(_)))));
    seen.places[1].run.get_or_insert_default().blocked = true;
    assert!(matches!(act(&seen, &voters(1)), Some((_, Act::AddLearner { id: 9, .. }))));
}
