//! Plans a `spec.rebuild`: choose the survivor, fence the other members, then start the new group. Status records each phase before it
//! runs.
//!
//! Only a request that `status::rebuild` has accepted is executed. The normal membership rules then scale up the new single-member group.

use kvfleet_api::admin::{self, MemberReport, MemberState, Role};
use kvfleet_crds::cluster::{RebuildPhase, RebuildSource, RebuildStatus};

use crate::cluster::observe::{Member, Observed, data_loss, members::primary, sizing};
use crate::cluster::shard::shard;

const TERM_STEP: u64 = admin::Rebuild::TERM_STEP;

/// The reason for refusing to rebuild a group that still has a quorum.
const HAS_QUORUM: &str = "a majority of the voters is available, so lost members are replaced without losing data";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Wait. Holds the reason, for status.
    Wait(String),
    /// Record that the request is refused, and why. Any fence of this rebuild is reverted first.
    Refuse(String),
    /// Record the survivor.
    Choose(RebuildSource),
    /// Write the fence, and delete these pods so that they start with it.
    Fence { source: RebuildSource, pods: Vec<String> },
    /// Send the rebuild request to the survivor.
    Start(RebuildSource),
    /// Record that the new group runs under this leader.
    Complete { founder: u64 },
}

impl std::fmt::Display for Action {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Action::Wait(message) => formatter.write_str(message),
            Action::Refuse(reason) => write!(formatter, "spec.rebuild is refused: {reason}; remove the field, or correct it"),
            Action::Choose(source) => write!(formatter, "{} is the most advanced survivor", source.pod),
            Action::Fence { source, .. } => write!(formatter, "fencing the old group in favour of {}", source.pod),
            Action::Start(source) => write!(formatter, "{} restarts as the only voter of the new group", source.pod),
            Action::Complete { .. } => {
                formatter.write_str("the group is rebuilt, and writes that its survivor lacked are lost; spec.rebuild can be removed")
            }
        }
    }
}

/// Returns the next action, or `None` if no rebuild is in progress and no member of a replaced group is running.
pub fn next(observed: &Observed) -> Option<Action> {
    let record = shard(&observed.status).and_then(|shard| shard.rebuild.as_ref());
    let Some(record) = record else {
        return fence_stale_members(observed);
    };
    let is_requested = observed.cluster.spec.rebuild.as_ref() == Some(&record.request);
    match (record.phase, &record.source) {
        (RebuildPhase::Accepted, _) if is_requested => Some(check_quorum(observed).unwrap_or_else(|| choose(observed, record))),
        (RebuildPhase::Fencing, _) if !is_requested => Some(Action::Refuse(
            "it was changed before the rebuild was sent to the survivor".to_owned(),
        )),
        (RebuildPhase::Fencing, Some(source)) => Some(check_quorum(observed).unwrap_or_else(|| advance(observed, record.phase, source))),
        // The survivor may have received the request, so the rebuild cannot be cancelled while the survivor exists.
        (RebuildPhase::Rebuilding, Some(source)) => Some(advance(observed, record.phase, source)),
        _ => fence_stale_members(observed),
    }
}

/// Returns the member's report if it is in a group and its pod is not terminating.
fn active_report(member: &Member) -> Option<&MemberReport> {
    member.pod_info.as_ref().filter(|pod| !pod.deleting)?;
    member.report.as_ref().filter(|report| report.state == MemberState::Member)
}

/// Refuses or delays the rebuild if the old group has, or may have, a quorum.
fn check_quorum(observed: &Observed) -> Option<Action> {
    let reports = || observed.members.iter().filter_map(active_report);
    let newest = reports().max_by_key(|report| (report.last_log_term, report.last_log_index))?;
    let voters = || newest.members.iter().filter(|member| member.voter);
    let present = voters().filter(|voter| reports().any(|report| report.id == voter.id));
    if present.count() * 2 > voters().count() {
        return Some(Action::Refuse(HAS_QUORUM.to_owned()));
    }
    // A member is ready only under a leader with a quorum, even if the operator cannot reach them.
    let serves = |member: &&Member| member.report.as_ref().map_or(member.is_pod_ready(), |report| report.ready);
    let pod = &observed.members.iter().find(serves)?.pod;
    Some(Action::Wait(format!(
        "{pod} is ready, so there may be a quorum: nothing is rebuilt while it is"
    )))
}

fn choose(observed: &Observed, record: &RebuildStatus) -> Action {
    let mut candidates = Vec::new();
    for pod in &record.request.survivors {
        let refuse = |reason: &str| Action::Refuse(format!("rebuild.survivors names {pod}, which {reason}"));
        let Some((ordinal, member)) = (0..).zip(&observed.members).find(|(_, member)| member.pod == *pod) else {
            return refuse("is not a pod of this shard");
        };
        if ordinal >= sizing::desired(observed) {
            return refuse("spec.replicas would remove");
        }
        match (active_report(member), member.report.as_ref().map(|report| report.state)) {
            (Some(report), _) if report.last_log_term.is_some() => candidates.push((pod, report)),
            (Some(_), _) | (_, Some(MemberState::Blank)) => return refuse("holds no data"),
            (_, Some(MemberState::Quarantined)) => return refuse("is quarantined"),
            _ => return wait_for_survivor(observed, pod, "remove it from rebuild.survivors"),
        }
    }
    // Compare logs as Raft does: a longer log of an older term may end in entries that were never committed.
    let best = candidates
        .into_iter()
        .max_by_key(|(_, best)| (best.last_log_term, best.last_log_index));
    let Some((pod, report)) = best else {
        return Action::Refuse("rebuild.survivors is empty".to_owned());
    };
    let term = report.term.max(shard(&observed.status).and_then(|shard| shard.term).unwrap_or(0));
    Action::Choose(RebuildSource {
        pod: pod.clone(),
        id: report.id.to_string(),
        term: first_term(term).saturating_add(TERM_STEP),
    })
}

/// `remedy` gives up the survivor's data, so it is advised only if that data is gone.
fn wait_for_survivor(observed: &Observed, pod: &str, remedy: &str) -> Action {
    Action::Wait(match data_loss::of_member(observed, pod, None) {
        Some(loss) => format!("the survivor {pod} does not respond, and {loss}: {remedy}"),
        None => format!("waiting for a response from the survivor {pod}: if this persists, check its pod, its log and its node"),
    })
}

fn advance(observed: &Observed, phase: RebuildPhase, source: &RebuildSource) -> Action {
    let pod = &source.pod;
    let survivor = observed.members.iter().find(|member| member.pod == *pod);
    let Some(report) = survivor
        .and_then(|member| member.report.as_ref())
        .filter(|report| report.state != MemberState::Draining)
    else {
        let remedy = match phase {
            RebuildPhase::Rebuilding => "delete its volume claim and its pod, which ends this rebuild",
            _ => "remove it from rebuild.survivors",
        };
        return wait_for_survivor(observed, pod, remedy);
    };
    if report.term >= source.term {
        return match report.role {
            Some(Role::Primary) => Action::Complete { founder: report.id },
            _ => Action::Wait(format!("waiting for {pod} to lead the new group")),
        };
    }
    if report.id.to_string() != source.id || report.state != MemberState::Member {
        return Action::Refuse(format!("{pod} has lost its data since it was chosen"));
    }
    if phase == RebuildPhase::Rebuilding {
        return Action::Start(source.clone());
    }
    // Include unresponsive members: a pod on a partitioned node must not rejoin the Service unfenced. Also include one whose PVC a user has
    // deleted, although the PVC is then removed: otherwise it would keep running unfenced.
    let may_hold_data = |member: &&Member| member.report.as_ref().is_none_or(|report| report.state != MemberState::Blank);
    let others = observed.members.iter().filter(|member| member.pod != *pod).filter(may_hold_data);
    Action::Fence {
        source: source.clone(),
        pods: others.map(|member| member.pod.clone()).collect(),
    }
}

/// Fences members of a replaced group that are running because they started while the fence was removed manually.
fn fence_stale_members(observed: &Observed) -> Option<Action> {
    let leader = primary(observed)?.0.report.as_ref()?;
    let term = first_term(leader.term);
    let is_old = |report: &MemberReport| {
        report.term < term && report.last_log_term.is_some() && !leader.members.iter().any(|member| member.id == report.id)
    };
    let old = observed.members.iter().filter(|member| active_report(member).is_some_and(is_old));
    let pods: Vec<String> = old.map(|member| member.pod.clone()).collect();
    (!pods.is_empty()).then(|| Action::Fence {
        source: RebuildSource {
            pod: leader.name.clone(),
            id: leader.id.to_string(),
            term,
        },
        pods,
    })
}

/// Returns the term at which the group of this term began, or 0 if it was never rebuilt.
fn first_term(term: u64) -> u64 {
    term - term % TERM_STEP
}

#[cfg(test)]
mod tests {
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
            report.ready = false;
            report.leader = None;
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
        longest.last_log_term = Some(3);
        longest.last_log_index = Some(900);
        assert_eq!(next(&observed), Some(Action::Choose(source())));
    }

    #[test]
    fn every_survivor_must_respond_and_have_data() {
        assert!(matches!(next(&group(1, RebuildPhase::Accepted)), Some(Action::Wait(message)) if message.contains("prod-s0-1")));
        let mut observed = group(2, RebuildPhase::Accepted);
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
        rebuilt.term = TERM_STEP + 1;
        rebuilt.role = Some(Role::Primary);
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
        leader.term = TERM_STEP + 7;
        leader.role = Some(Role::Primary);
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
    fn unresponsive_survivor_is_given_up_only_on_evidence() {
        for (phase, remedy) in [
            (RebuildPhase::Fencing, "rebuild.survivors"),
            (RebuildPhase::Rebuilding, "its volume claim"),
        ] {
            let mut silent = group(0, phase);
            assert!(matches!(next(&silent), Some(Action::Wait(message)) if !message.contains(remedy)));

            silent.infra.claim_missing = vec![source().pod];
            assert!(matches!(next(&silent), Some(Action::Wait(message)) if message.contains(remedy)));
        }
    }
}
