//! Moves leadership off a cordoned node, if another voter can lead. The eviction is left to the node drain and the PodDisruptionBudget.

use super::action::Action;
use crate::cluster::plan::input::PlanInput;

pub fn next(input: &PlanInput) -> Option<Action> {
    let group = input.group.as_ref()?;
    let leader = input.leader.as_ref()?;
    let infra = &input.volumes.infra;
    // A leadership transfer would abort a membership change.
    if !infra.cordoned.contains(leader) || infra.transfer_cooldown || group.active_change.is_some() {
        return None;
    }
    let can_lead = |pod: &String| {
        let slot = input.slots.iter().find(|slot| slot.pod == *pod);
        let volume = input.volumes.desired.iter().find(|volume| volume.pod == *pod);
        // A member without free disk space would transfer leadership back.
        let has_free_space = volume.and_then(|volume| volume.disk).is_none_or(|disk| disk.room > 0);
        !infra.cordoned.contains(pod) && has_free_space && slot.is_some_and(|slot| slot.pod_is(|flags| flags.ready && !flags.terminating))
    };
    let successors = group
        .voters()
        .filter(|voter| voter.reachable && voter.caught_up && can_lead(&voter.pod));
    let to: Vec<u64> = successors.map(|voter| voter.id).collect();
    (!to.is_empty()).then(|| Action::TransferLeadership { from: leader.clone(), to })
}
