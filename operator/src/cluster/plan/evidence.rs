//! What the plan decides on: what status, volume claims and members say about the group.
//!
//! In: [`Observed`]. Out: [`Evidence`], and what it says together. Absent: a decision.

use kvfleet_api::admin::{MemberStanding, MemberState};
use kvfleet_crds::cluster::{Formation, MemberStatus};

use super::{group::Group, rebuild, remake, rollout};
use crate::cluster::observe::{
    Member, Observed,
    claims::{self, FormedClaim},
    fenced, hibernation,
    members::{named, primary},
    pod_state::PodState,
    pods::is_outdated,
    set,
    volumes::Volumes,
};
use crate::cluster::shard::shard;

/// One who is to found the group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Founder {
    pub pod: String,
    pub id: u64,
}

/// What a member's place looks like.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    pub pod: String,
    /// The member's id and state, if it answers.
    pub heard: Option<(u64, MemberState)>,
    /// What its pod is like, if there is one.
    pub run: Option<Run>,
}

impl Place {
    /// Whether there is a pod of which this holds.
    pub(super) fn is(&self, so: impl Fn(&Run) -> bool) -> bool {
        self.run.as_ref().is_some_and(so)
    }
}

/// A pod, as far as a restart is concerned.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Run {
    /// It is not as the present spec says.
    pub outdated: bool,
    pub ready: bool,
    /// Its process runs.
    pub running: bool,
    /// It cannot be started, or ends again and again.
    pub blocked: bool,
    /// It is on its way out.
    pub going: bool,
}

/// What is not as it was built. It takes a client to find that out.
#[derive(Clone, Copy, Debug, Default)]
pub struct Drift {
    pub set: bool,
    pub settings: bool,
}

#[derive(Clone, Debug)]
pub struct Evidence {
    /// What status says.
    pub formation: Formation,
    /// Whether a member's data goes with its pod, so that no volume can bring it back.
    pub in_memory: bool,
    /// Whether all members are to be stopped.
    pub hibernated: bool,
    /// What a rebuild calls for.
    pub rebuild: Option<rebuild::Act>,
    /// The member that status says was told to form the group.
    pub bootstrap: Option<u64>,
    /// The members that status says were chosen.
    pub chosen: Vec<Founder>,
    /// The claims of this cluster that say that the group was formed.
    pub formed_claims: Vec<FormedClaim>,
    pub volumes: Volumes,
    pub places: Vec<Place>,
    /// How many members there are to be; where the cluster must not grow, how many there are.
    pub desired: u32,
    /// Why it must not grow: for people, what is so and what to do.
    pub no_growth: Option<String>,
    /// Who votes, as far as any member that is there knows.
    pub voters: Vec<Founder>,
    /// The group, if a leader tells of it.
    pub group: Option<Group>,
    /// The pod that leads.
    pub leader: Option<String>,
    /// The pod that was restarted last, while it is not back.
    pub restarting: Option<String>,
    /// Why no restart may begin, for people: the rollout is stuck, or its window is closed.
    pub no_restart: Option<String>,
    /// The pods of another template than the set's that can go at no cost.
    pub expendable: Vec<String>,
    /// Whether the StatefulSet is being deleted.
    pub set_going: bool,
    pub drift: Drift,
    /// The pods that the spec fences.
    pub fenced: Vec<String>,
    /// A member that is not fenced as the spec says, and whether it is to be.
    pub fence_due: Option<(String, bool)>,
}

impl Evidence {
    /// From what was seen, where a pod of the present spec has this hash.
    pub fn of(observed: &Observed, spec_hash: &str) -> Self {
        let shard = shard(&observed.status);
        let founder = |member: &MemberStatus| {
            Some(Founder {
                pod: member.pod.clone(),
                id: member.id.as_ref()?.parse().ok()?,
            })
        };
        let chosen = shard.iter().flat_map(|shard| &shard.members).filter_map(founder);
        let known = shard.iter().flat_map(|shard| &shard.members).filter(|member| member.voter);
        let voters = match named(observed) {
            Some(members) => {
                let voters = members.iter().filter(|member| member.voter);
                let founder = |member: &MemberStanding| Founder {
                    pod: member.name.clone(),
                    id: member.id,
                };
                voters.map(founder).collect()
            }
            None => known.filter_map(founder).collect(),
        };
        let (desired, no_growth) = (set::desired(observed), claims::no_growth(observed));
        // Where there must not be more pods, the places of those that there are not are no places.
        let is_place = |ordinal: usize, member: &Member| {
            no_growth.is_none() || member.seen.is_some() || u32::try_from(ordinal).is_ok_and(|ordinal| ordinal < desired)
        };
        Evidence {
            formation: observed.formation(),
            in_memory: observed.cluster.spec.storage.is_in_memory(),
            hibernated: hibernation::is_stopped(observed),
            rebuild: rebuild::next(observed),
            bootstrap: shard.and_then(|shard| shard.bootstrap_id.as_ref()?.parse().ok()),
            chosen: chosen.collect(),
            formed_claims: claims::formed(observed),
            volumes: Volumes::of(observed),
            places: observed
                .members
                .iter()
                .enumerate()
                .filter(|(ordinal, member)| is_place(*ordinal, member))
                .map(|(_, member)| Place {
                    pod: member.pod.clone(),
                    heard: member.report.as_ref().map(|report| (report.id, report.state)),
                    run: member.seen.as_ref().map(|pod| Run {
                        outdated: is_outdated(observed, pod, spec_hash),
                        ready: pod.ready,
                        running: pod.state == PodState::Running,
                        blocked: matches!(pod.state, PodState::Blocked(_)),
                        going: pod.deleting,
                    }),
                })
                .collect(),
            desired,
            no_growth,
            voters,
            group: Group::of(observed),
            leader: primary(observed).map(|(member, _)| member.pod.clone()),
            restarting: observed.restarting.clone(),
            no_restart: rollout::hold(observed, spec_hash),
            expendable: remake::expendable(observed, spec_hash),
            set_going: observed.set.as_ref().is_some_and(|set| set.deleting),
            drift: Drift::default(),
            fenced: observed.cluster.spec.maintenance.fenced_members.clone(),
            fence_due: fenced::due(observed),
        }
    }

    /// The members that hold nothing.
    pub(super) fn blank(&self) -> Vec<Founder> {
        self.in_state(MemberState::Blank)
    }

    /// Whether every place answers that it holds nothing. A blank member has neither voted nor been sent an entry.
    pub(super) fn is_all_blank(&self) -> bool {
        !self.places.is_empty() && self.blank().len() == self.places.len()
    }

    /// The members that are in the group.
    pub(super) fn in_group(&self) -> Vec<Founder> {
        self.in_state(MemberState::Member)
    }

    fn in_state(&self, wanted: MemberState) -> Vec<Founder> {
        let place = |place: &Place| {
            let (id, state) = place.heard?;
            (state == wanted).then(|| Founder {
                pod: place.pod.clone(),
                id,
            })
        };
        self.places.iter().filter_map(place).collect()
    }

    /// Whether these are a majority of the places.
    pub(super) fn is_majority(&self, count: usize) -> bool {
        count * 2 > self.places.len()
    }

    /// Whether these are a majority of those who vote, whatever number of places there is now.
    pub(super) fn has_quorum(&self, members: &[Founder]) -> bool {
        if self.voters.is_empty() {
            return self.is_majority(members.len());
        }
        let votes = |member: &&Founder| self.voters.iter().any(|voter| voter.id == member.id);
        members.iter().filter(votes).count() * 2 > self.voters.len()
    }

    /// The places that say neither; a member that closes down counts among them, because it may have been either.
    pub(super) fn silent(&self) -> Vec<&str> {
        let silent = |place: &&Place| !matches!(place.heard, Some((_, MemberState::Blank | MemberState::Member)));
        self.places.iter().filter(silent).map(|place| place.pod.as_str()).collect()
    }

    /// The places whose member says nothing, or closes down.
    pub(super) fn awaited(&self) -> Vec<&str> {
        let awaited = |place: &&Place| place.heard.is_none_or(|(_, state)| state == MemberState::Draining);
        self.places.iter().filter(awaited).map(|place| place.pod.as_str()).collect()
    }

    /// The claims with data of the group that no member speaks for: their pods do not run, or do not answer.
    pub(super) fn unheard_claims(&self) -> Vec<&str> {
        let heard = |claim: &&FormedClaim| {
            let place = self.places.iter().find(|place| place.pod == claim.pod);
            place.is_some_and(|place| place.heard.is_some())
        };
        self.formed_claims
            .iter()
            .filter(|claim| !heard(claim))
            .map(|claim| claim.name.as_str())
            .collect()
    }

    /// For a message about a group that no majority is left of: where its data may still be, and how to go on. What is left on volumes may be
    /// completed by one that comes back, so no such message may advise to delete any.
    pub(super) fn remedy(&self) -> String {
        if self.in_memory {
            let blank = self.blank();
            let left = self
                .places
                .iter()
                .filter(|place| !blank.iter().any(|member| member.pod == place.pod));
            let left: Vec<&str> = left.map(|place| place.pod.as_str()).collect();
            return format!(
                "what was in memory does not come back. {} may still hold records: read those that you need with consistency=any, then delete the \
                 pods of all members that are left, and the cluster begins again, empty. Or set spec.rebuild to keep their records",
                left.join(", ")
            );
        }
        let unheard = self.unheard_claims();
        let pods = match unheard.is_empty() {
            true => String::new(),
            false => format!(
                "; the volume claims {} exist and no pod of theirs answers: see why",
                unheard.join(", ")
            ),
        };
        format!(
            "bring back the lost volumes{pods}. Keep every volume claim: a volume that comes back completes the data. If they are permanently \
             lost, spec.rebuild goes on from the survivors. A KvCluster of another name starts empty"
        )
    }
}
