//! Plans membership changes of a formed group: scaling, and replacing a member that has lost its data.
//!
//! Returns one [`MemberChange`] at a time. Changes that can only strengthen the group come first. Removing a live voter comes last, and
//! only while every remaining voter is healthy. Safety does not depend on a fresh observation: the leader rejects any change that would
//! break the quorum.

use std::{cmp::Reverse, fmt};

use kvfleet_api::admin::{ChangeKind, MemberState};

use super::{
    budget::VoterBudget,
    group::{ActiveChange, GroupMember, GroupView},
    input::{MemberSlot, PlanInput},
};

/// The reason for a membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeCause {
    /// The desired number of members has changed.
    Scaling,
    /// A member has lost its data.
    Replacing,
}

/// A membership change to execute or to wait for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberChange {
    pub cause: ChangeCause,
    pub action: Action,
}

/// A membership request, or the reason why none is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Wait. Holds the reason, for status.
    Wait(String),
    /// Manual intervention is required. Holds the problem and the remedy, for status.
    Halt(String),
    /// Add a blank member as a learner.
    AddLearner { pod: String, id: u64 },
    /// Promote a learner to a voter.
    Promote { pod: String, id: u64 },
    /// Remove a member. A leader transfers leadership first.
    Remove { pod: String, id: u64 },
    /// Have a quarantined member set its data aside, if the leader allows it.
    Release { pod: String },
    /// Replace a lost voter with the blank member in the same pod.
    Replace {
        pod: String,
        /// The id of the lost voter.
        old: u64,
        new: u64,
    },
}

impl fmt::Display for Action {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Action::Wait(message) | Action::Halt(message) => formatter.write_str(message),
            Action::AddLearner { pod, .. } => write!(formatter, "adding {pod} as a learner"),
            Action::Promote { pod, .. } => write!(formatter, "promoting {pod} to a voter"),
            Action::Remove { pod, .. } => write!(formatter, "removing {pod} from the group"),
            Action::Release { pod } => write!(formatter, "{pod} is quarantined and sets its data aside"),
            Action::Replace { pod, .. } => write!(formatter, "{pod} has no data and rejoins as a new member"),
        }
    }
}

/// Returns the next change, or `None` if the membership is as desired.
pub(super) fn next(input: &PlanInput, group: &GroupView) -> Option<MemberChange> {
    let replacing = |action| MemberChange {
        cause: ChangeCause::Replacing,
        action,
    };
    let scaling = |action| MemberChange {
        cause: ChangeCause::Scaling,
        action,
    };
    if let Some(change) = &group.active_change {
        return Some(await_active(input, group, change));
    }
    remove_failed_learner(input, group)
        .or_else(|| remove_dead_surplus(input, group).map(scaling))
        .or_else(|| remove_superseded(input, group).map(replacing))
        .or_else(|| replace_lost(input, group).map(replacing))
        .or_else(|| release_quarantined(input, group).map(replacing))
        .or_else(|| remove_surplus(input, group).map(scaling))
        .or_else(|| promote_learner(group).map(scaling))
        .or_else(|| add_learner(input, group).map(scaling))
        .or_else(|| await_pod_removal(input).map(scaling))
        .or_else(|| blocked(input))
}

/// Reports a blocked scale-up. No other step waits for it.
pub(super) fn blocked(input: &PlanInput) -> Option<MemberChange> {
    let message = input.scale_up_blocker.clone()?;
    Some(MemberChange {
        cause: ChangeCause::Scaling,
        action: Action::Halt(message),
    })
}

fn desired_slots(input: &PlanInput) -> impl Iterator<Item = &MemberSlot> {
    input.slots.iter().take(usize::try_from(input.desired).unwrap_or(usize::MAX))
}

/// Returns the id and state that the member in this pod reports.
fn reported_by(input: &PlanInput, pod: &str) -> Option<(u64, MemberState)> {
    input.slots.iter().find(|slot| slot.pod == pod)?.reported
}

fn remove(member: &GroupMember) -> Action {
    Action::Remove {
        pod: member.pod.clone(),
        id: member.id,
    }
}

/// Waits for the active change, unless that waits for a replacement which has failed since. The leader would give up only after a minute.
fn await_active(input: &PlanInput, group: &GroupView, change: &ActiveChange) -> MemberChange {
    let is_replacement = change.kind == ChangeKind::Replace;
    let replacement = group
        .members
        .iter()
        .find(|member| is_replacement && !member.voter && member.id == change.id);
    MemberChange {
        cause: if is_replacement {
            ChangeCause::Replacing
        } else {
            ChangeCause::Scaling
        },
        action: replacement
            .filter(|learner| has_failed(input, learner))
            .map_or_else(|| Action::Wait(change.progress.clone()), remove),
    }
}

/// Removes a failed learner, whose name would block its successor. This costs no vote.
fn remove_failed_learner(input: &PlanInput, group: &GroupView) -> Option<MemberChange> {
    let mut learners = group.members.iter().filter(|member| !member.voter && member.ordinal.is_some());
    let learner = learners.find(|learner| has_failed(input, learner))?;
    let is_replacement = group.voters().any(|voter| voter.pod == learner.pod);
    Some(MemberChange {
        cause: if is_replacement {
            ChangeCause::Replacing
        } else {
            ChangeCause::Scaling
        },
        action: remove(learner),
    })
}

/// Whether the learner's pod reports another id, because its volume was lost, or is quarantined.
fn has_failed(input: &PlanInput, learner: &GroupMember) -> bool {
    reported_by(input, &learner.pod).is_some_and(|(id, state)| id != learner.id || state == MemberState::Quarantined)
}

/// Removes a surplus member that no longer participates. This cannot raise the quorum size, so it waits for nothing, and nothing may wait
/// for the member. One that still responds to the operator is alive, even if a new leader has not reached it yet.
fn remove_dead_surplus(input: &PlanInput, group: &GroupView) -> Option<Action> {
    let responds = |member: &GroupMember| {
        reported_by(input, &member.pod)
            .is_some_and(|(id, state)| id == member.id && !matches!(state, MemberState::Quarantined | MemberState::Blank))
    };
    let mut surplus = group.members.iter().filter(|member| is_surplus(input, member));
    let dead = surplus.find(|member| !member.reachable && !responds(member))?;
    group.reaches_majority().then(|| remove(dead))
}

/// Removes a lost voter whose successor is already a voter, because it was added beside the old one instead of replacing it.
fn remove_superseded(input: &PlanInput, group: &GroupView) -> Option<Action> {
    let has_successor = |voter: &&GroupMember| {
        let reported = reported_by(input, &voter.pod);
        !voter.reachable && voter.ordinal.is_some() && reported.is_some_and(|(id, _)| id != voter.id && group.is_voter(id))
    };
    group.voters().find(has_successor).map(remove)
}

/// Replaces a voter whose pod reports another id, because its volume was lost. No copy of the data is at risk, so only the leader's own
/// checks apply: it promotes the new member once it has caught up, and rejects a change that the group cannot survive.
fn replace_lost(input: &PlanInput, group: &GroupView) -> Option<Action> {
    desired_slots(input).find_map(|slot| {
        let (id, state) = slot.reported?;
        let old = group.voters().find(|voter| voter.pod == slot.pod && voter.id != id)?;
        let can_replace = matches!(state, MemberState::Blank | MemberState::Member) && !group.is_voter(id);
        can_replace.then(|| Action::Replace {
            pod: slot.pod.clone(),
            old: old.id,
            new: id,
        })
    })
}

/// Releases a quarantined voter. Its copy may be the last one of some data, so all other voters must be reachable and caught up first.
fn release_quarantined(input: &PlanInput, group: &GroupView) -> Option<Action> {
    let (slot, own) = desired_slots(input).find_map(|slot| {
        let (_, state) = slot.reported?;
        let own = group.voters().find(|voter| voter.pod == slot.pod)?;
        (state == MemberState::Quarantined).then_some((slot, own))
    })?;
    let blocked_by = VoterBudget::with_group(input, group).may_remove(|voter| voter.id == own.id).err();
    Some(match blocked_by {
        Some(blocked_by) => Action::Wait(format!(
            "{} is quarantined and is replaced when all other voters are caught up: waiting for {}",
            slot.pod,
            blocked_by.waiting_for()
        )),
        None => Action::Release { pod: slot.pod.clone() },
    })
}

fn is_surplus(input: &PlanInput, member: &GroupMember) -> bool {
    member.ordinal.is_some_and(|ordinal| ordinal >= input.desired)
}

/// Removes a surplus member: the least useful one first, then the highest ordinal. Removing a live voter is not urgent, so it waits until
/// every remaining voter is reachable and caught up. Otherwise the group would tolerate fewer failures than before.
fn remove_surplus(input: &PlanInput, group: &GroupView) -> Option<Action> {
    let surplus = group.members.iter().filter(|member| is_surplus(input, member));
    let next = surplus.min_by_key(|member| (member.voter, member.reachable, member.caught_up, Reverse(member.ordinal)))?;
    // After a rebuild, the only voter may be in any pod. A member that stays has to join first.
    if next.voter && group.voters().all(|voter| is_surplus(input, voter)) {
        return None;
    }
    // The volume of a sole member cannot be replaced.
    if let [last] = input.volumes.desired.as_slice()
        && let Some(loss) = &last.loss
        && input.desired == 1
        && next.voter
    {
        return Some(Action::Wait(format!(
            "{} stays, because the only volume claim that would be left, {}, {loss}: set spec.replicas to 3 until it is replaced",
            next.pod, last.claim
        )));
    }
    let blocked_by = VoterBudget::with_group(input, group)
        .may_remove(|voter| is_surplus(input, voter))
        .err();
    match blocked_by {
        Some(blocked_by) if next.voter => Some(Action::Wait(format!(
            "{} leaves the group when all voters that stay are caught up: waiting for {}",
            next.pod,
            blocked_by.waiting_for()
        ))),
        _ => Some(remove(next)),
    }
}

/// Promotes a learner, or waits for it. One that is ready for promotion comes before one that is unreachable.
fn promote_learner(group: &GroupView) -> Option<Action> {
    let learners = group.members.iter().filter(|member| !member.voter && member.ordinal.is_some());
    let learner = learners.min_by_key(|learner| (!learner.reachable, !learner.caught_up, learner.ordinal))?;
    let pod = learner.pod.clone();
    if !learner.reachable {
        return Some(Action::Wait(format!("{pod} is a learner and is unreachable")));
    }
    if !learner.caught_up {
        return Some(Action::Wait(format!("{pod} is a learner and is catching up")));
    }
    if group.voters().any(|voter| voter.pod == pod) {
        // The learner must replace that voter and not be added beside it. That happens as soon as its pod reports the learner's id.
        return Some(Action::Wait(format!(
            "waiting for a response from {pod}, which replaces a lost member"
        )));
    }
    Some(Action::Promote { pod, id: learner.id })
}

/// Adds the next pod that has no member in the group. A pod whose member was removed sets its data aside, and soon reports as blank with a
/// new id.
fn add_learner(input: &PlanInput, group: &GroupView) -> Option<Action> {
    let missing = desired_slots(input).filter(|slot| !group.members.iter().any(|member| member.pod == slot.pod));
    // A pod that cannot start, or is still terminating on a lost node, comes last.
    let slot = missing.min_by_key(|slot| slot.reported.is_none() && slot.pod_is(|flags| flags.blocked || flags.terminating))?;
    Some(match slot.reported {
        Some((id, MemberState::Blank)) => Action::AddLearner { pod: slot.pod.clone(), id },
        Some((_, MemberState::Quarantined)) => Action::Release { pod: slot.pod.clone() },
        _ => Action::Wait(format!("waiting for {} to report that it is blank", slot.pod)),
    })
}

/// Waits for the deletion of a pod whose member has left the group.
fn await_pod_removal(input: &PlanInput) -> Option<Action> {
    let slot = input.slots.get(usize::try_from(input.desired).unwrap_or(usize::MAX)..)?.first()?;
    Some(Action::Wait(format!("{} has left the group; its pod is being removed", slot.pod)))
}

#[cfg(test)]
mod tests;
