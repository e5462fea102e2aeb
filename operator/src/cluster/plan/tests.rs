use kvfleet_api::admin::MemberState;

use super::{
    fixtures::member,
    group::GroupView,
    input::PodFlags,
    membership::{Action, ChangeCause},
    *,
};
use crate::cluster::observe::claims::FormedClaim;

const BLANK: MemberState = MemberState::Blank;
const MEMBER: MemberState = MemberState::Member;

fn founders(ids: &[u64]) -> Vec<MemberRef> {
    ids.iter()
        .enumerate()
        .map(|(ordinal, id)| MemberRef {
            pod: format!("p{ordinal}"),
            id: *id,
        })
        .collect()
}

fn input_with(formation: Formation, slots: [Option<(u64, MemberState)>; 3]) -> PlanInput {
    let has_founders = formation != Formation::Pending;
    let founders_if = |recorded: bool| if recorded { founders(&[1, 2, 3]) } else { Vec::new() };
    PlanInput {
        bootstrap: has_founders.then_some(1),
        founders: founders_if(has_founders),
        voters: founders_if(has_founders),
        ..fixtures::plan_input(formation, &slots)
    }
}

/// Formed claims for the first `count` pods.
fn claims(count: usize) -> Vec<FormedClaim> {
    (0..count)
        .map(|ordinal| FormedClaim {
            name: format!("data-p{ordinal}"),
            pod: format!("p{ordinal}"),
        })
        .collect()
}

/// Returns the next step if it is a membership change.
fn action(input: &PlanInput) -> Option<(ChangeCause, Action)> {
    match plan(input) {
        Step::Change(change) => Some((change.cause, change.action)),
        _ => None,
    }
}

fn is_lost(step: &Step) -> bool {
    matches!(step, Step::FormationLost(_))
}

fn is_wait(step: &Step) -> bool {
    matches!(step, Step::Wait(_))
}

#[test]
fn formation_requires_blank_members_and_no_formed_claim() {
    let all_blank = [Some((1, BLANK)), Some((2, BLANK)), Some((3, BLANK))];
    let fresh = input_with(Formation::Pending, all_blank);
    assert_eq!(plan(&fresh), Step::RecordIntent(founders(&[1, 2, 3])));

    let mut annotated = fresh;
    annotated.formed_claims = claims(1);
    assert!(is_lost(&plan(&annotated)));

    for undetermined in [None, Some((3, MemberState::Draining))] {
        let step = plan(&input_with(Formation::Pending, [Some((1, BLANK)), Some((2, BLANK)), undetermined]));
        assert_eq!(step, Step::Wait("waiting for a response from p2".to_owned()));
    }
}

#[test]
fn retained_data_is_adopted_if_a_majority_has_it() {
    let all = [Some((7, MEMBER)), Some((8, MEMBER)), Some((9, MEMBER))];
    assert_eq!(plan(&input_with(Formation::Pending, all)), Step::MarkFormed);
    for third in [None, Some((9, BLANK))] {
        let two = [Some((7, MEMBER)), Some((8, MEMBER)), third];
        assert_eq!(plan(&input_with(Formation::Pending, two)), Step::MarkFormed);
    }
    let one = [Some((7, MEMBER)), Some((8, BLANK)), None];
    assert!(is_wait(&plan(&input_with(Formation::Pending, one))));
    let one = [Some((7, MEMBER)), Some((8, BLANK)), Some((9, BLANK))];
    assert!(is_lost(&plan(&input_with(Formation::Pending, one))));
}

#[test]
fn only_the_recorded_bootstrap_member_initializes_the_group() {
    let step_for = |slots| plan(&input_with(Formation::Intended, slots));
    let initialize = Step::Initialize {
        bootstrap: founders(&[1]).remove(0),
        founders: founders(&[1, 2, 3]),
    };
    assert_eq!(step_for([Some((1, BLANK)), Some((2, BLANK)), Some((3, BLANK))]), initialize);
    // The other members need not respond again, because their ids are recorded.
    assert_eq!(step_for([Some((1, BLANK)), None, None]), initialize);
    assert!(is_wait(&step_for([None, Some((2, BLANK)), Some((3, BLANK))])));
    // The group is initialized but has not replicated yet, so the blank members have lost nothing.
    assert!(is_wait(&step_for([Some((1, MEMBER)), Some((2, BLANK)), Some((3, BLANK))])));
    assert!(is_wait(&step_for([Some((1, MEMBER)), None, None])));
    assert_eq!(step_for([Some((1, MEMBER)), Some((2, MEMBER)), Some((3, BLANK))]), Step::MarkFormed);
    assert_eq!(step_for([None, Some((2, MEMBER)), Some((3, MEMBER))]), Step::MarkFormed);
    // A pod whose volume was replaced in the meantime is a different member.
    assert!(is_lost(&step_for([Some((4, BLANK)), Some((2, BLANK)), Some((3, BLANK))])));
    assert!(is_lost(&step_for([Some((1, BLANK)), Some((2, BLANK)), Some((5, BLANK))])));
}

/// The members that do not respond may be a majority that joined the group before the volume was lost.
#[test]
fn volume_loss_during_formation_waits_for_all_reports() {
    let step_for = |slots| plan(&input_with(Formation::Intended, slots));
    for undetermined in [
        [Some((4, BLANK)), None, None],
        [Some((4, BLANK)), Some((2, MEMBER)), None],
        [Some((4, BLANK)), Some((2, BLANK)), Some((3, MemberState::Quarantined))],
    ] {
        assert!(is_wait(&step_for(undetermined)), "{undetermined:?}");
    }
    assert_eq!(step_for([Some((4, BLANK)), Some((2, MEMBER)), Some((3, MEMBER))]), Step::MarkFormed);
    assert!(is_lost(&step_for([Some((4, BLANK)), Some((2, MEMBER)), Some((3, BLANK))])));
}

/// A claim may hold data that is usable again once a missing volume returns. The user is advised to delete the claims and start over only
/// if every member is blank and the group never ran.
#[test]
fn no_message_advises_deleting_recoverable_data() {
    let data = [Some((1, MEMBER)), Some((8, BLANK)), Some((9, BLANK))];
    let blank = [Some((7, BLANK)), Some((8, BLANK)), Some((9, BLANK))];
    for (formation, slots, formed) in [
        (Formation::Pending, data, 0),
        (Formation::Pending, data, 3),
        (Formation::Pending, blank, 3),
        (Formation::Pending, blank, 5),
        (Formation::Intended, [Some((7, BLANK)), Some((2, MEMBER)), Some((3, BLANK))], 3),
        (Formation::Intended, blank, 5),
        (Formation::Formed, data, 3),
        (Formation::Formed, blank, 3),
        (Formation::Formed, [Some((7, BLANK)), Some((8, BLANK)), None], 3),
    ] {
        let mut input = input_with(formation, slots);
        input.formed_claims = claims(formed);
        let Step::FormationLost(message) = plan(&input) else {
            panic!("{formation:?} {slots:?}: {:?}", plan(&input));
        };
        assert!(!message.contains("delete"), "{message}");
        assert!(message.contains("Keep every volume claim"), "{message}");
        assert!(formed < 5 || message.contains("data-p3, data-p4"), "{message}");
        if slots.contains(&None) {
            assert!(message.contains("data-p2 exist"), "{message}");
        }
    }
    let mut never_ran = input_with(Formation::Intended, blank);
    never_ran.formed_claims = claims(3);
    assert!(matches!(plan(&never_ran), Step::FormationLost(message) if message.contains("delete the KvCluster and its volume claims")));
}

/// The KvCluster was recreated with one replica, but its group has three members. All three have slots.
#[test]
fn group_is_adopted_by_a_kvcluster_with_fewer_replicas() {
    let mut smaller = input_with(Formation::Pending, [Some((1, MEMBER)), None, None]);
    smaller.desired = 1;
    smaller.voters = founders(&[1, 2, 3]);
    smaller.formed_claims = claims(3);
    assert_eq!(plan(&smaller), Step::Wait("waiting for a response from p1, p2".to_owned()));
    smaller.slots[2].reported = Some((3, MEMBER));
    assert_eq!(plan(&smaller), Step::MarkFormed);
}

#[test]
fn blocked_scale_up_is_reported_with_and_without_a_leader() {
    let mut blocked = input_with(Formation::Formed, [Some((1, MEMBER)), Some((2, MEMBER)), Some((3, MEMBER))]);
    blocked.scale_up_blocker = Some("a foreign volume".to_owned());
    let halted = Step::Change(MemberChange {
        cause: ChangeCause::Scaling,
        action: Action::Halt("a foreign volume".to_owned()),
    });
    assert_eq!(plan(&blocked), halted);
    blocked.group = Some(GroupView {
        members: vec![member(0, 1, true), member(1, 2, true), member(2, 3, true)],
        active_change: None,
    });
    assert_eq!(plan(&blocked), halted);
    // Rolling restarts continue.
    blocked.leader = Some("p0".to_owned());
    let outdated = PodFlags {
        outdated: true,
        ready: true,
        running: true,
        blocked: false,
        terminating: false,
    };
    blocked.slots.iter_mut().for_each(|slot| slot.flags = Some(outdated));
    assert!(matches!(plan(&blocked), Step::Restart(Restart { action: restart::Action::Evict(pod), .. }) if pod == "p2"));
    // Replacements continue too.
    blocked.slots[1].reported = Some((12, BLANK));
    assert!(matches!(action(&blocked), Some((_, Action::Replace { old: 2, new: 12, .. }))));
}

#[test]
fn incomplete_intent_is_a_lost_formation() {
    let mut broken = input_with(Formation::Intended, [Some((1, BLANK)), Some((2, BLANK)), Some((3, BLANK))]);
    broken.bootstrap = None;
    assert!(is_lost(&plan(&broken)));
    broken.bootstrap = Some(1);
    broken.founders.pop();
    assert!(is_lost(&plan(&broken)));
}

#[test]
fn formed_group_is_never_formed_again() {
    let formed = |slots| plan(&input_with(Formation::Formed, slots));
    assert_eq!(formed([Some((1, MEMBER)), Some((2, MEMBER)), Some((3, MEMBER))]), Step::Converged);
    assert_eq!(formed([None, None, None]), Step::Converged);
    assert_eq!(formed([Some((1, MEMBER)), Some((2, MEMBER)), Some((9, BLANK))]), Step::Converged);
    assert!(is_lost(&formed([Some((1, MEMBER)), Some((8, BLANK)), Some((9, BLANK))])));
    assert!(is_lost(&formed([Some((7, BLANK)), Some((8, BLANK)), Some((9, BLANK))])));
}

#[test]
fn single_member_forms_a_group() {
    let mut single = input_with(Formation::Pending, [Some((1, BLANK)), None, None]);
    single.slots.truncate(1);
    assert_eq!(plan(&single), Step::RecordIntent(founders(&[1])));
}

#[test]
fn blank_pods_of_a_scale_up_are_not_data_loss() {
    let mut grown = input_with(Formation::Formed, [None, Some((8, BLANK)), Some((9, BLANK))]);
    grown.voters = founders(&[1]);
    assert_eq!(plan(&grown), Step::Converged);
    grown.voters = founders(&[1, 2, 3]);
    assert!(is_lost(&plan(&grown)));
    grown.voters.clear();
    assert!(is_lost(&plan(&grown)), "the voters are unknown");
}

#[test]
fn membership_changes_require_a_formed_group_with_a_leader() {
    let group = GroupView {
        members: vec![member(0, 1, true)],
        active_change: None,
    };
    for formation in [Formation::Pending, Formation::Intended] {
        let mut early = input_with(formation, [Some((1, BLANK)), Some((2, BLANK)), Some((3, BLANK))]);
        early.group = Some(group.clone());
        assert_eq!(action(&early), None);
    }
    let mut with_leader = input_with(Formation::Formed, [Some((1, MEMBER)), Some((2, BLANK)), Some((3, BLANK))]);
    with_leader.voters = founders(&[1]);
    with_leader.group = Some(group);
    assert!(matches!(
        action(&with_leader),
        Some((ChangeCause::Scaling, Action::AddLearner { id: 2, .. }))
    ));
}

#[test]
fn retained_data_may_belong_to_a_group_of_another_size() {
    let mut one_of_three = input_with(Formation::Pending, [Some((7, MEMBER)), Some((8, BLANK)), Some((9, BLANK))]);
    let voter = |id: u64| MemberRef {
        pod: format!("p{}", id - 7),
        id,
    };
    one_of_three.voters = vec![voter(7)];
    assert_eq!(
        plan(&one_of_three),
        Step::MarkFormed,
        "the group had one member, and the spec requests three"
    );
    one_of_three.voters = vec![voter(7), voter(10), voter(11)];
    assert!(is_lost(&plan(&one_of_three)));
}

fn in_memory(formation: Formation, slots: [Option<(u64, MemberState)>; 3]) -> Step {
    let mut input = input_with(formation, slots);
    input.in_memory = true;
    plan(&input)
}

#[test]
fn in_memory_group_forms_again_only_if_all_members_are_blank() {
    let formed = |slots| in_memory(Formation::Formed, slots);
    assert_eq!(
        formed([Some((7, BLANK)), Some((8, BLANK)), Some((9, BLANK))]),
        Step::RecordIntent(founders(&[7, 8, 9]))
    );
    // Pods come back one at a time, and the last one may still have data.
    for undetermined in [None, Some((3, MemberState::Draining))] {
        assert!(
            is_wait(&formed([Some((7, BLANK)), Some((8, BLANK)), undetermined])),
            "{undetermined:?}"
        );
    }
    for state in [MEMBER, MemberState::Quarantined] {
        let Step::FormationLost(message) = formed([Some((1, state)), Some((8, BLANK)), Some((9, BLANK))]) else {
            panic!("the user must decide about data that is left on one member");
        };
        assert!(
            message.contains("p0 may still hold records") && !message.contains("volume"),
            "{message}"
        );
    }
    // A majority survives, so the other member is replaced, as it is with volumes.
    assert_eq!(formed([Some((1, MEMBER)), Some((2, MEMBER)), Some((9, BLANK))]), Step::Converged);
    assert_eq!(formed([Some((1, MEMBER)), Some((2, MEMBER)), Some((3, BLANK))]), Step::Converged);
}

/// A member of the lost group that still runs somewhere could connect to a founder whose id it knows.
#[test]
fn member_of_a_lost_group_is_never_a_founder() {
    let old = founders(&[1, 2, 3]);
    let two_old = [Some((7, BLANK)), Some((2, BLANK)), Some((3, BLANK))];
    assert_eq!(in_memory(Formation::Intended, two_old), Step::RecreateBlank(old[1..].to_vec()));
    // Two voters of a formed group have held its entries, so their pods are kept even if they report blank.
    assert!(is_wait(&in_memory(Formation::Formed, two_old)));
    for formation in [Formation::Intended, Formation::Formed] {
        let step_for = |slots| in_memory(formation, slots);
        assert_eq!(
            step_for([Some((7, BLANK)), Some((8, BLANK)), Some((3, BLANK))]),
            Step::RecreateBlank(old[2..].to_vec()),
            "{formation:?}"
        );
        assert!(is_wait(&step_for([Some((7, BLANK)), Some((8, BLANK)), None])), "{formation:?}");
        assert_eq!(
            step_for([Some((7, BLANK)), Some((8, BLANK)), Some((9, BLANK))]),
            Step::RecordIntent(founders(&[7, 8, 9])),
            "{formation:?}"
        );
    }
}
