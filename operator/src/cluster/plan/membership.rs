//! What to do next about the members of a group that runs: scaling, and replacing a member that lost its volume.
//!
//! In: the places that there are and that there are to be, and the group as its leader sees it. Out: one [`MemberChange`], or none. One at a
//! time: what the group can only gain by comes first, what costs it a live voter last, and only while every voter that stays is there.
//! Absent: safety that an old observation could break; the leader refuses what would cost the quorum.

use std::{cmp::Reverse, fmt};

use kvfleet_api::admin::{ChangeKind, MemberState};

use super::{
    budget::VoterBudget,
    input::{PlanInput, MemberSlot},
    group::{GroupView, GroupMember, ActiveChange},
};

/// Why the members change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeCause {
    /// There are to be more, or fewer.
    Scaling,
    /// One lost its data.
    Replacing,
}

/// What is to be done, or waited for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberChange {
    pub cause: ChangeCause,
    pub action: Action,
}

/// A call of the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// None yet: for people, what is missing.
    Wait(String),
    /// None before a person has acted: for them, what is so and what to do.
    Halt(String),
    /// A blank member becomes a learner.
    AddLearner { pod: String, id: u64 },
    /// A learner votes.
    Promote { pod: String, id: u64 },
    /// A member leaves; a leader hands over first.
    Remove { pod: String, id: u64 },
    /// A quarantined member puts its data aside, if the leader allows it.
    Release { pod: String },
    /// A blank member takes the place of the voter that its pod was.
    Replace {
        pod: String,
        /// The id that is lost.
        old: u64,
        new: u64,
    },
}

impl fmt::Display for Action {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Action::Wait(message) | Action::Halt(message) => formatter.write_str(message),
            Action::AddLearner { pod, .. } => write!(formatter, "adding {pod} as a learner"),
            Action::Promote { pod, .. } => write!(formatter, "letting {pod} vote"),
            Action::Remove { pod, .. } => write!(formatter, "taking {pod} out of the group"),
            Action::Release { pod } => write!(formatter, "{pod} cannot vouch for its data and puts it aside"),
            Action::Replace { pod, .. } => write!(formatter, "{pod} lost its data: it takes its own place as a new member"),
        }
    }
}

/// Decides. None: the members are those that there are to be.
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

/// What keeps the cluster from growing. Nothing else waits for it.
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

/// Who is heard at the place of a pod.
fn reported_by(input: &PlanInput, pod: &str) -> Option<(u64, MemberState)> {
    input.slots.iter().find(|slot| slot.pod == pod)?.reported
}

fn remove(member: &GroupMember) -> Action {
    Action::Remove {
        pod: member.pod.clone(),
        id: member.id,
    }
}

/// The change that runs is waited for, unless it waits itself for a newcomer that has failed by now: the leader would do so for a minute.
fn await_active(input: &PlanInput, group: &GroupView, change: &ActiveChange) -> MemberChange {
    let is_replacement = change.kind == ChangeKind::Replace;
    let replacement = group
        .members
        .iter()
        .find(|member| is_replacement && !member.voter && member.id == change.id);
    MemberChange {
        cause: if is_replacement { ChangeCause::Replacing } else { ChangeCause::Scaling },
        action: replacement
            .filter(|learner| has_failed(input, learner))
            .map_or_else(|| Action::Wait(change.progress.clone()), remove),
    }
}

/// A learner that has failed on its way: its name would keep its successor out. It costs no vote.
fn remove_failed_learner(input: &PlanInput, group: &GroupView) -> Option<MemberChange> {
    let mut learners = group.members.iter().filter(|member| !member.voter && member.ordinal.is_some());
    let learner = learners.find(|learner| has_failed(input, learner))?;
    let is_replacement = group.voters().any(|voter| voter.pod == learner.pod);
    Some(MemberChange {
        cause: if is_replacement { ChangeCause::Replacing } else { ChangeCause::Scaling },
        action: remove(learner),
    })
}

/// Whether the pod of a learner is there as another member, because the learner's volume was lost, or as one that cannot vouch for its
/// data.
fn has_failed(input: &PlanInput, learner: &GroupMember) -> bool {
    reported_by(input, &learner.pod).is_some_and(|(id, state)| id != learner.id || state == MemberState::Quarantined)
}

/// A member that must go and takes no part any more. Without it the majority is smaller or the same, so nothing has to be waited for, and
/// nothing may wait for it. One that still answers here is alive, whatever a new leader has heard so far.
fn remove_dead_surplus(input: &PlanInput, group: &GroupView) -> Option<Action> {
    let responds = |member: &GroupMember| {
        reported_by(input, &member.pod)
            .is_some_and(|(id, state)| id == member.id && !matches!(state, MemberState::Quarantined | MemberState::Blank))
    };
    let mut surplus = group.members.iter().filter(|member| is_surplus(input, member));
    let dead = surplus.find(|member| !member.reachable && !responds(member))?;
    group.reaches_majority().then(|| remove(dead))
}

/// A lost voter whose successor votes already: it was let in beside it, not in its place.
fn remove_superseded(input: &PlanInput, group: &GroupView) -> Option<Action> {
    let has_successor = |voter: &&GroupMember| {
        let reported = reported_by(input, &voter.pod);
        !voter.reachable && voter.ordinal.is_some() && reported.is_some_and(|(id, _)| id != voter.id && group.is_voter(id))
    };
    group.voters().find(has_successor).map(remove)
}

/// A voter whose pod is there as another member, because its volume was lost. There is no copy left that could be spared, so only the
/// leader's own conditions hold: it counts the newcomer when it has caught up, and refuses what the group cannot survive.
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

/// A voter that cannot vouch for its data. Its copy may be the last one of something, so all other voters have to be heard and caught up
/// before it is put aside.
fn release_quarantined(input: &PlanInput, group: &GroupView) -> Option<Action> {
    let (slot, own) = desired_slots(input).find_map(|slot| {
        let (_, state) = slot.reported?;
        let own = group.voters().find(|voter| voter.pod == slot.pod)?;
        (state == MemberState::Quarantined).then_some((slot, own))
    })?;
    let blocked_by = VoterBudget::with_group(input, group).may_remove(|voter| voter.id == own.id).err();
    Some(match blocked_by {
        Some(blocked_by) => Action::Wait(format!(
            "{} cannot vouch for its data and is replaced when all other voters are caught up: waiting for {}",
            slot.pod,
            blocked_by.waiting_for()
        )),
        None => Action::Release { pod: slot.pod.clone() },
    })
}

fn is_surplus(input: &PlanInput, member: &GroupMember) -> bool {
    member.ordinal.is_some_and(|ordinal| ordinal >= input.desired)
}

/// A member that must go: the one that contributes least, then the highest. To take out a voter that lives is no emergency, so it
/// waits until every voter that stays is heard and caught up: otherwise the group would survive fewer losses than before.
fn remove_surplus(input: &PlanInput, group: &GroupView) -> Option<Action> {
    let surplus = group.members.iter().filter(|member| is_surplus(input, member));
    let next = surplus.min_by_key(|member| (member.voter, member.reachable, member.caught_up, Reverse(member.ordinal)))?;
    // After a rebuild the only voter may be in any pod. One that stays has to join first.
    if next.voter && group.voters().all(|voter| is_surplus(input, voter)) {
        return None;
    }
    // A member that is alone cannot be given a new volume.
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
    let blocked_by = VoterBudget::with_group(input, group).may_remove(|voter| is_surplus(input, voter)).err();
    match blocked_by {
        Some(blocked_by) if next.voter => Some(Action::Wait(format!(
            "{} leaves the group when all voters that stay are caught up: waiting for {}",
            next.pod,
            blocked_by.waiting_for()
        ))),
        _ => Some(remove(next)),
    }
}

/// The learner that is on its way. One that can vote comes before one that is not heard.
fn promote_learner(group: &GroupView) -> Option<Action> {
    let learners = group.members.iter().filter(|member| !member.voter && member.ordinal.is_some());
    let learner = learners.min_by_key(|learner| (!learner.reachable, !learner.caught_up, learner.ordinal))?;
    let pod = learner.pod.clone();
    if !learner.reachable {
        return Some(Action::Wait(format!("{pod} is a learner and is not heard")));
    }
    if !learner.caught_up {
        return Some(Action::Wait(format!("{pod} is a learner and catches up")));
    }
    if group.voters().any(|voter| voter.pod == pod) {
        // It takes the place of that voter, not one beside it, as soon as its pod says that it is this learner.
        return Some(Action::Wait(format!("waiting to hear from {pod}, which replaces a lost member")));
    }
    Some(Action::Promote { pod, id: learner.id })
}

/// The next pod that belongs to no member yet. One whose member was removed sets its data aside and is blank, under a new id, in a moment.
fn add_learner(input: &PlanInput, group: &GroupView) -> Option<Action> {
    let missing = desired_slots(input).filter(|slot| !group.members.iter().any(|member| member.pod == slot.pod));
    // One that cannot start, or is still terminating on a lost node, lets the others go first.
    let slot = missing.min_by_key(|slot| slot.reported.is_none() && slot.pod_is(|flags| flags.blocked || flags.terminating))?;
    Some(match slot.reported {
        Some((id, MemberState::Blank)) => Action::AddLearner {
            pod: slot.pod.clone(),
            id,
        },
        Some((_, MemberState::Quarantined)) => Action::Release { pod: slot.pod.clone() },
        _ => Action::Wait(format!("waiting to hear that {} is blank", slot.pod)),
    })
}

/// A pod that has left the group and not yet the cluster.
fn await_pod_removal(input: &PlanInput) -> Option<Action> {
    let slot = input
        .slots
        .get(usize::try_from(input.desired).unwrap_or(usize::MAX)..)?
        .first()?;
    Some(Action::Wait(format!("{} has left the group; its pod goes", slot.pod)))
}

#[cfg(test)]
#[path = "membership/tests.rs"]
mod tests;

#[cfg(test)]
#[path = "membership/model.rs"]
mod model;
