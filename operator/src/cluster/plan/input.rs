//! Reduces [`Observed`] to the [`PlanInput`]: the state of the group according to status, the PVCs and the members.

use kvfleet_api::admin::{MemberInfo, MemberState};
use kvfleet_crds::cluster::{Formation, MemberStatus};

use super::{group::GroupView, rebuild, recreate, rollout, switchover};
use crate::cluster::observe::{
    Member, Observed,
    claims::{self, FormedClaim},
    fenced, floor, hibernation,
    members::{membership, primary},
    pod_state::PodState,
    pods::is_outdated,
    sizing,
    volumes::Volumes,
};
use crate::cluster::shard::shard;

/// A member's pod name and id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberRef {
    pub pod: String,
    pub id: u64,
}

/// One ordinal of the StatefulSet, as the plan sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberSlot {
    pub pod: String,
    /// The member's id and state, if it responded.
    pub reported: Option<(u64, MemberState)>,
    /// `None` if the pod does not exist.
    pub flags: Option<PodFlags>,
}

impl MemberSlot {
    /// Whether the pod exists and satisfies `predicate`.
    pub(super) fn pod_is(&self, predicate: impl Fn(&PodFlags) -> bool) -> bool {
        self.flags.as_ref().is_some_and(predicate)
    }
}

/// The state of a pod that is relevant to restarts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PodFlags {
    /// The pod does not match the current spec, or a restart was requested.
    pub outdated: bool,
    pub ready: bool,
    pub running: bool,
    /// The pod cannot be started, or is crash-looping.
    pub blocked: bool,
    pub terminating: bool,
}

/// The parts that differ from the desired state. The caller sets these, because detecting them requires I/O.
#[derive(Clone, Copy, Debug, Default)]
pub struct Drift {
    pub stateful_set: bool,
    pub settings: bool,
}

#[derive(Clone, Debug)]
pub struct PlanInput {
    /// The formation phase that status records.
    pub formation: Formation,
    /// Whether a member's data is lost with its pod.
    pub in_memory: bool,
    /// Whether all members should be stopped.
    pub hibernated: bool,
    /// The next action of a rebuild.
    pub rebuild: Option<rebuild::Action>,
    /// The id of the bootstrap member that status records.
    pub bootstrap: Option<u64>,
    /// The members that status records. While the formation is `Intended`, these are the founders.
    pub founders: Vec<MemberRef>,
    /// The reason why no group may be formed from these members, and the remedy.
    pub formation_blocker: Option<String>,
    /// This cluster's PVCs that are marked as formed.
    pub formed_claims: Vec<FormedClaim>,
    pub volumes: Volumes,
    pub slots: Vec<MemberSlot>,
    /// The desired number of members, capped at the current size while a scale-up is blocked.
    pub desired: u32,
    /// The reason why a scale-up is blocked, and the remedy.
    pub scale_up_blocker: Option<String>,
    /// The voters according to the responding members, or else to status.
    pub voters: Vec<MemberRef>,
    /// `None` without a report from the leader.
    pub group: Option<GroupView>,
    /// The leader's pod.
    pub leader: Option<String>,
    /// The pod that was restarted last, until its replacement is ready.
    pub restarting: Option<String>,
    /// The reason why no restart may begin, such as a stuck rollout or a closed window.
    pub restart_hold: Option<String>,
    /// The window or the earlier shard that a change of StorageClass waits for.
    pub turn: Option<String>,
    /// Pods that differ from the StatefulSet's template and can be recreated at no cost.
    pub recreatable: Vec<String>,
    pub set_deleting: bool,
    pub drift: Drift,
    /// The pods that the spec fences.
    pub fenced: Vec<String>,
    /// A pod whose fence differs from the spec, and whether it is to be fenced.
    pub pending_fence: Option<(String, bool)>,
    /// The leadership transfer that the spec requests, if it can run now.
    pub switchover: Option<switchover::Transfer>,
}

impl PlanInput {
    /// `spec_hash` is the hash of the current spec.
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
        let desired = sizing::desired(observed);
        let scale_up_blocker = claims::scale_up_blocker(observed);
        // While a scale-up is blocked, the pods that it would add get no slots.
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
            formation_blocker: floor::formation_blocker(observed),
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
            turn: rollout::wait_for_turn(observed).or_else(|| wait_for_earlier_volumes(observed)),
            recreatable: recreate::recreatable(observed, spec_hash),
            set_deleting: observed.stateful_set.as_ref().is_some_and(|set| set.deleting),
            drift: Drift::default(),
            fenced: observed.cluster.spec.maintenance.fenced_members.clone(),
            pending_fence: fenced::pending_change(observed),
            switchover: switchover::next(observed),
        }
    }

    /// The members that have no data.
    pub(super) fn blank(&self) -> Vec<MemberRef> {
        self.in_state(MemberState::Blank)
    }

    /// Whether every slot has a blank member. A blank member has neither voted nor received an entry.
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
            (state == expected).then(|| MemberRef { pod: slot.pod.clone(), id })
        };
        self.slots.iter().filter_map(slot).collect()
    }

    /// Whether `count` is a majority of the slots.
    pub(super) fn is_majority(&self, count: usize) -> bool {
        count * 2 > self.slots.len()
    }

    /// Whether these members are a majority of the voters, whatever the current number of slots.
    pub(super) fn has_quorum(&self, members: &[MemberRef]) -> bool {
        if self.voters.is_empty() {
            return self.is_majority(members.len());
        }
        let is_voter = |member: &&MemberRef| self.voters.iter().any(|voter| voter.id == member.id);
        members.iter().filter(is_voter).count() * 2 > self.voters.len()
    }

    /// The pods whose member is not known to be blank or in the group. This includes a draining member, which may have been either.
    pub(super) fn undetermined(&self) -> Vec<&str> {
        let undetermined = |slot: &&MemberSlot| !matches!(slot.reported, Some((_, MemberState::Blank | MemberState::Member)));
        self.slots.iter().filter(undetermined).map(|slot| slot.pod.as_str()).collect()
    }

    /// The pods whose member does not respond or is draining.
    pub(super) fn unresponsive(&self) -> Vec<&str> {
        let unresponsive = |slot: &&MemberSlot| slot.reported.is_none_or(|(_, state)| state == MemberState::Draining);
        self.slots.iter().filter(unresponsive).map(|slot| slot.pod.as_str()).collect()
    }

    /// The formed PVCs whose pod does not run or does not respond.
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

    /// Returns advice for a group that has lost the data of its majority. It must never suggest deleting a volume: one that is recovered
    /// may restore the majority together with the remaining ones.
    pub(super) fn remedy(&self) -> String {
        if self.in_memory {
            let blank = self.blank();
            let remaining = self.slots.iter().filter(|slot| !blank.iter().any(|member| member.pod == slot.pod));
            let remaining: Vec<&str> = remaining.map(|slot| slot.pod.as_str()).collect();
            return format!(
                "in-memory data cannot be recovered. {} may still hold records: read those that you need with consistency=any, then \
                 delete the pods of all remaining members, and the cluster starts again, empty. Or set spec.rebuild to keep their \
                 records",
                remaining.join(", ")
            );
        }
        let unreported = self.unreported_claims();
        let pods = if unreported.is_empty() {
            String::new()
        } else {
            format!(
                "; the volume claims {} exist, but their pods do not respond: check why",
                unreported.join(", ")
            )
        };
        format!(
            "restore the lost volumes{pods}. Keep every volume claim: a restored volume completes the data. If they are permanently \
             lost, spec.rebuild continues from the survivors. A KvCluster of another name starts empty"
        )
    }
}

/// A shard whose change is blocked keeps its turn, so that a broken StorageClass costs only one member of the cluster.
fn wait_for_earlier_volumes(observed: &Observed) -> Option<String> {
    let earlier = observed
        .siblings
        .iter()
        .find(|other| other.shard < observed.shard && other.is_changing_class)?;
    Some(format!("until all members of shard {} have moved", earlier.shard))
}
