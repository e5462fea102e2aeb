//! In-memory simulation of a shard, used by the `plan` preview and the model test.
//!
//! It runs the operator's real `validate`, `decide` and `compose` against the parts of Kubernetes and the members that the plan can
//! observe. Clients, certificates and objects that no step writes are not simulated.

#[cfg(test)]
mod model;
mod observation;
mod steps;
mod tick;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use k8s_openapi::{
    api::{apps::v1::StatefulSet, core::v1::PersistentVolumeClaim},
    apimachinery::pkg::apis::meta::v1::Time,
    jiff::Timestamp,
};
use kube::ResourceExt;
use kvfleet_api::admin::LEVEL_FLOOR;
use kvfleet_crds::{KvCluster, KvClusterStatus, names::ClusterNames};

use super::{
    decide,
    execute::{settings, stateful_set::keep_claim_template},
    objects::build,
    observe::{Observed, PodInfo, StatefulSetInfo, classes::ClassProblem, floor, hibernation, pod_state::PodState},
    outcome::Outcome,
    plan::{Step, input::Drift},
    runnable::or_last_good,
    status::compose,
    validate::{Validated, validate},
};
use crate::{config::Config, error::Error};

/// A simulated shard. Pods, claims and disks are keyed by ordinal.
#[derive(Clone, Debug)]
pub struct Simulator {
    pub cluster: Arc<KvCluster>,
    pub names: ClusterNames,
    /// The status, narrowed to this shard.
    pub status: KvClusterStatus,
    pub now: Timestamp,
    pub set: Option<SimStatefulSet>,
    pub pods: BTreeMap<u32, PodInfo>,
    pub claims: BTreeMap<u32, PersistentVolumeClaim>,
    pub disks: BTreeMap<u32, Disk>,
    pub group: Vec<SimMember>,
    pub leader: Option<SimMember>,
    replacement: Option<Replacement>,
    /// Seconds that a new learner needs to catch up. With 0, as in the preview, a replacement completes at once.
    join_seconds: u32,
    pub term: u64,
    /// The group's feature level and data format. Every member supports both.
    pub versions: (u32, u32),
    /// The images whose members serve below the floor, each with its highest level. That is 0 for release 0.1.0.
    pub old_images: BTreeMap<String, u32>,
    pub settings: settings::AppliedSettings,
    /// UIDs of pods that are frozen in their state and do not respond.
    pub down: BTreeSet<Option<String>>,
    /// Ordinals whose node is cordoned.
    cordoned: BTreeSet<u32>,
    /// Earliest time of the next leadership transfer away from a cordoned node.
    next_transfer: Timestamp,
    /// Ordinals whose pod is still bound to a deleted node, with the time of the deletion.
    lost_nodes: BTreeMap<u32, Timestamp>,
    /// Ordinals whose claim is local to a deleted node.
    stranded: BTreeSet<u32>,
    /// Ordinals whose claim gets no volume, so that their pod is not scheduled.
    pub unprovisioned: BTreeSet<u32>,
    /// Returns the state in which pods of an image get stuck, if any.
    pub stuck_state: fn(&str) -> Option<PodState>,
    pub class_problem: Option<ClassProblem>,
    serial: u64,
}

#[derive(Clone, Debug, Default)]
pub struct SimStatefulSet {
    pub info: StatefulSetInfo,
    pub image: Option<String>,
    claim: Option<PersistentVolumeClaim>,
}

/// A data directory.
#[derive(Clone, Copy, Debug, Default)]
pub struct Disk {
    pub id: u64,
    pub fenced: bool,
    pub quarantined: bool,
    /// Seconds until the member has caught up.
    pub lag_seconds: u32,
}

/// An entry in the group's membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SimMember {
    pub id: u64,
    pub ordinal: u32,
    pub voter: bool,
}

/// A replacement in progress: the learner `new` becomes a voter in place of `old` once it has caught up.
#[derive(Clone, Copy, Debug)]
struct Replacement {
    old: u64,
    new: u64,
    /// Seconds for which the learner has been down.
    down_seconds: u32,
}

/// The decision of one reconcile. Its writes happen in this order: the record in status, each step, the final status.
pub struct Decision {
    pub observed: Observed,
    pub validated: Validated,
    pub set: SimStatefulSet,
    pub steps: Vec<Step>,
}

impl SimStatefulSet {
    pub fn of(set: &StatefulSet) -> Self {
        let spec = set.spec.as_ref();
        let info = StatefulSetInfo::of(set);
        SimStatefulSet {
            image: info.image.clone(),
            info,
            claim: spec.and_then(|spec| spec.volume_claim_templates.as_ref()?.first().cloned()),
        }
    }
}

impl Simulator {
    /// Creates a shard for which only the KvCluster exists.
    pub fn new(cluster: KvCluster, shard: u32, now: Timestamp) -> Self {
        Simulator {
            names: ClusterNames::new(cluster.name_any()).in_shard(shard),
            status: super::shard::narrow(cluster.status.clone().unwrap_or_default(), shard),
            cluster: Arc::new(cluster),
            now,
            set: None,
            pods: BTreeMap::new(),
            claims: BTreeMap::new(),
            disks: BTreeMap::new(),
            group: Vec::new(),
            leader: None,
            replacement: None,
            join_seconds: 0,
            term: 1,
            versions: (LEVEL_FLOOR, 1),
            old_images: BTreeMap::new(),
            settings: None,
            down: BTreeSet::new(),
            cordoned: BTreeSet::new(),
            next_transfer: now,
            lost_nodes: BTreeMap::new(),
            stranded: BTreeSet::new(),
            unprovisioned: BTreeSet::new(),
            stuck_state: |_| None,
            class_problem: None,
            serial: 0,
        }
    }

    /// Decides the next steps as `apply::steps` does.
    ///
    /// # Errors
    /// Fails if [`validate`] rejects the spec.
    pub fn decide(&self, config: &Config) -> Result<Decision, Error> {
        let mut observed = self.observe();
        let validated = or_last_good(validate(&observed, config)?, &observed)?;
        if observed.stop_required.is_some() {
            return Ok(self.decide_below_floor(observed, validated));
        }
        let mut objects = build(&validated);
        if let Some(last_good) = decide::update_status(&mut observed, &validated, &[]) {
            objects.stateful_set = build(&last_good).stateful_set;
        }
        keep_claim_template(&mut objects.stateful_set, observed.stateful_set.as_ref());
        let set = SimStatefulSet::of(&objects.stateful_set);
        let drift = Drift {
            stateful_set: self
                .set
                .as_ref()
                .is_none_or(|live| (live.info.replicas, &live.info.spec_hash) != (set.info.replicas, &set.info.spec_hash)),
            settings: self.leader.is_some() && settings::differ(&validated, &self.settings),
        };
        let steps = decide::steps(&mut observed, &objects.spec_hash, drift);
        Ok(Decision {
            observed,
            validated,
            set,
            steps,
        })
    }

    /// Decides the next steps as `apply::below_floor` does.
    fn decide_below_floor(&self, observed: Observed, validated: Validated) -> Decision {
        let mut set = self.set.clone().unwrap_or_default();
        let mut steps = Vec::new();
        if let Some(replicas) = floor::scale_to(&observed) {
            set.info.replicas = replicas;
            steps.push(Step::StatefulSet);
        }
        if self.leader.is_some() && floor::is_level_released(&observed) && settings::differ(&validated, &self.settings) {
            steps.push(Step::Settings);
        }
        steps.push(if hibernation::is_stopped(&observed) {
            Step::Hibernate
        } else {
            Step::Converged
        });
        Decision {
            observed,
            validated,
            set,
            steps,
        }
    }

    /// Performs only the first `writes` writes of a reconcile, so that tests can simulate a crash.
    pub fn execute(&mut self, mut decision: Decision, writes: usize) {
        let Some(writes) = writes.checked_sub(1) else { return };
        self.status = decision.observed.status.clone();
        for step in decision.steps.iter().take(writes) {
            self.apply_step(step, &decision);
        }
        if writes > decision.steps.len() {
            decision.observed.status = self.status.clone();
            let outcome = Outcome {
                error: floor::error(&decision.observed),
                validated: Some(decision.validated),
                step: decision.steps.pop(),
                unavailable_for: Duration::MAX,
                ..Outcome::default()
            };
            self.status = compose(&decision.observed, &outcome, false, &Time(self.now));
        }
    }

    pub fn pod_name(&self, ordinal: u32) -> String {
        self.names.pod(self.names.shard(), ordinal)
    }

    /// Gives the pod an empty data directory, and returns the new member id.
    pub fn wipe(&mut self, ordinal: u32) -> u64 {
        self.serial += 1;
        self.disks.insert(
            ordinal,
            Disk {
                id: self.serial,
                ..Disk::default()
            },
        );
        self.serial
    }

    /// Returns the pod's data directory if its process responds.
    fn live_disk(&self, ordinal: u32) -> Option<&Disk> {
        if self.lost_nodes.contains_key(&ordinal) {
            return None;
        }
        let pod = self.pods.get(&ordinal)?;
        let works = pod.container_image.as_deref().and_then(self.stuck_state).is_none() && !self.down.contains(&pod.uid);
        self.disks
            .get(&ordinal)
            .filter(|_| works && pod.state == PodState::Running && !pod.deleting)
    }

    /// Returns the highest level of the pod's image, if that is an old one.
    fn old_level(&self, ordinal: u32) -> Option<u32> {
        let pod = self.pods.get(&ordinal)?;
        self.old_images.get(pod.image.as_ref().or(pod.container_image.as_ref())?).copied()
    }

    fn is_live(&self, member: &SimMember) -> bool {
        self.live_disk(member.ordinal)
            .is_some_and(|disk| disk.id == member.id && !disk.quarantined)
    }

    fn is_caught_up(&self, member: &SimMember) -> bool {
        self.is_live(member) && self.disks.get(&member.ordinal).is_some_and(|disk| disk.lag_seconds == 0)
    }

    fn voters(&self) -> impl Iterator<Item = &SimMember> {
        self.group.iter().filter(|member| member.voter)
    }
}
