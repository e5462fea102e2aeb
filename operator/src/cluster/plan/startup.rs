//! Decides whether a pod that is not ready yet has failed, or is only waiting for the platform.

use k8s_openapi::jiff::Timestamp;
use kvfleet_crds::conditions::PROGRESS_DEADLINE_SECONDS;

use crate::cluster::observe::{Member, Observed, PodInfo};
use crate::cluster::shard::shard;

/// A new pod may be blocked for this long in a normal start, while its volume is being bound.
pub(super) const BLOCKED_TIMEOUT_SECONDS: i64 = 10;
/// A pod has failed if its member has not reached the leader within this time from its start.
pub(super) const START_TIMEOUT_SECONDS: i64 = 60;

/// Returns the seconds for which the pod has waited for a node, a volume or its image. `None` once it has started or failed.
pub(super) fn platform_wait(observed: &Observed, pod: &PodInfo) -> Option<i64> {
    let waits = pod.started.is_none() && pod.never_ready && pod.state.is_normal_wait();
    if waits { Some(age(observed, pod.created?)) } else { None }
}

pub(super) fn has_missed_deadline(observed: &Observed, pod: &PodInfo) -> bool {
    platform_wait(observed, pod).is_some_and(|seconds| seconds >= PROGRESS_DEADLINE_SECONDS)
}

/// Whether a running group has lost its quorum, so that it cannot wait for the platform. If all pods are new, as after hibernation or with
/// one member, the outage is part of the restart.
pub(super) fn has_lost_quorum(observed: &Observed) -> bool {
    let is_up = |member: &&Member| member.report.is_some() || member.is_pod_ready();
    let has_served = voters(observed).any(|member| member.pod_info.as_ref().is_some_and(|pod| !pod.never_ready));
    has_served && voters(observed).filter(is_up).count() * 2 <= voters(observed).count()
}

/// The members that status records as voters.
pub(super) fn voters(observed: &Observed) -> impl Iterator<Item = &Member> {
    let recorded = || shard(&observed.status).into_iter().flat_map(|shard| &shard.members);
    let is_voter = move |member: &&Member| recorded().any(|recorded| recorded.voter && recorded.pod == member.pod);
    observed.members.iter().filter(is_voter)
}

/// Returns the seconds since `time`.
pub(super) fn age(observed: &Observed, time: Timestamp) -> i64 {
    observed.now.as_second() - time.as_second()
}
