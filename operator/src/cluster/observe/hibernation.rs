//! Where a shard is between running and hibernated.
//!
//! In: the spec, the pods, and the conditions before. Out: a [`Phase`]. Absent: any change of the group. To Raft a hibernation is a clean
//! shutdown of all members, so there is nothing to record and nothing to form again.

use kube::ResourceExt;
use kvfleet_crds::conditions::{ConditionType, Reason, find};

use super::Observed;

/// Members that are not ready so many seconds after they were woken are missing like any other.
const WAKING: i64 = 120;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The members run on: this claim is being deleted, and only its pod keeps the data.
    Held(String),
    Stopping,
    Asleep,
    Waking,
}

/// None for a shard that is simply running.
pub fn phase(observed: &Observed) -> Option<Phase> {
    let maintenance = &observed.cluster.spec.maintenance;
    let pods = || observed.members.iter().filter_map(|member| member.seen.as_ref());
    let said = |type_, reason: Reason| find(&observed.status.conditions, type_).filter(|condition| condition.reason == reason.as_str());
    let was_asleep = said(ConditionType::AVAILABLE, Reason::HIBERNATED).is_some();
    let is_empty = pods().next().is_none();
    if maintenance.paused && !(was_asleep && is_empty) {
        return None;
    }
    if maintenance.hibernated || maintenance.paused {
        let deleted = observed.claims.iter().find(|claim| claim.metadata.deletion_timestamp.is_some());
        return Some(match deleted {
            Some(claim) if pods().any(|pod| !pod.deleting) => Phase::Held(claim.name_any()),
            _ if is_empty => Phase::Asleep,
            _ => Phase::Stopping,
        });
    }
    let waking = said(ConditionType::PROGRESSING, Reason::WAKING);
    let is_early = waking.is_some_and(|since| observed.now.as_second() - since.last_transition_time.0.as_second() < WAKING);
    (was_asleep || is_early).then_some(Phase::Waking)
}

/// Whether the shard is to have no pods.
pub fn is_stopped(observed: &Observed) -> bool {
    observed.cluster.spec.maintenance.hibernated && !matches!(phase(observed), Some(Phase::Held(_)))
}
