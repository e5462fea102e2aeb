//! Decides whether a member may be stopped or removed now. All rules use this one check.
//!
//! Only one voter may be down at a time, whatever the group's size: a larger group keeps its spare voters for faults. Callers must
//! themselves protect the data of a sole member.

use std::fmt;

use super::{
    group::{GroupMember, GroupView},
    input::{MemberSlot, PlanInput},
};

pub struct VoterBudget<'a> {
    input: &'a PlanInput,
    group: Option<&'a GroupView>,
}

/// The condition to wait for. Its `Display` text completes "… waits ".
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BlockedBy {
    NoLeader,
    /// A membership change is in progress, or the group is between two changes and has two voters, which are both needed for a quorum.
    Changing,
    NotReady(String),
    /// A fenced member is not restarted, and already counts as the one member that may be out of service.
    Fenced(String),
    /// The leader cannot reach this voter, or the voter lags.
    Behind(String),
}

impl fmt::Display for BlockedBy {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BlockedBy::NoLeader => formatter.write_str("until there is a primary"),
            BlockedBy::Changing => formatter.write_str("until the membership change has finished"),
            BlockedBy::NotReady(pod) => write!(formatter, "until {pod} is ready"),
            BlockedBy::Fenced(pod) => write!(formatter, "until {pod} is removed from spec.maintenance.fencedMembers"),
            BlockedBy::Behind(pod) => write!(formatter, "until {pod} has caught up"),
        }
    }
}

impl BlockedBy {
    /// The member that is waited for, for use in messages.
    pub fn waiting_for(&self) -> &str {
        match self {
            BlockedBy::NoLeader | BlockedBy::Changing => "the primary",
            BlockedBy::NotReady(pod) | BlockedBy::Fenced(pod) | BlockedBy::Behind(pod) => pod,
        }
    }
}

impl<'a> VoterBudget<'a> {
    pub fn of(input: &'a PlanInput) -> Self {
        let group = if input.leader.is_some() { input.group.as_ref() } else { None };
        VoterBudget { input, group }
    }

    /// For a rule that already has the leader's view of the group.
    pub fn with_group(input: &'a PlanInput, group: &'a GroupView) -> Self {
        VoterBudget { input, group: Some(group) }
    }

    /// Checks that this pod may stop: the kubelets and the leader must agree that every other voter is healthy.
    pub fn may_stop(&self, pod: &str) -> Result<(), BlockedBy> {
        if let Some(slot) = self.input.slots.iter().find(|slot| self.input.fenced.contains(&slot.pod)) {
            return Err(BlockedBy::Fenced(slot.pod.clone()));
        }
        let group = self.group.ok_or(BlockedBy::NoLeader)?;
        let is_ready = |voter: &&GroupMember| self.slot(voter).is_some_and(|slot| slot.pod_is(|flags| flags.ready));
        let mut others = group.voters().filter(|voter| voter.pod != pod && voter.ordinal.is_some());
        if let Some(voter) = others.find(|voter| !is_ready(voter)) {
            return Err(BlockedBy::NotReady(voter.pod.clone()));
        }
        if group.voters().count() == 2 && group.voters().any(|voter| voter.pod == pod) {
            return Err(BlockedBy::Changing);
        }
        self.may_remove(|voter| voter.pod == pod)
    }

    /// Checks that the leaving voters may be removed: all others must be caught up, and none of them may be about to stop.
    pub fn may_remove(&self, is_leaving: impl Fn(&GroupMember) -> bool) -> Result<(), BlockedBy> {
        let group = self.group.ok_or(BlockedBy::NoLeader)?;
        if group.active_change.is_some() {
            return Err(BlockedBy::Changing);
        }
        for voter in group.voters().filter(|voter| !is_leaving(voter)) {
            // The pod cache may not show an eviction yet, but status recorded the pod beforehand.
            let is_restarting = self.input.restarting.as_ref() == Some(&voter.pod);
            if is_restarting || self.slot(voter).is_some_and(|slot| slot.pod_is(|flags| flags.terminating)) {
                return Err(BlockedBy::NotReady(voter.pod.clone()));
            }
            if !(voter.reachable && voter.caught_up) {
                return Err(BlockedBy::Behind(voter.pod.clone()));
            }
        }
        Ok(())
    }

    fn slot(&self, member: &GroupMember) -> Option<&MemberSlot> {
        self.input.slots.iter().find(|slot| slot.pod == member.pod)
    }
}
