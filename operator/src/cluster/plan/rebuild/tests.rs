use kvfleet_api::admin::MemberInfo;
use kvfleet_crds::cluster::{Formation, ShardStatus};

use super::*;
use crate::cluster::fixtures::{observed, pod, report};

fn source() -> RebuildSource {
    RebuildSource {
        pod: "prod-s0-0".to_owned(),
        id: "1".to_owned(),
        term: TERM_STEP,
    }
}

/// Five voters, of which the first `responding` are up. The first two are listed as survivors.
fn group(responding: u64, phase: RebuildPhase) -> Observed {
    let mut observed =
        observed("{replicas: 5, storage: {size: 1Gi}, rebuild: {survivors: [prod-s0-0, prod-s0-1], acknowledgeDataLoss: id}}");
    let member = |ordinal| {
        let mut report = report(ordinal, Role::Follower);
        report.members = (1..=5)
            .map(|id| MemberInfo {
                id,
                ..report.members[0].clone()
            })
            .collect();
        (report.ready, report.leader) = (false, None);
        Member {
            pod_info: (ordinal < responding).then(|| pod("hash")),
            report: (ordinal < responding).then_some(report),
            ..Member::empty(format!("prod-s0-{ordinal}"))
        }
    };
    observed.members = (0..5).map(member).collect();
    let rebuild = Some(RebuildStatus {
        request: observed.cluster.spec.rebuild.clone().unwrap(),
        phase,
        message: String::new(),
        source: (phase != RebuildPhase::Accepted).then(source),
    });
    observed.status.shards = vec![ShardStatus {
        rebuild,
        ..ShardStatus::new(0, Formation::Formed)
    }];
    observed
}

fn report_mut(observed: &mut Observed, ordinal: usize) -> &mut MemberReport {
    observed.members[ordinal].report.as_mut().unwrap()
}

#[test]
fn newest_log_wins_over_longest() {
    let mut observed = group(2, RebuildPhase::Accepted);
    let longest = report_mut(&mut observed, 1);
    (longest.last_log_term, longest.last_log_index) = (Some(3), Some(900));
    assert_eq!(next(&observed), Some(Action::Choose(source())));
}

#[test]
fn every_survivor_must_respond_and_have_data() {
    assert!(matches!(next(&group(1, RebuildPhase::Accepted)), Some(Action::Wait(message)) if message.contains("prod-s0-1")));
    let mut observed = group(2, RebuildPhase::Accepted);
    report_mut(&mut observed, 1).last_log_term = None;
    assert!(matches!(next(&observed), Some(Action::Refuse(reason)) if reason.contains("spec.image")));
    report_mut(&mut observed, 1).state = MemberState::Blank;
    assert!(matches!(next(&observed), Some(Action::Refuse(reason)) if reason.contains("no data")));
}

#[test]
fn group_that_may_have_a_quorum_is_not_rebuilt() {
    for phase in [RebuildPhase::Accepted, RebuildPhase::Fencing] {
        assert_eq!(next(&group(3, phase)), Some(Action::Refuse(HAS_QUORUM.to_owned())));
        let mut unreachable = group(3, phase);
        unreachable.members[2].report = None;
        assert!(matches!(next(&unreachable), Some(Action::Wait(message)) if message.contains("prod-s0-2 is ready")));
    }
}

#[test]
fn other_members_are_fenced_before_the_rebuild_starts() {
    let pods = (1..5).map(|ordinal| format!("prod-s0-{ordinal}")).collect();
    assert_eq!(
        next(&group(2, RebuildPhase::Fencing)),
        Some(Action::Fence { source: source(), pods })
    );
    let mut observed = group(1, RebuildPhase::Rebuilding);
    assert_eq!(next(&observed), Some(Action::Start(source())));
    report_mut(&mut observed, 0).id = 9;
    assert!(
        matches!(next(&observed), Some(Action::Refuse(_))),
        "the pod runs a different member"
    );
    let rebuilt = report_mut(&mut observed, 0);
    (rebuilt.term, rebuilt.role) = (TERM_STEP + 1, Some(Role::Primary));
    assert_eq!(next(&observed), Some(Action::Complete { founder: 9 }));
}

#[test]
fn finished_request_has_no_effect_at_a_later_loss() {
    for phase in [RebuildPhase::Completed, RebuildPhase::Refused, RebuildPhase::Ignored] {
        assert_eq!(next(&group(2, phase)), None);
    }
}

#[test]
fn running_member_of_the_old_group_is_fenced_again() {
    let mut observed = group(2, RebuildPhase::Completed);
    let leader = report_mut(&mut observed, 0);
    (leader.term, leader.role) = (TERM_STEP + 7, Some(Role::Primary));
    assert_eq!(next(&observed), None, "it is in the leader's membership");
    report_mut(&mut observed, 0).members.truncate(1);
    assert_eq!(
        next(&observed),
        Some(Action::Fence {
            source: source(),
            pods: vec!["prod-s0-1".to_owned()]
        })
    );
}

#[test]
fn wait_for_unresponsive_survivor_names_the_remedy() {
    for (phase, remedy) in [
        (RebuildPhase::Fencing, "rebuild.survivors"),
        (RebuildPhase::Rebuilding, "its volume claim"),
    ] {
        assert!(matches!(next(&group(0, phase)), Some(Action::Wait(message)) if message.contains(remedy)));
    }
}
