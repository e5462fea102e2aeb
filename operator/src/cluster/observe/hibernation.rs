//! Derives a shard's [`HibernationPhase`] from the spec, the pods and the previous conditions.
//!
//! To Raft, hibernation is a clean shutdown of all members, so nothing has to be recorded or formed again.

use kube::ResourceExt;
use kvfleet_crds::{
    cluster::Formation,
    conditions::{ConditionType, Reason, find},
};

use super::{Claim, Observed, claims::ordinal, pod_state::PodState};

/// Members that are still unready this long after waking count as missing.
const WAKE_TIMEOUT_SECONDS: i64 = 120;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HibernationPhase {
    /// The members keep running, because this PVC is being deleted or has lost its volume, and only its pod preserves the data.
    Blocked(String),
    Stopping,
    Hibernated,
    Waking,
}

/// Returns `None` for a shard that runs normally.
pub fn phase(observed: &Observed) -> Option<HibernationPhase> {
    let maintenance = &observed.cluster.spec.maintenance;
    let pods = || observed.members.iter().filter_map(|member| member.pod_info.as_ref());
    let with_reason =
        |type_, reason: Reason| find(&observed.status.conditions, type_).filter(|condition| condition.reason == reason.as_str());
    let was_hibernated = with_reason(ConditionType::AVAILABLE, Reason::HIBERNATED).is_some();
    let is_empty = pods().next().is_none();
    if maintenance.paused && !(was_hibernated && is_empty) {
        return None;
    }
    if maintenance.hibernated || maintenance.paused {
        let deleted = observed
            .claims
            .iter()
            .find(|claim| claim.metadata.deletion_timestamp.is_some() || (is_lost(claim) && is_in_use(observed, claim)));
        return Some(match deleted {
            Some(claim) if pods().any(|pod| !pod.deleting) => HibernationPhase::Blocked(claim.name_any()),
            _ if is_empty => HibernationPhase::Hibernated,
            _ => HibernationPhase::Stopping,
        });
    }
    let waking = with_reason(ConditionType::PROGRESSING, Reason::WAKING);
    let is_early = waking.is_some_and(|since| observed.now.as_second() - since.last_transition_time.0.as_second() < WAKE_TIMEOUT_SECONDS);
    (was_hibernated || is_early).then_some(HibernationPhase::Waking)
}

/// Whether the shard should have no pods.
pub fn is_stopped(observed: &Observed) -> bool {
    observed.cluster.spec.maintenance.hibernated && !matches!(phase(observed), Some(HibernationPhase::Blocked(_)))
}

/// Returns the deleted or lost PVCs that members would need to wake with their data.
pub fn missing_claims(observed: &Observed) -> Vec<String> {
    if observed.formation() != Formation::Formed {
        return Vec::new();
    }
    let kept = || {
        observed
            .claims
            .iter()
            .filter(|claim| claim.metadata.deletion_timestamp.is_none() && !is_lost(claim))
    };
    let names = observed.names();
    let needed = (0..observed.size).map(|ordinal| names.claim(observed.shard, ordinal));
    needed.filter(|name| !kept().any(|claim| claim.name_any() == *name)).collect()
}

fn is_lost(claim: &Claim) -> bool {
    claim.status.as_ref().and_then(|status| status.phase.as_deref()) == Some("Lost")
}

fn is_in_use(observed: &Observed, claim: &Claim) -> bool {
    let index = ordinal(&observed.names(), &claim.name_any());
    let pod = index.and_then(|index| observed.members.get(index as usize)?.pod_info.as_ref());
    pod.is_some_and(|pod| matches!(pod.state, PodState::Running) && !pod.deleting)
}
