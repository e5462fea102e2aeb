//! Pods that were made from an earlier spec and never became ready are made again.
//!
//! `OnDelete` protects what a pod may hold: a vote, and a member that others count on. A pod that was never ready, and whose process does
//! not run or is blank, holds neither, and no edit of the spec would reach it otherwise. In: the pods as seen. Out: which are to be
//! deleted. Absent: a voter that answers, and a pod that was ready once, unless a rollout has failed in it: restarting those is a rollout's.

use kvfleet_api::admin::MemberState;
use kvfleet_crds::cluster::Formation;

use super::{group::Group, rollout};
use crate::cluster::observe::{Heard, Member, Observed, pod_state::PodState};
use crate::cluster::shard::shard;

/// For so long the pod at which a rollout stopped is kept: its log tells why, and it comes up by itself when the image is pushed or a node
/// is added. After that the group gets its redundancy back.
const TRIAL_SECONDS: i64 = 600;

/// The pods to delete, where those of the present spec have this hash.
pub(super) fn expendable(observed: &Observed, spec_hash: &str) -> Vec<String> {
    let name = |member: &Member| member.pod.clone();
    let Some(good) = rollout::fallback(observed, spec_hash) else {
        return stuck(observed, spec_hash).map(name).collect();
    };
    let is_of = |member: &Member, hash: &str| member.seen.as_ref().is_some_and(|pod| pod.spec_hash.as_deref() == Some(hash));
    let is_blocked = |member: &Member| {
        member
            .seen
            .as_ref()
            .is_some_and(|pod| matches!(pod.state, PodState::Blocked(_)) && !pod.deleting)
    };
    let members = || observed.members.iter();
    let votes = |member: &Member| {
        shard(&observed.status).is_some_and(|shard| shard.members.iter().any(|known| known.voter && known.pod == member.pod))
    };
    let voters = || members().filter(|member| votes(member));
    let is_short = voters().count() < 3 || voters().filter(|member| !member.is_pod_ready()).count() > 1;
    let is_over = rollout::stuck(observed).is_some_and(|stuck| rollout::age(observed, stuck.since.0) >= TRIAL_SECONDS);
    let has_failed = |member: &&Member| {
        let never_ran = member.seen.as_ref().is_some_and(|pod| pod.never_ran && !pod.deleting);
        let is_free = member.report.is_none() && (never_ran || !observed.cluster.spec.storage.is_in_memory());
        let is_down = is_blocked(member) || is_overdue(observed, member);
        // A process that runs may be replaying a long log, and gets all of its time.
        is_of(member, spec_hash) && is_free && is_down && (is_over || (is_short && votes(member) && (never_ran || is_blocked(member))))
    };
    let earlier = stuck(observed, &good.hash).filter(|member| !is_of(member, spec_hash));
    earlier.chain(members().filter(has_failed)).map(name).collect()
}

fn stuck<'a>(observed: &'a Observed, spec_hash: &'a str) -> impl Iterator<Item = &'a Member> {
    let formation = observed.formation();
    observed.members.iter().filter(move |member| {
        let Some(pod) = &member.seen else { return false };
        let outdated = pod.spec_hash.as_deref() != Some(spec_hash);
        // A volume keeps what the last process wrote; memory goes with the pod, and a voter's entries may be in it.
        let keeps = !observed.cluster.spec.storage.is_in_memory() || pod.never_ran || formation != Formation::Formed;
        let is_idle = || holds_nothing(member, &pod.state, formation) || is_overdue(observed, member);
        outdated && pod.never_ready && !pod.deleting && is_idle() && (keeps || member.report.is_some())
    })
}

/// It has had its time to start, and neither the operator nor the leader hears it.
fn is_overdue(observed: &Observed, member: &Member) -> bool {
    let created = member
        .seen
        .as_ref()
        .filter(|pod| pod.never_ready && !pod.deleting)
        .and_then(|pod| pod.created);
    let is_heard = |group: Group| group.members.iter().any(|known| known.pod == member.pod && known.heard);
    created.is_some_and(|created| rollout::age(observed, created) >= rollout::START_SECONDS)
        && matches!(member.heard(), Heard::Silent(_))
        && !Group::of(observed).is_some_and(is_heard)
}

fn holds_nothing(member: &Member, state: &PodState, formation: Formation) -> bool {
    match (&member.report, state) {
        // Between the intention and the group's first entries its members are blank and yet counted on.
        (Some(report), _) => report.state == MemberState::Blank && formation != Formation::Intended,
        (None, PodState::Blocked(_)) => true,
        // In a group that runs, what is on its way may come back with a vote.
        (None, PodState::Starting) => formation != Formation::Formed,
        (None, PodState::Running) => false,
    }
}

#[cfg(test)]
mod tests {
    use kvfleet_api::admin::Role;
    use kvfleet_crds::cluster::ShardStatus;

    use super::*;
    use crate::cluster::fixtures::{cluster, observed, pod, report};

    fn with(formation: Formation, state: PodState, never_ready: bool, says: Option<MemberState>) -> Observed {
        let mut observed = observed("{storage: {size: 1Gi}}");
        observed.status.shards = vec![ShardStatus::of(0, formation)];
        let mut seen = pod("old");
        (seen.state, seen.never_ready, seen.ready) = (state, never_ready, false);
        observed.members[1].seen = Some(seen);
        observed.members[1].report = says.map(|state| {
            let mut report = report(1, Role::Follower);
            report.state = state;
            report
        });
        observed
    }

    #[test]
    fn only_a_pod_that_was_never_ready_and_holds_nothing_is_made_again() {
        let blocked = || PodState::Blocked("no such image".to_owned());
        use Formation::{Formed, Intended, Pending};
        for (formation, state, never_ready, says, again) in [
            (Pending, blocked(), true, None, true),
            (Formed, blocked(), true, None, true),
            (Intended, blocked(), true, None, true),
            (Pending, PodState::Starting, true, None, true),
            (Formed, PodState::Starting, true, None, false),
            (Pending, PodState::Running, true, Some(MemberState::Blank), true),
            (Formed, PodState::Running, true, Some(MemberState::Blank), true),
            (Intended, PodState::Running, true, Some(MemberState::Blank), false),
            // It was ready once: a vote that comes back by itself.
            (Formed, blocked(), false, None, false),
            // It is in the group, or may be.
            (Formed, PodState::Running, true, Some(MemberState::Member), false),
            (Pending, PodState::Running, true, Some(MemberState::Member), false),
            (Formed, PodState::Running, true, Some(MemberState::Quarantined), false),
            (Formed, PodState::Running, true, None, false),
        ] {
            let observed = with(formation, state.clone(), never_ready, says);
            let pods: Vec<&str> = stuck(&observed, "new").map(|member| member.pod.as_str()).collect();
            let expected: &[&str] = if again { &["prod-s0-1"] } else { &[] };
            assert_eq!(pods, expected, "{formation:?} {state:?} {never_ready} {says:?}");
        }
    }

    /// Two such pods may be the majority that has acknowledged something.
    #[test]
    fn memory_that_a_process_has_written_is_not_given_up() {
        for (formation, never_ran, says, again) in [
            (Formation::Formed, false, None, false),
            (Formation::Formed, true, None, true),
            (Formation::Formed, false, Some(MemberState::Blank), true),
            (Formation::Pending, false, None, true),
        ] {
            let mut observed = with(formation, PodState::Blocked("CrashLoopBackOff".to_owned()), true, says);
            observed.cluster = cluster("{storage: {size: 1Gi, engine: memory}}").into();
            observed.members[1].seen.as_mut().unwrap().never_ran = never_ran;
            assert_eq!(stuck(&observed, "new").count() == 1, again, "{formation:?} {never_ran} {says:?}");
        }
    }

    #[test]
    fn a_pod_of_this_spec_and_one_that_goes_are_left_alone() {
        let mut observed = with(Formation::Pending, PodState::Starting, true, None);
        assert_eq!(stuck(&observed, "old").count(), 0);
        observed.members[1].seen.as_mut().unwrap().deleting = true;
        assert_eq!(stuck(&observed, "new").count(), 0);
    }
}
