//! Plans rolling restarts, so that every member runs the current spec.
//!
//! One pod restarts at a time, as the [`VoterBudget`] allows, so a broken spec stops at its first pod. The primary restarts last, after a
//! leadership transfer. [`super::rollout`] handles a template that fails.

use std::fmt;

use kvfleet_api::admin::MemberState;

use super::{
    budget::{BlockedBy, VoterBudget},
    input::{MemberSlot, PlanInput},
};

/// The next step of an unfinished rolling restart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restart {
    pub action: Action,
    /// The outdated pods other than the one that `action` concerns.
    pub remaining: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Wait. Holds the reason, for status.
    Wait(String),
    /// Wait for manual intervention or for the maintenance window. Holds the problem and the remedy, for status.
    Halt(String),
    /// Evict the pod, which respects the PodDisruptionBudget.
    Evict(String),
    /// Delete the pod regardless of that budget: its member is down, and the current spec may fix it.
    Delete(String),
    /// Transfer leadership away from this pod.
    TransferLeadership(String),
    /// Recreate these pods from the StatefulSet's template. They hold no state and never became ready.
    Recreate(Vec<String>),
}

impl fmt::Display for Restart {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.action {
            Action::Wait(message) | Action::Halt(message) => formatter.write_str(message)?,
            Action::Evict(pod) | Action::Delete(pod) => write!(formatter, "restarting {pod}")?,
            Action::TransferLeadership(pod) => write!(formatter, "transferring leadership from {pod}")?,
            Action::Recreate(pods) => write!(formatter, "recreating {}, which did not come up", pods.join(", "))?,
        }
        if self.remaining.is_empty() {
            Ok(())
        } else {
            write!(formatter, "; still to be restarted: {}", self.remaining.join(", "))
        }
    }
}

/// Recreates stuck pods that no spec change would reach otherwise.
pub(super) fn recreate(input: &PlanInput) -> Option<Restart> {
    let mut pods = input.recreatable.clone();
    pods.retain(|pod| !input.volumes.is_deleted_with(pod));
    pods.retain(|pod| !input.fenced.contains(pod));
    (!pods.is_empty()).then(|| Restart {
        action: Action::Recreate(pods),
        remaining: Vec::new(),
    })
}

/// Restarts an outdated pod that is down, because the current spec may fix it. A membership change may be waiting for that pod.
pub(super) fn restart_failed(input: &PlanInput) -> Option<Restart> {
    if input.restart_hold.is_some() {
        return None;
    }
    // Wait until all updated pods are running, because the new spec may fit on no node. In-memory data is lost with the pod, and a majority
    // may need it.
    let updated_pods_run = input
        .slots
        .iter()
        .all(|slot| slot.pod_is(|flags| !flags.terminating && (flags.outdated || flags.running)));
    let keeps_data = |slot: &&MemberSlot| !input.volumes.is_deleted_with(&slot.pod);
    // A newer release may end a quarantine. While an outdated primary leads, the member is replaced instead.
    let has_outdated_leader = outdated(input).any(|slot| input.leader.as_ref() == Some(&slot.pod));
    let is_down = |slot: &&MemberSlot| match slot.reported {
        None => slot.pod_is(|flags| flags.blocked),
        Some((_, state)) => state == MemberState::Quarantined && !has_outdated_leader,
    };
    let blocked = outdated(input)
        .filter(keeps_data)
        .filter(|slot| !input.fenced.contains(&slot.pod))
        .find(is_down);
    if let Some(slot) = blocked
        && updated_pods_run
        && !input.in_memory
    {
        return Some(with_remaining(input, Action::Delete(slot.pod.clone())));
    }
    let members = &input.group.as_ref()?.members;
    let is_unreachable = |slot: &MemberSlot| {
        let is_own = |id| slot.reported.is_none_or(|reported| reported == (id, MemberState::Member));
        members
            .iter()
            .any(|member| member.pod == slot.pod && !member.reachable && is_own(member.id))
    };
    let budget = VoterBudget::of(input);
    let mut down = outdated(input)
        .filter(keeps_data)
        .filter(|slot| slot.pod_is(|flags| !flags.ready && !flags.terminating) && is_unreachable(slot));
    let slot = down.find(|slot| budget.may_stop(&slot.pod).is_ok())?;
    Some(with_remaining(input, Action::Delete(slot.pod.clone())))
}

/// Returns the next step, or `None` if every pod is up to date.
pub(super) fn next(input: &PlanInput) -> Option<Restart> {
    let is_restarting = |slot: &MemberSlot| input.restarting.as_ref() == Some(&slot.pod);
    let is_leader = |slot: &MemberSlot| input.leader.as_ref() == Some(&slot.pod);
    // First retry a recorded pod whose eviction did not happen. Then take an unready pod, which would block all others.
    let next = outdated(input).rev().min_by_key(|slot| {
        (
            !is_restarting(slot),
            slot.pod_is(|flags| flags.ready && !flags.terminating),
            is_leader(slot),
        )
    });
    let action = match (&input.restarting, &input.restart_hold) {
        (Some(pod), _) if !next.is_some_and(is_restarting) => Action::Wait(format!("{pod} is restarting")),
        (_, Some(message)) => Action::Halt(message.clone()),
        (_, None) => take_down(input, next?),
    };
    Some(with_remaining(input, action))
}

fn take_down(input: &PlanInput, slot: &MemberSlot) -> Action {
    let pod = slot.pod.clone();
    if slot.pod_is(|flags| flags.terminating) {
        return Action::Wait(format!("{pod} is restarting"));
    }
    if let Err(blocked) = VoterBudget::of(input).may_stop(&pod) {
        let message = format!("the restart of members waits {blocked}");
        return if matches!(blocked, BlockedBy::Fenced(_)) {
            Action::Halt(message)
        } else {
            Action::Wait(message)
        };
    }
    let is_alone = input.group.as_ref().is_some_and(|group| group.voters().count() == 1);
    if input.in_memory && is_alone {
        return Action::Halt(format!(
            "{pod} runs an earlier spec and has the only copy of the data, in memory, which a restart would lose: raise spec.replicas"
        ));
    }
    if input.leader.as_ref() == Some(&pod) && !is_alone {
        Action::TransferLeadership(pod)
    } else {
        Action::Evict(pod)
    }
}

fn outdated(input: &PlanInput) -> impl DoubleEndedIterator<Item = &MemberSlot> {
    input.slots.iter().filter(|slot| slot.pod_is(|flags| flags.outdated))
}

fn with_remaining(input: &PlanInput, action: Action) -> Restart {
    let chosen = match &action {
        Action::Evict(pod) | Action::Delete(pod) | Action::TransferLeadership(pod) => Some(pod),
        Action::Wait(_) | Action::Halt(_) | Action::Recreate(_) => input.restarting.as_ref(),
    };
    let remaining = outdated(input).map(|slot| slot.pod.clone());
    Restart {
        remaining: remaining.filter(|pod| Some(pod) != chosen).collect(),
        action,
    }
}

#[cfg(test)]
mod tests {
    use kvfleet_crds::cluster::Formation;

    use super::*;
    use crate::cluster::plan::{
        fixtures::{self, member},
        group::GroupView,
        input::PodFlags,
    };

    const GOOD: PodFlags = PodFlags {
        outdated: false,
        ready: true,
        running: true,
        blocked: false,
        terminating: false,
    };
    const OLD: PodFlags = PodFlags { outdated: true, ..GOOD };
    const DOWN: PodFlags = PodFlags { ready: false, ..GOOD };

    /// A healthy group led by `p1`, with these pods.
    fn group_of(pods: &[PodFlags]) -> PlanInput {
        let ids = 1..=pods.len() as u64;
        let reported: Vec<_> = ids.clone().map(|id| Some((id, MemberState::Member))).collect();
        let mut input = fixtures::plan_input(Formation::Formed, &reported);
        for (slot, flags) in input.slots.iter_mut().zip(pods) {
            slot.flags = Some(*flags);
        }
        let members = ids.map(|id| member(id as u32 - 1, id, true)).collect();
        input.group = Some(GroupView {
            members,
            active_change: None,
        });
        input.leader = Some("p1".to_owned());
        input
    }

    fn next_action(input: &PlanInput) -> Option<Action> {
        restart_failed(input).or_else(|| next(input)).map(|restart| restart.action)
    }

    fn evict(pod: &str) -> Option<Action> {
        Some(Action::Evict(pod.to_owned()))
    }

    fn assert_waits(input: &PlanInput, fragment: &str) {
        let actual = next_action(input).unwrap();
        assert!(matches!(&actual, Action::Wait(message) if message.contains(fragment)), "{actual:?}");
    }

    #[test]
    fn followers_restart_in_sequence_and_primary_last() {
        assert_eq!(next_action(&group_of(&[GOOD; 3])), None);
        assert_eq!(next_action(&group_of(&[OLD, OLD, OLD])), evict("p2"));
        assert_eq!(next_action(&group_of(&[OLD, OLD, GOOD])), evict("p0"));
        assert_eq!(
            next_action(&group_of(&[GOOD, OLD, GOOD])),
            Some(Action::TransferLeadership("p1".to_owned()))
        );
        assert_eq!(next_action(&group_of(&[OLD])), evict("p0"), "a sole member restarts too");
        let actual = next(&group_of(&[OLD, OLD, OLD])).unwrap().to_string();
        assert_eq!(actual, "restarting p2; still to be restarted: p0, p1");
    }

    /// A broken spec stops at its first pod.
    #[test]
    fn no_restart_while_another_member_is_down() {
        assert_waits(&group_of(&[OLD, OLD, DOWN]), "p2 is ready");
        assert_waits(&group_of(&[OLD, OLD, PodFlags { terminating: true, ..GOOD }]), "p2 is ready");
        let mut input = group_of(&[OLD, OLD, GOOD]);
        input.restarting = Some("p2".to_owned());
        assert_waits(&input, "p2 is restarting");
        input = group_of(&[OLD, OLD, GOOD]);
        input.slots[2].flags = None;
        assert_waits(&input, "p2 is ready");
        for (reported, caught_up) in [(false, true), (true, false)] {
            input = group_of(&[OLD, OLD, GOOD]);
            let lagging = &mut input.group.as_mut().unwrap().members[2];
            lagging.reachable = reported;
            lagging.caught_up = caught_up;
            assert_waits(&input, "p2 has caught up");
        }
        input = group_of(&[OLD, OLD, GOOD]);
        input.leader = None;
        assert_waits(&input, "primary");
    }

    #[test]
    fn rollout_waits_for_last_restarted_pod() {
        let mut input = group_of(&[GOOD, DOWN, GOOD]);
        assert_eq!(next_action(&input), None, "an unready pod is not a restart");
        input.restarting = Some("p1".to_owned());
        assert_waits(&input, "p1 is restarting");
    }

    /// A higher memory limit must reach members that are OOM-killed.
    #[test]
    fn crash_looping_pod_is_updated_immediately() {
        let failing = PodFlags {
            blocked: true,
            running: false,
            ..DOWN
        };
        let old = PodFlags { outdated: true, ..failing };
        let unresponsive = |pods: &[PodFlags]| {
            let mut input = group_of(pods);
            for slot in input.slots.iter_mut().filter(|slot| slot.pod_is(|flags| flags.blocked)) {
                slot.reported = None;
            }
            input
        };
        // All pods crash and none is ready. The first updated pod runs, and waits for a quorum.
        let mut input = unresponsive(&[old, old, DOWN]);
        assert_eq!(next_action(&input), Some(Action::Delete("p0".to_owned())));
        input.in_memory = true;
        assert_waits(&input, "p1 is ready");
        // The current spec does not start either.
        assert_waits(&unresponsive(&[OLD, old, failing]), "p2 is ready");
        // Another container fails, but the member itself responds.
        assert_eq!(next_action(&group_of(&[old, OLD, GOOD])), evict("p0"));
        assert_waits(&group_of(&[old, OLD, DOWN]), "p2 is ready");
    }

    #[test]
    fn sole_in_memory_member_is_not_restarted() {
        let mut input = group_of(&[OLD]);
        input.in_memory = true;
        assert!(matches!(next_action(&input), Some(Action::Halt(message)) if message.contains("only copy")));
    }
}
