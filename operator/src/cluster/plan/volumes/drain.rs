//! A primary whose node is cordoned hands over before it is evicted.
//!
//! In: [`Evidence`]. Out: an [`Act`], or none where no member is in a better place. Absent: the eviction, which is the drain's, within the
//! PodDisruptionBudget.

use super::act::Act;
use crate::cluster::plan::evidence::Evidence;

pub fn next(evidence: &Evidence) -> Option<Act> {
    let (group, leader) = (evidence.group.as_ref()?, evidence.leader.as_ref()?);
    let surroundings = &evidence.volumes.surroundings;
    // A change of members would end with its leader.
    if !surroundings.cordoned.contains(leader) || surroundings.handed_over_lately || group.running.is_some() {
        return None;
    }
    let can_lead = |pod: &String| {
        let place = evidence.places.iter().find(|place| place.pod == *pod);
        let volume = evidence.volumes.wanted.iter().find(|volume| volume.pod == *pod);
        // A member without room would hand leadership back.
        let has_room = volume.and_then(|volume| volume.disk).is_none_or(|disk| disk.room > 0);
        !surroundings.cordoned.contains(pod) && has_room && place.is_some_and(|place| place.is(|run| run.ready && !run.going))
    };
    let successors = group
        .voters()
        .filter(|voter| voter.heard && voter.caught_up && can_lead(&voter.pod));
    let to: Vec<u64> = successors.map(|voter| voter.id).collect();
    (!to.is_empty()).then(|| Act::HandOver { from: leader.clone(), to })
}
