//! Volumes that go: those that are lost, and those of members that were scaled away. So do pods whose node is gone.
//!
//! In: [`Evidence`]. Out: an [`Act`], or none. No copy of the data is given up unless a majority of the voters has everything without it.
//! Absent: the last look before a deletion (`execute::volumes`).

use kvfleet_api::admin::MemberState;
use kvfleet_crds::cluster::WhenScaled;

use super::act::Act;
use crate::cluster::{
    observe::volumes::{Loss, Volume},
    plan::{budget::Budget, evidence::Evidence, group::Group},
};

/// The write that brings a replacement on.
pub fn next(evidence: &Evidence) -> Option<Act> {
    // The StatefulSet makes a claim together with its pod, and does not notice that one has gone.
    if let Some(pod) = evidence.volumes.surroundings.unclaimed.first() {
        return Some(Act::DeletePod(pod.clone()));
    }
    nodeless(evidence).or_else(|| replacements(evidence).find(|act| !act.is_idle()))
}

/// Does early what Kubernetes would do later, where nothing can be lost by it: the primary misses the member too, and a majority has the data.
fn nodeless(evidence: &Evidence) -> Option<Act> {
    let group = evidence.group.as_ref()?;
    let may_go = |pod: &String| !group.hears(pod) && !evidence.fenced.contains(pod) && has_majority_without(evidence, group, pod);
    let (pod, node) = evidence.volumes.surroundings.nodeless.iter().find(|(pod, _)| may_go(pod))?;
    Some(Act::ForceDelete {
        pod: pod.clone(),
        node: node.clone(),
    })
}

/// What a replacement waits for. No restart may pass it: a deleted claim goes as soon as its pod does.
pub fn awaited(evidence: &Evidence) -> Option<Act> {
    replacements(evidence).find(Act::is_idle)
}

/// The claim of a member that has left the group, and whose pod is gone.
pub fn retired(evidence: &Evidence) -> Option<Act> {
    let (volumes, group) = (&evidence.volumes, evidence.group.as_ref()?);
    let has_left = |volume: &&Volume| {
        !group.members.iter().any(|member| member.pod == volume.pod) && !evidence.places.iter().any(|place| place.pod == volume.pod)
    };
    let mut kept = volumes
        .surplus
        .iter()
        .filter(|volume| !volume.is_leftover && volume.loss != Some(Loss::Deleted));
    let volume = kept.find(has_left).filter(|_| volumes.when_scaled == WhenScaled::Delete)?;
    let is_whole = group.running.is_none() && copies_without(evidence, group, &volume.pod) == group.voters().count();
    is_whole.then(|| Act::DeleteRetired {
        claim: volume.claim.clone(),
        pod: volume.pod.clone(),
    })
}

fn replacements(evidence: &Evidence) -> impl Iterator<Item = Act> {
    let volumes = evidence.volumes.wanted.iter();
    volumes.filter_map(|volume| Some(replacement(evidence, volume, volume.loss.as_ref()?)))
}

fn replacement(evidence: &Evidence, volume: &Volume, loss: &Loss) -> Act {
    let Volume { claim, pod, .. } = volume;
    let place = evidence.places.iter().find(|place| place.pod == *pod);
    if *loss == Loss::Deleted && (!volume.in_use || place.is_some_and(|place| place.is(|run| run.going))) {
        return Act::Wait(format!("{pod} gets a new volume when the volume claim {claim} is gone"));
    }
    let Some(group) = &evidence.group else {
        return Act::Wait(format!("{pod} keeps its volume claim until there is a primary"));
    };
    if group.voters().all(|voter| voter.pod == *pod) {
        return Act::Wait(format!(
            "{pod} has the only copy of the data, and loses it when its pod stops: set spec.replicas to 3, and it is replaced safely"
        ));
    }
    if !has_majority_without(evidence, group, pod) {
        return Act::Wait(format!("{pod} keeps its volume claim until a majority has all data without it"));
    }
    let serves = group.hears(pod) || place.is_some_and(|place| place.is(|run| run.ready));
    // A fenced member is kept for a person to look at, even when it is down.
    let is_guarded = serves || evidence.fenced.contains(pod);
    if is_guarded && let Err(blocked) = Budget::of(evidence).may_lose(pod) {
        return Act::Wait(format!("the replacement of {pod} waits {blocked}"));
    }
    match loss {
        Loss::Deleted if serves => Act::Evict(pod.clone()),
        Loss::Deleted => Act::DeletePod(pod.clone()),
        Loss::VolumeGone | Loss::NodeGone(_) => Act::DeleteLost {
            claim: claim.clone(),
            loss: loss.clone(),
        },
    }
}

fn has_majority_without(evidence: &Evidence, group: &Group, pod: &str) -> bool {
    copies_without(evidence, group, pod) * 2 > group.voters().count()
}

/// How many voters in other pods are caught up. Each must say so too: the leader's word may be two seconds old.
fn copies_without(evidence: &Evidence, group: &Group, pod: &str) -> usize {
    let answers = |id: u64| evidence.places.iter().any(|place| place.heard == Some((id, MemberState::Member)));
    let others = group.voters().filter(|voter| voter.pod != pod);
    others.filter(|voter| voter.heard && voter.caught_up && answers(voter.id)).count()
}
