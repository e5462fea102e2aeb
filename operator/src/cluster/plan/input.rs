//! What the plan decides on: what status, volume claims and members say about the group.
//!
//! In: [`Observed`]. Out: [`PlanInput`], and what it says together. Absent: a decision.

use kvfleet_api::admin::{MemberInfo, MemberState};
use kvfleet_crds::cluster::{Formation, MemberStatus};

use super::{group::GroupView, rebuild, recreate, rollout};
use crate::cluster::observe::{
    Member, Observed,
    claims::{self, FormedClaim},
    fenced, hibernation,
    members::{membership, primary},
    pod_state::PodState,
    pods::is_outdated,
    sizing,
    volumes::Volumes,
};
use crate::cluster::shard::shard;

/// One who is to found the group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberRef {
    pub pod: String,
    pub id: u64,
}

/// What a member's place looks like.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberSlot {
    pub pod: String,
    /// The member's id and state, if it answers.
    pub reported: Option<(u64, MemberState)>,
    /// What its pod is like, if there is one.
    pub flags: Option<PodFlags>,
}

impl MemberSlot {
    /// Whether there is a pod of which this holds.
    pub(super) fn pod_is(&self, predicate: impl Fn(&PodFlags) -> bool) -> bool {
        self.flags.as_ref().is_some_and(predicate)
    }
}

/// A pod, as far as a restart is concerned.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PodFlags {
    /// It is not as the present spec says.
    pub outdated: bool,
    pub ready: bool,
    /// Its process runs.
    pub running: bool,
    /// It cannot be started, or ends again and again.
    pub blocked: bool,
    /// It is on its way out.
    pub terminating: bool,
}

/// What is not as it was built. It takes a client to find that out.
#[derive(Clone, Copy, Debug, Default)]
pub struct Drift {
    pub stateful_set: bool,
    pub settings: bool,
}

#[derive(Clone, Debug)]
pub struct PlanInput {
    /// What status says.
    pub formation: Formation,
    /// Whether a member's data goes with its pod, so that no volume can bring it back.
    pub in_memory: bool,
    /// Whether all members are to be stopped.
    pub hibernated: bool,
    /// What a rebuild calls for.
    pub rebuild: Option<rebuild::Action>,
    /// The member that status says was told to form the group.
    pub bootstrap: Option<u64>,
    /// The members that status says were chosen.
    pub founders: Vec<MemberRef>,
    /// The claims of this cluster that say that the group was formed.
    pub formed_claims: Vec<FormedClaim>,
    pub volumes: Volumes,
    pub slots: Vec<MemberSlot>,
    /// How many members there are to be; where the cluster must not grow, how many there are.
    pub desired: u32,
    /// Why it must not grow: for people, what is so and what to do.
    pub scale_up_blocker: Option<String>,
    /// Who votes, as far as any member that is there knows.
    pub voters: Vec<MemberRef>,
    /// The group, if a leader tells of it.
    pub group: Option<GroupView>,
    /// The pod that leads.
    pub leader: Option<String>,
    /// The pod that was restarted last, while it is not back.
    pub restarting: Option<String>,
    /// Why no restart may begin, for people: the rollout is stuck, or its window is closed.
    pub restart_hold: Option<String>,
    /// The pods of another template than the set's that can go at no cost.
    pub recreatable: Vec<String>,
    /// Whether the StatefulSet is being deleted.
    pub set_deleting: bool,
    pub drift: Drift,
    /// The pods that the spec fences.
    pub fenced: Vec<String>,
    /// A member that is not fenced as the spec says, and whether it is to be.
    pub pending_fence: Option<(String, bool)>,
}

impl PlanInput {
    /// From what was seen, where a pod of the present spec has this hash.
    pub fn of(observed: &Observed, spec_hash: &str) -> Self {
        let shard = shard(&observed.status);
        let to_ref = |member: &MemberStatus| {
            Some(MemberRef {
                pod: member.pod.clone(),
                id: member.id.as_ref()?.parse().ok()?,
            })
        };
        let founders = shard.iter().flat_map(|shard| &shard.members).filter_map(to_ref);
        let recorded = shard.iter().flat_map(|shard| &shard.members).filter(|member| member.voter);
        let voters = match membership(observed) {
            Some(members) => {
                let voters = members.iter().filter(|member| member.voter);
                let to_ref = |member: &MemberInfo| MemberRef {
                    pod: member.name.clone(),
                    id: member.id,
                };
                voters.map(to_ref).collect()
            }
            None => recorded.filter_map(to_ref).collect(),
        };
        let (desired, scale_up_blocker) = (sizing::desired(observed), claims::scale_up_blocker(observed));
        // Where there must not be more pods, the places of those that there are not are no places.
        let has_slot = |ordinal: usize, member: &Member| {
            scale_up_blocker.is_none() || member.pod_info.is_some() || u32::try_from(ordinal).is_ok_and(|ordinal| ordinal < desired)
        };
        PlanInput {
            formation: observed.formation(),
            in_memory: observed.cluster.spec.storage.is_in_memory(),
            hibernated: hibernation::is_stopped(observed),
            rebuild: rebuild::next(observed),
            bootstrap: shard.and_then(|shard| shard.bootstrap_id.as_ref()?.parse().ok()),
            founders: founders.collect(),
            formed_claims: claims::formed(observed),
            volumes: Volumes::of(observed),
            slots: observed
                .members
                .iter()
                .enumerate()
                .filter(|(ordinal, member)| has_slot(*ordinal, member))
                .map(|(_, member)| MemberSlot {
                    pod: member.pod.clone(),
                    reported: member.report.as_ref().map(|report| (report.id, report.state)),
                    flags: member.pod_info.as_ref().map(|pod| PodFlags {
                        outdated: is_outdated(observed, pod, spec_hash),
                        ready: pod.ready,
                        running: pod.state == PodState::Running,
                        blocked: matches!(pod.state, PodState::Blocked(_)),
                        terminating: pod.deleting,
                    }),
                })
                .collect(),
            desired,
            scale_up_blocker,
            voters,
            group: GroupView::of(observed),
            leader: primary(observed).map(|(member, _)| member.pod.clone()),
            restarting: observed.restarting.clone(),
            restart_hold: rollout::hold_reason(observed, spec_hash),
            recreatable: recreate::recreatable(observed, spec_hash),
            set_deleting: observed.stateful_set.as_ref().is_some_and(|set| set.deleting),
            drift: Drift::default(),
            fenced: observed.cluster.spec.maintenance.fenced_members.clone(),
            pending_fence: fenced::pending_change(observed),
        }
    }

    /// The members that hold nothing.
    pub(super) fn blank(&self) -> Vec<MemberRef> {
        self.in_state(MemberState::Blank)
    }

    /// Whether every place answers that it holds nothing. A blank member has neither voted nor been sent an entry.
    pub(super) fn is_all_blank(&self) -> bool {
        !self.slots.is_empty() && self.blank().len() == self.slots.len()
    }

    /// The members that are in the group.
    pub(super) fn in_group(&self) -> Vec<MemberRef> {
        self.in_state(MemberState::Member)
    }

    fn in_state(&self, expected: MemberState) -> Vec<MemberRef> {
        let slot = |slot: &MemberSlot| {
            let (id, state) = slot.reported?;
            (state == expected).then(|| MemberRef {
                pod: slot.pod.clone(),
                id,
            })
        };
        self.slots.iter().filter_map(slot).collect()
    }

    /// Whether these are a majority of the places.
    pub(super) fn is_majority(&self, count: usize) -> bool {
        count * 2 > self.slots.len()
    }

    /// Whether these are a majority of those who vote, whatever number of places there is now.
    pub(super) fn has_quorum(&self, members: &[MemberRef]) -> bool {
        if self.voters.is_empty() {
            return self.is_majority(members.len());
        }
        let is_voter = |member: &&MemberRef| self.voters.iter().any(|voter| voter.id == member.id);
        members.iter().filter(is_voter).count() * 2 > self.voters.len()
    }

    /// The places that say neither; a member that closes down counts among them, because it may have been either.
    pub(super) fn undetermined(&self) -> Vec<&str> {
        let undetermined = |slot: &&MemberSlot| !matches!(slot.reported, Some((_, MemberState::Blank | MemberState::Member)));
        self.slots.iter().filter(undetermined).map(|slot| slot.pod.as_str()).collect()
    }

    /// The places whose member says nothing, or closes down.
    pub(super) fn unresponsive(&self) -> Vec<&str> {
        let unresponsive = |slot: &&MemberSlot| slot.reported.is_none_or(|(_, state)| state == MemberState::Draining);
        self.slots.iter().filter(unresponsive).map(|slot| slot.pod.as_str()).collect()
    }

    /// The claims with data of the group that no member speaks for: their pods do not run, or do not answer.
    pub(super) fn unreported_claims(&self) -> Vec<&str> {
        let has_report = |claim: &&FormedClaim| {
            let slot = self.slots.iter().find(|slot| slot.pod == claim.pod);
            slot.is_some_and(|slot| slot.reported.is_some())
        };
        self.formed_claims
            .iter()
            .filter(|claim| !has_report(claim))
            .map(|claim| claim.name.as_str())
            .collect()
    }

    /// For a message about a group that no majority is left of: where its data may still be, and how to go on. What is left on volumes may be
    /// completed by one that comes back, so no such message may advise to delete any.
    pub(super) fn remedy(&self) -> String {
        if self.in_memory {
            let blank = self.blank();
            let remaining = self
                .slots
                .iter()
                .filter(|slot| !blank.iter().any(|member| member.pod == slot.pod));
            let remaining: Vec<&str> = remaining.map(|slot| slot.pod.as_str()).collect();
            return format!(
                "what was in memory does not come back. {} may still hold records: read those that you need with consistency=any, then delete the \
                 pods of all members that are left, and the cluster begins again, empty. Or set spec.rebuild to keep their records",
                remaining.join(", ")
            );
        }
        let unreported = self.unreported_claims();
        let pods = match unreported.is_empty() {
            true => String::new(),
            false => format!(
                "; the volume claims {} exist and no pod of theirs answers: see why",
                unreported.join(", ")
            ),
        };
        format!(
            "bring back the lost volumes{pods}. Keep every volume claim: a volume that comes back completes the data. If they are permanently \
             lost, spec.rebuild goes on from the survivors. A KvCluster of another name starts empty"
        )
    }
}
