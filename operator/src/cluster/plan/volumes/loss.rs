//! Plans the deletion of lost volumes, of volumes left by a scale-down, and of pods whose node was deleted.
//!
//! No copy of the data is discarded unless a majority of the voters is caught up without it. `execute::volumes` checks again before it
//! deletes.

use kvfleet_api::admin::MemberState;
use kvfleet_crds::cluster::WhenScaled;

use super::action::Action;
use crate::cluster::observe::volumes::{Volume, VolumeLoss};
use crate::cluster::plan::{budget::VoterBudget, group::GroupView, input::PlanInput};

/// Returns the next write that advances a replacement.
pub fn next(input: &PlanInput) -> Option<Action> {
    // The StatefulSet creates a PVC only together with its pod, and does not notice that one was deleted.
    if let Some(pod) = input.volumes.infra.claim_missing.first() {
        return Some(Action::DeletePod(pod.clone()));
    }
    force_delete(input).or_else(|| replacements(input).find(|action| !action.is_idle()))
}

/// Removes a pod of a deleted node before Kubernetes would. This is safe if the primary cannot reach the member either, and a majority has
/// the data.
fn force_delete(input: &PlanInput) -> Option<Action> {
    let group = input.group.as_ref()?;
    let may_delete = |pod: &String| !group.is_reachable(pod) && !input.fenced.contains(pod) && has_majority_without(input, group, pod);
    let (pod, node) = input.volumes.infra.node_deleted.iter().find(|(pod, _)| may_delete(pod))?;
    Some(Action::ForceDelete {
        pod: pod.clone(),
        node: node.clone(),
    })
}

/// Returns the wait of a blocked replacement. It takes precedence over restarts, because a deleted PVC is removed as soon as its pod stops.
pub fn pending(input: &PlanInput) -> Option<Action> {
    replacements(input).find(Action::is_idle)
}

/// Deletes the PVC of a member that has left the group, once its pod is gone.
pub fn delete_retired(input: &PlanInput) -> Option<Action> {
    let volumes = &input.volumes;
    if volumes.when_scaled != WhenScaled::Delete {
        return None;
    }
    let group = input.group.as_ref()?;
    let has_left = |volume: &&Volume| {
        !group.members.iter().any(|member| member.pod == volume.pod) && !input.slots.iter().any(|slot| slot.pod == volume.pod)
    };
    let mut kept = volumes
        .surplus
        .iter()
        .filter(|volume| !volume.is_leftover && volume.loss != Some(VolumeLoss::Deleted));
    let volume = kept.find(has_left)?;
    let is_healthy = group.active_change.is_none() && copies_without(input, group, &volume.pod) == group.voters().count();
    is_healthy.then(|| Action::DeleteRetired {
        claim: volume.claim.clone(),
        pod: volume.pod.clone(),
    })
}

fn replacements(input: &PlanInput) -> impl Iterator<Item = Action> {
    let volumes = input.volumes.desired.iter();
    volumes.filter_map(|volume| Some(replacement(input, volume, volume.loss.as_ref()?)))
}

fn replacement(input: &PlanInput, volume: &Volume, loss: &VolumeLoss) -> Action {
    let Volume { claim, pod, .. } = volume;
    let slot = input.slots.iter().find(|slot| slot.pod == *pod);
    if *loss == VolumeLoss::Deleted && (!volume.in_use || slot.is_some_and(|slot| slot.pod_is(|flags| flags.terminating))) {
        return Action::Wait(format!("{pod} gets a new volume when the volume claim {claim} is gone"));
    }
    let Some(group) = &input.group else {
        return Action::Wait(format!("{pod} keeps its volume claim until there is a primary"));
    };
    if group.voters().all(|voter| voter.pod == *pod) {
        return Action::Wait(format!(
            "{pod} has the only copy of the data, and loses it when its pod stops: set spec.replicas to 3, and it is replaced safely"
        ));
    }
    if !has_majority_without(input, group, pod) {
        return Action::Wait(format!("{pod} keeps its volume claim until a majority has all data without it"));
    }
    let serves = group.is_reachable(pod) || slot.is_some_and(|slot| slot.pod_is(|flags| flags.ready));
    // A fenced member is kept for inspection, even when it is down.
    let is_guarded = serves || input.fenced.contains(pod);
    if is_guarded && let Err(blocked) = VoterBudget::of(input).may_stop(pod) {
        return Action::Wait(format!("the replacement of {pod} waits {blocked}"));
    }
    match loss {
        VolumeLoss::Deleted if serves => Action::Evict(pod.clone()),
        VolumeLoss::Deleted => Action::DeletePod(pod.clone()),
        VolumeLoss::VolumeGone | VolumeLoss::NodeGone(_) => Action::DeleteLost {
            claim: claim.clone(),
            loss: loss.clone(),
        },
    }
}

fn has_majority_without(input: &PlanInput, group: &GroupView, pod: &str) -> bool {
    copies_without(input, group, pod) * 2 > group.voters().count()
}

/// Counts the caught-up voters in other pods. Each must also respond itself, because the leader's view may be two seconds old.
pub(super) fn copies_without(input: &PlanInput, group: &GroupView, pod: &str) -> usize {
    let responds = |id: u64| input.slots.iter().any(|slot| slot.reported == Some((id, MemberState::Member)));
    let others = group.voters().filter(|voter| voter.pod != pod);
    others
        .filter(|voter| voter.reachable && voter.caught_up && responds(voter.id))
        .count()
}
