//! Who may be down: the one place that says so.
//!
//! In: [`PlanInput`]. Out: whether a member may be taken down or out now, or what has to be waited for. One voter at a time, whatever the
//! size of the group: a larger one keeps its reserve for faults. Absent: what the member's data is worth when it is the only one.

use std::fmt;

use super::{
    input::{PlanInput, MemberSlot},
    group::{GroupView, GroupMember},
};

pub struct VoterBudget<'a> {
    input: &'a PlanInput,
    group: Option<&'a GroupView>,
}

/// What has to be waited for. Its text completes "… waits ".
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BlockedBy {
    NoLeader,
    /// The leader is changing the members, or is between two changes with two voters, which need each other.
    Changing,
    NotReady(String),
    /// A fenced member is not restarted, and is the one member that may be out of service.
    Fenced(String),
    /// The leader does not hear this voter, or it lacks entries.
    Behind(String),
}

impl fmt::Display for BlockedBy {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BlockedBy::NoLeader => formatter.write_str("until there is a primary"),
            BlockedBy::Changing => formatter.write_str("until the change of members has ended"),
            BlockedBy::NotReady(pod) => write!(formatter, "until {pod} is ready"),
            BlockedBy::Fenced(pod) => write!(formatter, "until {pod} is taken out of spec.maintenance.fencedMembers"),
            BlockedBy::Behind(pod) => write!(formatter, "until {pod} has caught up"),
        }
    }
}

impl BlockedBy {
    /// Who is waited for.
    pub fn waiting_for(&self) -> &str {
        match self {
            BlockedBy::NoLeader | BlockedBy::Changing => "the primary",
            BlockedBy::NotReady(pod) | BlockedBy::Fenced(pod) | BlockedBy::Behind(pod) => pod,
        }
    }
}

impl<'a> VoterBudget<'a> {
    pub fn of(input: &'a PlanInput) -> Self {
        let group = input.group.as_ref().filter(|_| input.leader.is_some());
        VoterBudget { input, group }
    }

    /// For a rule that has the leader's view at hand.
    pub fn with_group(input: &'a PlanInput, group: &'a GroupView) -> Self {
        VoterBudget {
            input,
            group: Some(group),
        }
    }

    /// Whether this pod may stop: the kubelets and the leader agree that every other voter is well.
    ///
    /// # Errors
    /// [`BlockedBy`]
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

    /// Whether the group may do without the voters that leave: all that stay have every entry, and none of them is about to stop.
    ///
    /// # Errors
    /// [`BlockedBy`]
    pub fn may_remove(&self, is_leaving: impl Fn(&GroupMember) -> bool) -> Result<(), BlockedBy> {
        let group = self.group.ok_or(BlockedBy::NoLeader)?;
        if group.active_change.is_some() {
            return Err(BlockedBy::Changing);
        }
        for voter in group.voters().filter(|voter| !is_leaving(voter)) {
            // The cache of pods may not show an eviction yet; status named the pod before it.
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
