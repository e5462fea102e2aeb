//! Volumes that go: those that are lost, and those of members that were scaled away. So do pods whose node is gone.
//!
//! In: [`PlanInput`]. Out: an [`Action`], or none. No copy of the data is given up unless a majority of the voters has everything without it.
//! Absent: the last look before a deletion (`execute::volumes`).

use kvfleet_api::admin::MemberState;
use kvfleet_crds::cluster::WhenScaled;

use super::action::Action;
use crate::cluster::{
    observe::volumes::{VolumeLoss, Volume},
    plan::{budget::VoterBudget, input::PlanInput, group::GroupView},
};

/// The write that brings a replacement on.
pub fn next(input: &PlanInput) -> Option<Action> {
    // The StatefulSet makes a claim together with its pod, and does not notice that one has gone.
    if let Some(pod) = input.volumes.infra.claim_missing.first() {
        return Some(Action::DeletePod(pod.clone()));
    }
    force_delete(input).or_else(|| replacements(input).find(|action| !action.is_idle()))
}

/// Does early what Kubernetes would do later, where nothing can be lost by it: the primary misses the member too, and a majority has the data.
fn force_delete(input: &PlanInput) -> Option<Action> {
    let group = input.group.as_ref()?;
    let may_delete = |pod: &String| !group.is_reachable(pod) && !input.fenced.contains(pod) && has_majority_without(input, group, pod);
    let (pod, node) = input.volumes.infra.node_deleted.iter().find(|(pod, _)| may_delete(pod))?;
    Some(Action::ForceDelete {
        pod: pod.clone(),
        node: node.clone(),
    })
}

/// What a replacement waits for. No restart may pass it: a deleted claim goes as soon as its pod does.
pub fn pending(input: &PlanInput) -> Option<Action> {
    replacements(input).find(Action::is_idle)
}

/// The claim of a member that has left the group, and whose pod is gone.
pub fn delete_retired(input: &PlanInput) -> Option<Action> {
    let (volumes, group) = (&input.volumes, input.group.as_ref()?);
    let has_left = |volume: &&Volume| {
        !group.members.iter().any(|member| member.pod == volume.pod) && !input.slots.iter().any(|slot| slot.pod == volume.pod)
    };
    let mut kept = volumes
        .surplus
        .iter()
        .filter(|volume| !volume.is_leftover && volume.loss != Some(VolumeLoss::Deleted));
    let volume = kept.find(has_left).filter(|_| volumes.when_scaled == WhenScaled::Delete)?;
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
    // A fenced member is kept for a person to look at, even when it is down.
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

/// How many voters in other pods are caught up. Each must say so too: the leader's word may be two seconds old.
fn copies_without(input: &PlanInput, group: &GroupView, pod: &str) -> usize {
    let responds = |id: u64| input.slots.iter().any(|slot| slot.reported == Some((id, MemberState::Member)));
    let others = group.voters().filter(|voter| voter.pod != pod);
    others.filter(|voter| voter.reachable && voter.caught_up && responds(voter.id)).count()
}
