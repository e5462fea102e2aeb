//! Who may be down: the one place that says so.
//!
//! In: [`Evidence`]. Out: whether a member may be taken down or out now, or what has to be waited for. One voter at a time, whatever the
//! size of the group: a larger one keeps its reserve for faults. Absent: what the member's data is worth when it is the only one.

use std::fmt;

use super::{
    evidence::{Evidence, Place},
    group::{Group, GroupMember},
};

pub struct Budget<'a> {
    evidence: &'a Evidence,
    group: Option<&'a Group>,
}

/// What has to be waited for. Its text completes "… waits ".
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Blocked {
    NoLeader,
    /// The leader is changing the members, or is between two changes with two voters, which need each other.
    Changing,
    NotReady(String),
    /// A fenced member is not restarted, and is the one member that may be out of service.
    Fenced(String),
    /// The leader does not hear this voter, or it lacks entries.
    Behind(String),
}

impl fmt::Display for Blocked {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Blocked::NoLeader => formatter.write_str("until there is a primary"),
            Blocked::Changing => formatter.write_str("until the change of members has ended"),
            Blocked::NotReady(pod) => write!(formatter, "until {pod} is ready"),
            Blocked::Fenced(pod) => write!(formatter, "until {pod} is taken out of spec.maintenance.fencedMembers"),
            Blocked::Behind(pod) => write!(formatter, "until {pod} has caught up"),
        }
    }
}

impl Blocked {
    /// Who is waited for.
    pub fn awaited(&self) -> &str {
        match self {
            Blocked::NoLeader | Blocked::Changing => "the primary",
            Blocked::NotReady(pod) | Blocked::Fenced(pod) | Blocked::Behind(pod) => pod,
        }
    }
}

impl<'a> Budget<'a> {
    pub fn of(evidence: &'a Evidence) -> Self {
        let group = evidence.group.as_ref().filter(|_| evidence.leader.is_some());
        Budget { evidence, group }
    }

    /// For a rule that has the leader's view at hand.
    pub fn within(evidence: &'a Evidence, group: &'a Group) -> Self {
        Budget {
            evidence,
            group: Some(group),
        }
    }

    /// Whether this pod may stop: the kubelets and the leader agree that every other voter is well.
    ///
    /// # Errors
    /// [`Blocked`]
    pub fn may_lose(&self, pod: &str) -> Result<(), Blocked> {
        if let Some(place) = self.evidence.places.iter().find(|place| self.evidence.fenced.contains(&place.pod)) {
            return Err(Blocked::Fenced(place.pod.clone()));
        }
        let group = self.group.ok_or(Blocked::NoLeader)?;
        let is_ready = |voter: &&GroupMember| self.place(voter).is_some_and(|place| place.is(|run| run.ready));
        let mut others = group.voters().filter(|voter| voter.pod != pod && voter.ordinal.is_some());
        if let Some(voter) = others.find(|voter| !is_ready(voter)) {
            return Err(Blocked::NotReady(voter.pod.clone()));
        }
        if group.voters().count() == 2 && group.voters().any(|voter| voter.pod == pod) {
            return Err(Blocked::Changing);
        }
        self.may_remove(|voter| voter.pod == pod)
    }

    /// Whether the group may do without the voters that leave: all that stay have every entry, and none of them is about to stop.
    ///
    /// # Errors
    /// [`Blocked`]
    pub fn may_remove(&self, leaves: impl Fn(&GroupMember) -> bool) -> Result<(), Blocked> {
        let group = self.group.ok_or(Blocked::NoLeader)?;
        if group.running.is_some() {
            return Err(Blocked::Changing);
        }
        for voter in group.voters().filter(|voter| !leaves(voter)) {
            // The cache of pods may not show an eviction yet; status named the pod before it.
            let restarts = self.evidence.restarting.as_ref() == Some(&voter.pod);
            if restarts || self.place(voter).is_some_and(|place| place.is(|run| run.going)) {
                return Err(Blocked::NotReady(voter.pod.clone()));
            }
            if !(voter.heard && voter.caught_up) {
                return Err(Blocked::Behind(voter.pod.clone()));
            }
        }
        Ok(())
    }

    fn place(&self, member: &GroupMember) -> Option<&Place> {
        self.evidence.places.iter().find(|place| place.pod == member.pod)
    }
}
