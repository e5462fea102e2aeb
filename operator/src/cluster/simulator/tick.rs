//! Advances time in a [`Simulator`]: pod lifecycle, volume binding, catch-up, replacements and elections.

use k8s_openapi::{api::core::v1::PersistentVolumeClaimStatus, jiff::SignedDuration};
use kvfleet_api::admin::LEVEL_FLOOR;

use super::{SimMember, Simulator};
use crate::cluster::{
    observe::{PodInfo, pod_state::PodState},
    shard::MAX_PODS,
};

/// Minimum time before Kubernetes removes the pods of a deleted node.
const POD_GC_DELAY: SignedDuration = SignedDuration::from_secs(40);
/// The leader abandons a replacement whose learner has been down for this long.
const REPLACE_TIMEOUT_SECONDS: u32 = 4;

impl Simulator {
    /// Advances one second. Each pod makes at most one transition, so that the plan observes every state.
    pub fn tick(&mut self) {
        self.now += SignedDuration::from_secs(1);
        self.set.take_if(|set| set.info.deleting);
        for disk in self.disks.values_mut().filter(|_| self.leader.is_some()) {
            disk.lag_seconds = disk.lag_seconds.saturating_sub(1);
        }
        for ordinal in 0..MAX_PODS {
            self.advance_pod(ordinal);
        }
        for claim in self
            .claims
            .iter_mut()
            .filter_map(|(ordinal, claim)| (!self.unprovisioned.contains(ordinal)).then_some(claim))
            .filter(|claim| claim.status.as_ref().is_none_or(|status| status.phase.as_deref() != Some("Lost")))
        {
            claim.status = Some(PersistentVolumeClaimStatus {
                phase: Some("Bound".to_owned()),
                capacity: claim.spec.as_ref().and_then(|spec| spec.resources.as_ref()?.requests.clone()),
                current_volume_attributes_class_name: claim.spec.as_ref().and_then(|spec| spec.volume_attributes_class_name.clone()),
                ..PersistentVolumeClaimStatus::default()
            });
        }
        self.raise_level();
        self.elect(None);
        self.advance_replacement();
        for ordinal in 0..MAX_PODS {
            let ready = self.report(ordinal).is_some_and(|report| report.ready);
            // Without a kubelet, a pod keeps its last status.
            if !self.lost_nodes.contains_key(&ordinal)
                && let Some(pod) = self.pods.get_mut(&ordinal)
            {
                pod.ready = ready;
                pod.never_ready &= !ready;
            }
        }
    }

    /// Elects a leader if a majority is live. Prefers unfenced voters, then voters other than `steps_down`, then the current leader.
    pub(super) fn elect(&mut self, steps_down: Option<SimMember>) {
        let live = || self.voters().filter(|member| self.is_live(member)).copied();
        let is_fenced = |member: &SimMember| self.disks.get(&member.ordinal).is_some_and(|disk| disk.fenced);
        let best = live().min_by_key(|member| (is_fenced(member), Some(*member) == steps_down, Some(*member) != self.leader));
        let has_quorum = live().count() * 2 > self.voters().count();
        self.leader = if has_quorum { best } else { None };
    }

    /// Raises the level to the floor. A leader with an old image obeys `holdLevel`.
    fn raise_level(&mut self) {
        let Some(leader) = self.leader.filter(|leader| self.is_live(leader)) else {
            return;
        };
        let is_held = self.settings.as_ref().is_some_and(|(settings, _)| settings.hold_level);
        if self
            .old_level(leader.ordinal)
            .is_none_or(|highest| highest >= LEVEL_FLOOR && !is_held)
        {
            self.versions.0 = self.versions.0.max(LEVEL_FLOOR);
        }
    }

    /// Completes the replacement, or abandons it if it times out or the leader or the learner is gone.
    fn advance_replacement(&mut self) {
        let Some(mut replacement) = self.replacement.take().filter(|_| self.leader.is_some()) else {
            return;
        };
        match self.group.iter().find(|member| member.id == replacement.new) {
            Some(learner) if self.is_caught_up(learner) => self.promote(*learner, replacement.old),
            Some(learner) if replacement.down_seconds < REPLACE_TIMEOUT_SECONDS => {
                replacement.down_seconds += u32::from(!self.is_live(learner));
                self.replacement = Some(replacement);
            }
            _ => {}
        }
    }

    pub(super) fn remove_pod(&mut self, ordinal: u32) {
        self.pods.remove(&ordinal);
        self.lost_nodes.remove(&ordinal);
    }

    fn advance_pod(&mut self, ordinal: u32) {
        if let Some(since) = self.lost_nodes.get(&ordinal) {
            if *since + POD_GC_DELAY <= self.now {
                self.remove_pod(ordinal);
            }
            return;
        }
        let is_surplus = self.set.as_ref().is_some_and(|set| ordinal >= set.info.replicas);
        match self.pods.get_mut(&ordinal) {
            Some(pod) if pod.deleting => drop(self.pods.remove(&ordinal)),
            Some(pod) if is_surplus => pod.deleting = true,
            Some(pod) if pod.state == PodState::Starting && !self.unprovisioned.contains(&ordinal) && !self.down.contains(&pod.uid) => {
                pod.state = pod
                    .container_image
                    .as_deref()
                    .and_then(self.stuck_state)
                    .unwrap_or(PodState::Running);
                pod.never_ran = pod.state != PodState::Running;
                pod.started = (!pod.never_ran).then_some(self.now);
            }
            // An unscheduled pod does not block the deletion of its claim.
            Some(_) if self.stranded.contains(&ordinal) || self.unprovisioned.contains(&ordinal) => {
                self.claims
                    .retain(|index, claim| *index != ordinal || claim.metadata.deletion_timestamp.is_none());
            }
            Some(_) => {}
            None => {
                if self
                    .claims
                    .get(&ordinal)
                    .is_none_or(|claim| claim.metadata.deletion_timestamp.is_some())
                {
                    self.claims.remove(&ordinal);
                    self.disks.remove(&ordinal);
                    self.stranded.remove(&ordinal);
                    self.unprovisioned.remove(&ordinal);
                }
                self.create_pod(ordinal);
            }
        }
    }

    fn create_pod(&mut self, ordinal: u32) {
        let Some(set) = self.set.clone().filter(|set| ordinal < set.info.replicas) else {
            return;
        };

        // The pod reuses the PVC and the disk of its ordinal, if they exist.
        if let Some(mut claim) = set.claim {
            claim.metadata.name = Some(self.names.claim(self.names.shard(), ordinal));
            self.claims.entry(ordinal).or_insert(claim);
        }
        match self.disks.get_mut(&ordinal) {
            Some(disk) => disk.lag_seconds = 3,
            None => drop(self.wipe(ordinal)),
        }

        self.serial += 1;
        let (node, state) = if self.stranded.contains(&ordinal) {
            (None, PodState::Blocked("no node has its volume".to_owned()))
        } else {
            (Some("node".to_owned()), PodState::Starting)
        };
        let pod = PodInfo {
            uid: Some(self.serial.to_string()),
            resource_version: None,
            created: Some(self.now),
            started: None,
            deleting: false,
            force_deleted: false,
            state,
            never_ready: true,
            never_ran: true,
            filling: false,
            stale_restore_container: false,
            address: None,
            node,
            ready: false,
            image: set.image.clone(),
            container_image: set.image,
            amounts: set.info.amounts,
            defaults: set.info.pod_defaults,
            restart_requested: false,
            labelled_primary: false,
            spec_hash: set.info.spec_hash,
            config_maps: Vec::new(),
        };
        self.pods.insert(ordinal, pod);
    }
}
