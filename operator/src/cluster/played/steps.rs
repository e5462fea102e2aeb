//! What each step does to a [`World`]. Nothing here refuses a step: the plan has to be safe without a PodDisruptionBudget.

use k8s_openapi::{
    api::core::v1::PersistentVolumeClaim,
    apimachinery::pkg::{api::resource::Quantity, apis::meta::v1::Time},
};
use kube::ResourceExt;
use kvfleet_crds::cluster::RebuildPhase;
use kvfleet_units::quantity;

use super::{Decision, Seat, World};
use crate::cluster::{
    execute::{intention, volumes::BETWEEN_HANDOVERS},
    observe::set::ordinal,
    plan::{Step, membership, rebuild, restart, volumes},
};

impl World {
    pub(super) fn take(&mut self, step: &Step, decision: &Decision) {
        match step {
            Step::Converged | Step::Wait(_) | Step::MarkFormed | Step::FormationLost(_) | Step::Hibernate => {}
            Step::Set => self.set = Some(decision.set.clone()),
            Step::Settings => self.settings = Some((decision.validated.settings.clone(), 1)),
            Step::Intend(founders) => {
                self.group.clear();
                if let Some(bootstrap) = founders.first() {
                    self.status = intention(&decision.validated, &decision.observed, bootstrap, founders);
                }
            }
            Step::Initialize { founders, .. } => self.group = founders.iter().map(|founder| self.voter(&founder.pod, founder.id)).collect(),
            Step::Renew(members) => members.iter().for_each(|member| self.delete(&member.pod)),
            Step::Fence { pod, fenced } => {
                self.disks.entry(self.ordinal(pod)).and_modify(|disk| disk.fenced = *fenced);
            }
            Step::Change(change) => self.change(&change.act),
            Step::Restart(restart) => match &restart.act {
                restart::Act::Wait(_) | restart::Act::Halt(_) => {}
                restart::Act::HandOver(_) => self.elect(self.leader),
                restart::Act::Evict(pod) | restart::Act::Delete(pod) => self.delete(pod),
                restart::Act::Remake(pods) => pods.iter().for_each(|pod| self.delete(pod)),
            },
            Step::Volumes(act) => self.volumes(act),
            Step::Rebuild(act) => self.rebuild(act),
        }
    }

    fn change(&mut self, act: &membership::Act) {
        use membership::Act;
        match act {
            Act::Wait(_) | Act::Halt(_) => {}
            Act::AddLearner { pod, id } => self.group.push(Seat {
                voter: false,
                ..self.voter(pod, *id)
            }),
            Act::Promote { pod, id: new @ old } | Act::Replace { pod, old, new } => {
                self.group.retain(|seat| seat.id != *old && seat.id != *new);
                self.group.push(self.voter(pod, *new));
            }
            Act::Remove { pod, id } => {
                self.group.retain(|seat| seat.id != *id);
                if self.disks.values().any(|disk| disk.id == *id) {
                    self.wipe(self.ordinal(pod));
                }
            }
            Act::Release { pod } => drop(self.wipe(self.ordinal(pod))),
        }
    }

    fn volumes(&mut self, act: &volumes::Act) {
        use volumes::Act;
        match act {
            Act::AwaitGrowth { .. } | Act::AwaitSet { .. } | Act::Wait(_) => {}
            Act::Grow { claims, to } | Act::Lower { claims, to } => {
                for name in claims {
                    if let Some(resources) = self.claim(name).and_then(|claim| claim.spec.as_mut()?.resources.as_mut()) {
                        resources.requests = Some([("storage".to_owned(), Quantity(quantity::text(*to)))].into());
                    }
                }
            }
            Act::RemakeSet { .. } => self.set = None,
            Act::DeleteLost { claim, .. } | Act::DeleteRetired { claim, .. } => {
                let now = Time(self.now);
                if let Some(claim) = self.claim(claim) {
                    claim.metadata.deletion_timestamp = Some(now);
                }
            }
            Act::Evict(pod) | Act::DeletePod(pod) => self.delete(pod),
            Act::ForceDelete { pod, .. } => self.remove_pod(self.ordinal(pod)),
            Act::HandOver { to, .. } => {
                self.leader = self.group.iter().find(|seat| to.contains(&seat.id)).copied();
                self.next_handover = self.now + BETWEEN_HANDOVERS;
            }
        }
    }

    fn rebuild(&mut self, act: &rebuild::Act) {
        use rebuild::Act;
        let phase = match act {
            Act::Wait(_) => return,
            Act::Refuse(_) => RebuildPhase::Refused,
            Act::Choose(_) => RebuildPhase::Fencing,
            Act::Fence { pods, .. } => {
                for pod in pods {
                    self.delete(pod);
                    self.disks.entry(self.ordinal(pod)).and_modify(|disk| disk.quarantined = true);
                }
                RebuildPhase::Rebuilding
            }
            Act::Order(source) => {
                let id = self.wipe(self.ordinal(&source.pod));
                (self.group, self.term) = (vec![self.voter(&source.pod, id)], source.term + 1);
                return;
            }
            Act::Complete { .. } => RebuildPhase::Completed,
        };
        for record in self.status.shards.iter_mut().filter_map(|shard| shard.rebuild.as_mut()) {
            record.phase = phase;
            if let Act::Choose(source) = act {
                record.source = Some(source.clone());
            }
        }
    }

    pub(super) fn delete(&mut self, pod: &str) {
        self.pods.entry(self.ordinal(pod)).and_modify(|pod| pod.deleting = true);
    }

    fn claim(&mut self, name: &str) -> Option<&mut PersistentVolumeClaim> {
        self.claims.values_mut().find(|claim| claim.name_any() == name)
    }

    fn voter(&self, pod: &str, id: u64) -> Seat {
        Seat {
            id,
            ordinal: self.ordinal(pod),
            voter: true,
        }
    }

    fn ordinal(&self, pod: &str) -> u32 {
        ordinal(&self.names, pod).unwrap_or(u32::MAX)
    }
}
