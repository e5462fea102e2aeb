//! Selects outdated pods that never became ready, so that they are recreated.
//!
//! `OnDelete` protects a pod that may hold a vote, or a member that others depend on. A pod that was never ready, and whose process is not
//! running or is blank, holds neither, and no spec change would reach it otherwise. A responding voter is left to the rollout. So is a pod
//! that was once ready, unless a rollout has failed on it. A pod whose volume is being filled is never recreated.

use kvfleet_api::admin::MemberState;
use kvfleet_crds::cluster::Formation;

use super::{group::GroupView, rollout, startup};
use crate::cluster::observe::{Member, Observed, PollResult, claims, pod_state::PodState};

/// Time for which the pod that stopped a rollout is kept. Its log shows the cause, and it starts by itself if the image is pushed. Afterwards
/// it is recreated to restore the group's redundancy.
const KEEP_FAILED_POD_SECONDS: i64 = 600;

/// Returns the pods to delete. `spec_hash` is the hash of the current spec.
pub(super) fn recreatable(observed: &Observed, spec_hash: &str) -> Vec<String> {
    let name = |member: &Member| member.pod_info.as_ref().filter(|pod| !pod.filling).map(|_| member.pod.clone());
    let Some(good) = rollout::fallback(observed, spec_hash) else {
        return stuck_pods(observed, spec_hash).filter_map(name).collect();
    };
    let has_hash = |member: &Member, hash: &str| member.pod_info.as_ref().is_some_and(|pod| pod.spec_hash.as_deref() == Some(hash));
    let is_blocked = |member: &Member| {
        member
            .pod_info
            .as_ref()
            .is_some_and(|pod| matches!(pod.state, PodState::Blocked(_)) && !pod.deleting)
    };
    let members = || observed.members.iter();
    let voters = || startup::voters(observed);
    let is_voter = |member: &Member| voters().any(|voter| voter.pod == member.pod);
    let lacks_redundancy = voters().count() < 3 || voters().filter(|member| !member.is_pod_ready()).count() > 1;
    let has_failed = |member: &&Member| {
        let Some(stuck) = rollout::stuck(observed) else { return false };
        let is_expired = startup::age(observed, stuck.since.0) >= KEEP_FAILED_POD_SECONDS
            || member
                .pod_info
                .as_ref()
                .is_some_and(|pod| startup::has_missed_deadline(observed, pod));
        let never_ran = member.pod_info.as_ref().is_some_and(|pod| pod.never_ran && !pod.deleting);
        let is_disposable = member.report.is_none() && (never_ran || !observed.cluster.spec.storage.is_in_memory());
        let is_down = is_blocked(member) || is_overdue(observed, member);
        // A running process may be replaying a long log, so it gets the full time.
        has_hash(member, spec_hash)
            && is_disposable
            && is_down
            && (is_expired || (lacks_redundancy && is_voter(member) && (never_ran || is_blocked(member))))
    };
    let earlier = stuck_pods(observed, &good.hash).filter(|member| !has_hash(member, spec_hash));
    earlier.chain(members().filter(has_failed)).filter_map(name).collect()
}

fn stuck_pods<'a>(observed: &'a Observed, spec_hash: &'a str) -> impl Iterator<Item = &'a Member> {
    let formation = if claims::awaits_adoption(observed) {
        Formation::Formed
    } else {
        observed.formation()
    };
    observed.members.iter().filter(move |member| {
        let Some(pod) = &member.pod_info else { return false };
        let outdated = pod.spec_hash.as_deref() != Some(spec_hash);
        // A volume preserves the data. In-memory data is lost with the pod, and may include a voter's entries.
        let loses_no_data = !observed.cluster.spec.storage.is_in_memory() || pod.never_ran || formation != Formation::Formed;
        let is_idle = || holds_nothing(member, &pod.state, formation) || is_overdue(observed, member);
        outdated && pod.never_ready && !pod.deleting && is_idle() && (loses_no_data || member.report.is_some())
    })
}

/// Whether the pod's start has timed out, and neither the operator nor the leader can reach it.
fn is_overdue(observed: &Observed, member: &Member) -> bool {
    let since = member
        .pod_info
        .as_ref()
        .filter(|pod| pod.never_ready && !pod.deleting)
        .and_then(|pod| pod.started.max(pod.created));
    let is_reachable = |group: GroupView| {
        group
            .members
            .iter()
            .any(|recorded| recorded.pod == member.pod && recorded.reachable)
    };
    since.is_some_and(|since| startup::age(observed, since) >= startup::START_TIMEOUT_SECONDS)
        && matches!(member.poll_result(), PollResult::NoResponse(_))
        && !GroupView::of(observed).is_some_and(is_reachable)
}

fn holds_nothing(member: &Member, state: &PodState, formation: Formation) -> bool {
    match (&member.report, state) {
        // Between the recorded intent and the group's first entries, founders are blank but still needed.
        (Some(report), _) => report.state == MemberState::Blank && formation != Formation::Intended,
        (None, PodState::Blocked(_)) => true,
        // In a formed group, a starting pod may return with a vote.
        (None, PodState::Starting) => formation != Formation::Formed,
        (None, PodState::Running) => false,
    }
}

#[cfg(test)]
mod tests {
    use kvfleet_api::admin::Role;
    use kvfleet_crds::cluster::ShardStatus;

    use super::*;
    use crate::cluster::fixtures::{claim, cluster, observed, pod, report};

    fn observed_with(formation: Formation, state: PodState, never_ready: bool, reported: Option<MemberState>) -> Observed {
        let mut observed = observed("{storage: {size: 1Gi}}");
        observed.status.shards = vec![ShardStatus::new(0, formation)];
        let mut info = pod("old");
        info.state = state;
        info.never_ready = never_ready;
        info.ready = false;
        observed.members[1].pod_info = Some(info);
        observed.members[1].report = reported.map(|state| {
            let mut report = report(1, Role::Follower);
            report.state = state;
            report
        });
        observed
    }

    #[test]
    fn only_never_ready_pod_without_state_is_recreated() {
        let blocked = || PodState::Blocked("no such image".to_owned());
        use Formation::{Formed, Intended, Pending};
        for (formation, state, never_ready, reported, is_recreated) in [
            (Pending, blocked(), true, None, true),
            (Formed, blocked(), true, None, true),
            (Intended, blocked(), true, None, true),
            (Pending, PodState::Starting, true, None, true),
            (Formed, PodState::Starting, true, None, false),
            (Pending, PodState::Running, true, Some(MemberState::Blank), true),
            (Formed, PodState::Running, true, Some(MemberState::Blank), true),
            (Intended, PodState::Running, true, Some(MemberState::Blank), false),
            // The pod was once ready, so it holds a vote and recovers by itself.
            (Formed, blocked(), false, None, false),
            // The member is in the group, or may be.
            (Formed, PodState::Running, true, Some(MemberState::Member), false),
            (Pending, PodState::Running, true, Some(MemberState::Member), false),
            (Formed, PodState::Running, true, Some(MemberState::Quarantined), false),
            (Formed, PodState::Running, true, None, false),
        ] {
            let observed = observed_with(formation, state.clone(), never_ready, reported);
            let pods: Vec<&str> = stuck_pods(&observed, "new").map(|member| member.pod.as_str()).collect();
            let expected: &[&str] = if is_recreated { &["prod-s0-1"] } else { &[] };
            assert_eq!(pods, expected, "{formation:?} {state:?} {never_ready} {reported:?}");
        }
    }

    /// Two such pods may be the majority that has acknowledged a write.
    #[test]
    fn pod_that_may_hold_in_memory_data_is_kept() {
        for (formation, never_ran, reported, is_recreated) in [
            (Formation::Formed, false, None, false),
            (Formation::Formed, true, None, true),
            (Formation::Formed, false, Some(MemberState::Blank), true),
            (Formation::Pending, false, None, true),
        ] {
            let mut observed = observed_with(formation, PodState::Blocked("CrashLoopBackOff".to_owned()), true, reported);
            observed.cluster = cluster("{storage: {size: 1Gi, engine: memory}}").into();
            observed.members[1].pod_info.as_mut().unwrap().never_ran = never_ran;
            assert_eq!(
                stuck_pods(&observed, "new").count() == 1,
                is_recreated,
                "{formation:?} {never_ran} {reported:?}"
            );
        }
    }

    #[test]
    fn starting_pod_on_a_formed_claim_is_kept_without_status() {
        for formed in [false, true] {
            let mut observed = observed_with(Formation::Pending, PodState::Starting, true, None);
            observed.claims = vec![claim("data-prod-s0-1", Some("id"), formed)];
            assert_eq!(recreatable(&observed, "new").is_empty(), formed);
        }
    }

    #[test]
    fn overdue_pod_is_kept_while_its_volume_is_being_filled() {
        for state in [PodState::Starting, PodState::Blocked("it cannot be scheduled".to_owned())] {
            for filling in [false, true] {
                let mut observed = observed_with(Formation::Formed, state.clone(), true, None);
                let pod = observed.members[1].pod_info.as_mut().unwrap();
                pod.filling = filling;
                pod.created = Some(observed.now - std::time::Duration::from_secs(3_600));
                assert_eq!(recreatable(&observed, "new").is_empty(), filling, "{state:?}");
            }
        }
    }

    #[test]
    fn current_and_terminating_pods_are_kept() {
        let mut observed = observed_with(Formation::Pending, PodState::Starting, true, None);
        assert_eq!(stuck_pods(&observed, "old").count(), 0);
        observed.members[1].pod_info.as_mut().unwrap().deleting = true;
        assert_eq!(stuck_pods(&observed, "new").count(), 0);
    }
}
