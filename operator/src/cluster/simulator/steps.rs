//! Applies plan steps to a [`Simulator`]. No step is ever rejected, because the plan must be safe without a PodDisruptionBudget.

use k8s_openapi::{
    api::core::v1::PersistentVolumeClaim,
    apimachinery::pkg::{api::resource::Quantity, apis::meta::v1::Time},
};
use kube::ResourceExt;
use kvfleet_crds::cluster::RebuildPhase;
use kvfleet_units::quantity;

use super::{Decision, Replacement, SimMember, Simulator};
use crate::cluster::{
    execute::{intended_status, volumes::TRANSFER_COOLDOWN},
    observe::sizing::ordinal,
    plan::{Step, membership, rebuild, restart, volumes},
};

impl Simulator {
    pub(super) fn apply_step(&mut self, step: &Step, decision: &Decision) {
        match step {
            Step::Converged | Step::Wait(_) | Step::MarkFormed | Step::FormationLost(_) | Step::Hibernate => {}
            Step::StatefulSet => self.set = Some(decision.set.clone()),
            Step::Settings => self.settings = Some((decision.validated.settings.clone(), 1)),
            Step::RecordIntent(founders) => {
                self.group.clear();
                if let Some(bootstrap) = founders.first() {
                    self.status = intended_status(&decision.validated, &decision.observed, bootstrap, founders);
                }
            }
            Step::Initialize { founders, .. } => self.group = founders.iter().map(|founder| self.voter(&founder.pod, founder.id)).collect(),
            Step::RecreateBlank(members) => members.iter().for_each(|member| self.delete_pod(&member.pod)),
            Step::Fence { pod, fenced } => {
                self.disks.entry(self.ordinal(pod)).and_modify(|disk| disk.fenced = *fenced);
            }
            Step::Switchover(transfer) => {
                self.leader = self.group.iter().find(|member| transfer.candidates.contains(&member.id)).copied();
                self.term += 1;
            }
            Step::Change(change) => self.apply_change(&change.action),
            Step::Restart(restart) => match &restart.action {
                restart::Action::Wait(_) | restart::Action::Halt(_) => {}
                restart::Action::TransferLeadership(_) => self.elect(self.leader),
                restart::Action::Evict(pod) | restart::Action::Delete(pod) => self.delete_pod(pod),
                restart::Action::Recreate(pods) => pods.iter().for_each(|pod| self.delete_pod(pod)),
            },
            Step::Volumes(action) => self.apply_volumes(action),
            Step::Rebuild(action) => self.apply_rebuild(action),
        }
    }

    fn apply_change(&mut self, action: &membership::Action) {
        use membership::Action;
        match action {
            Action::Wait(_) | Action::Halt(_) => {}
            Action::AddLearner { pod, id } => self.add_learner(pod, *id),
            Action::Promote { pod, id } => self.promote(self.voter(pod, *id), *id),
            Action::Replace { pod, old, new } if self.join_seconds == 0 => self.promote(self.voter(pod, *new), *old),
            &Action::Replace { ref pod, old, new } => {
                self.add_learner(pod, new);
                self.replacement = Some(Replacement { old, new, down_seconds: 0 });
            }
            Action::Remove { pod, id } => {
                self.group.retain(|member| member.id != *id);
                if self.disks.values().any(|disk| disk.id == *id) {
                    self.wipe(self.ordinal(pod));
                }
            }
            Action::Release { pod } => drop(self.wipe(self.ordinal(pod))),
        }
    }

    /// Adds a learner, unless it remains from an abandoned replacement.
    fn add_learner(&mut self, pod: &str, id: u64) {
        let ordinal = self.ordinal(pod);
        if self.group.iter().all(|member| member.id != id) {
            self.group.push(SimMember { id, ordinal, voter: false });
            self.disks.entry(ordinal).and_modify(|disk| disk.lag_seconds += self.join_seconds);
        }
    }

    /// Makes `new` a voter in place of the member `old`.
    pub(super) fn promote(&mut self, new: SimMember, old: u64) {
        self.group.retain(|member| member.id != old && member.id != new.id);
        self.group.push(SimMember { voter: true, ..new });
    }

    fn apply_volumes(&mut self, action: &volumes::Action) {
        use volumes::Action;
        match action {
            Action::AwaitGrowth { .. } | Action::AwaitSet { .. } | Action::AwaitClass(_) | Action::Wait(_) => {}
            Action::Grow { claims, to } | Action::Lower { claims, to } => {
                for name in claims {
                    if let Some(resources) = self.claim_mut(name).and_then(|claim| claim.spec.as_mut()?.resources.as_mut()) {
                        resources.requests = Some([("storage".to_owned(), Quantity(quantity::format(*to)))].into());
                    }
                }
            }
            Action::Modify { claim, class } => {
                if let Some(spec) = self.claim_mut(claim).and_then(|claim| claim.spec.as_mut()) {
                    spec.volume_attributes_class_name = Some(class.clone());
                }
            }
            Action::RecreateSet { .. } | Action::ChangeTemplate => self.set = None,
            Action::DeleteLost { claim, .. }
            | Action::DeleteRetired { claim, .. }
            | Action::DeleteOutdated { claim, .. }
            | Action::DeleteUnused(claim) => {
                let now = Time(self.now);
                if let Some(claim) = self.claim_mut(claim) {
                    claim.metadata.deletion_timestamp = Some(now);
                }
            }
            Action::Evict(pod) | Action::DeletePod(pod) => self.delete_pod(pod),
            Action::ForceDelete { pod, .. } => self.remove_pod(self.ordinal(pod)),
            Action::TransferLeadership { to, .. } | Action::StepDown { to, .. } => {
                self.leader = self.group.iter().find(|member| to.contains(&member.id)).copied();
                self.next_transfer = self.now + TRANSFER_COOLDOWN;
            }
        }
    }

    fn apply_rebuild(&mut self, action: &rebuild::Action) {
        use rebuild::Action;
        let phase = match action {
            Action::Wait(_) => return,
            Action::Refuse(_) => RebuildPhase::Refused,
            Action::Choose(_) => RebuildPhase::Fencing,
            Action::Fence { pods, .. } => {
                for pod in pods {
                    self.delete_pod(pod);
                    self.disks.entry(self.ordinal(pod)).and_modify(|disk| disk.quarantined = true);
                }
                RebuildPhase::Rebuilding
            }
            Action::Start(source) => {
                let id = self.wipe(self.ordinal(&source.pod));
                self.group = vec![self.voter(&source.pod, id)];
                self.term = source.term + 1;
                return;
            }
            Action::Complete { .. } => RebuildPhase::Completed,
        };
        for record in self.status.shards.iter_mut().filter_map(|shard| shard.rebuild.as_mut()) {
            record.phase = phase;
            if let Action::Choose(source) = action {
                record.source = Some(source.clone());
            }
        }
    }

    pub(super) fn delete_pod(&mut self, pod: &str) {
        self.pods.entry(self.ordinal(pod)).and_modify(|pod| pod.deleting = true);
    }

    fn claim_mut(&mut self, name: &str) -> Option<&mut PersistentVolumeClaim> {
        self.claims.values_mut().find(|claim| claim.name_any() == name)
    }

    fn voter(&self, pod: &str, id: u64) -> SimMember {
        SimMember {
            id,
            ordinal: self.ordinal(pod),
            voter: true,
        }
    }

    pub(super) fn ordinal(&self, pod: &str) -> u32 {
        ordinal(&self.names, pod).unwrap_or(u32::MAX)
    }
}
