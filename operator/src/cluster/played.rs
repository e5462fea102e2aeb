//! A shard in memory: Kubernetes and the members, played as far as the plan can tell.
//!
//! In: a KvCluster and what exists of it. Out: what the operator's own `validate`, `decide` and `compose` make of that, look after look. The
//! preview of an edit and the model test run on it. Absent: clients, certificates, and objects that no step writes.

#[cfg(test)]
mod model;
mod sight;
mod steps;
mod time;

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
use kvfleet_crds::{KvCluster, KvClusterStatus, names::ClusterNames};

use super::{
    decide,
    execute::{set::keep_claim_size, settings},
    objects::build,
    observe::{Observed, SeenPod, pod_state::PodState, seen_set::SeenSet},
    outcome::Outcome,
    plan::{Step, evidence::Drift},
    runnable::or_last_good,
    status::compose,
    validate::{Validated, validate},
};
use crate::{config::Config, error::Error};

/// Pods, claims and disks are by ordinal.
#[derive(Clone, Debug)]
pub struct World {
    pub cluster: Arc<KvCluster>,
    pub names: ClusterNames,
    /// Narrowed to the shard.
    pub status: KvClusterStatus,
    pub now: Timestamp,
    pub set: Option<Set>,
    pub pods: BTreeMap<u32, SeenPod>,
    pub claims: BTreeMap<u32, PersistentVolumeClaim>,
    pub disks: BTreeMap<u32, Disk>,
    pub group: Vec<Seat>,
    pub leader: Option<Seat>,
    pub term: u64,
    /// The group's feature level and the format of its data, which every member knows.
    pub versions: (u32, u32),
    /// The images that are release 0.1.0.
    pub images_of_0_1: BTreeSet<String>,
    pub settings: settings::Known,
    /// The uids of pods that stay as they are, and do not answer.
    pub down: BTreeSet<Option<String>>,
    /// The ordinals whose node is cordoned.
    cordoned: BTreeSet<u32>,
    /// Before this, leadership is not moved off a cordoned node again.
    next_handover: Timestamp,
    /// The ordinals whose pod is still on a node that is gone, and since when that is gone.
    nodeless: BTreeMap<u32, Timestamp>,
    /// The ordinals whose claim is local to a node that is gone.
    stranded: BTreeSet<u32>,
    /// Where a pod of this image gets stuck, if it does.
    pub fate: fn(&str) -> Option<PodState>,
    serial: u64,
}

/// A StatefulSet.
#[derive(Clone, Debug)]
pub struct Set {
    pub seen: SeenSet,
    pub image: Option<String>,
    claim: Option<PersistentVolumeClaim>,
}

/// A data directory.
#[derive(Clone, Copy, Debug, Default)]
pub struct Disk {
    pub id: u64,
    pub fenced: bool,
    pub quarantined: bool,
    /// For how many seconds more it catches up.
    pub behind: u32,
}

/// A member as the group knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seat {
    pub id: u64,
    pub ordinal: u32,
    pub voter: bool,
}

/// What one look has decided. Its writes follow in this order: the record, each step, the status.
pub struct Decision {
    pub observed: Observed,
    pub validated: Validated,
    pub set: Set,
    pub steps: Vec<Step>,
}

impl Set {
    pub fn of(set: &StatefulSet) -> Self {
        let (spec, seen) = (set.spec.as_ref(), SeenSet::of(set));
        Set {
            image: seen.image.clone(),
            seen,
            claim: spec.and_then(|spec| spec.volume_claim_templates.as_ref()?.first().cloned()),
        }
    }
}

impl World {
    /// Nothing exists but the KvCluster.
    pub fn new(cluster: KvCluster, shard: u32, now: Timestamp) -> Self {
        World {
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
            term: 1,
            versions: (1, 1),
            images_of_0_1: BTreeSet::new(),
            settings: None,
            down: BTreeSet::new(),
            cordoned: BTreeSet::new(),
            next_handover: now,
            nodeless: BTreeMap::new(),
            stranded: BTreeSet::new(),
            fate: |_| None,
            serial: 0,
        }
    }

    /// As `apply::steps` does.
    ///
    /// # Errors
    /// What [`validate`] refuses.
    pub fn decide(&self, config: &Config) -> Result<Decision, Error> {
        let mut observed = self.observe();
        let validated = or_last_good(validate(&observed, config)?, &observed)?;
        let mut objects = build(&validated);
        if let Some(last_good) = decide::record(&mut observed, &validated, &[]) {
            objects.stateful_set = build(&last_good).stateful_set;
        }
        keep_claim_size(&mut objects.stateful_set, observed.set.as_ref());
        let set = Set::of(&objects.stateful_set);
        let drift = Drift {
            set: self
                .set
                .as_ref()
                .is_none_or(|live| (live.seen.replicas, &live.seen.spec_hash) != (set.seen.replicas, &set.seen.spec_hash)),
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

    /// Makes the first `writes` writes of a look.
    pub fn carry_out(&mut self, mut decision: Decision, writes: usize) {
        let Some(writes) = writes.checked_sub(1) else { return };
        self.status = decision.observed.status.clone();
        for step in decision.steps.iter().take(writes) {
            self.take(step, &decision);
        }
        if writes > decision.steps.len() {
            decision.observed.status = self.status.clone();
            let outcome = Outcome {
                trouble: decision.validated.check_held_back(&decision.observed).err(),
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

    /// An empty data directory, under a new id.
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

    /// The data directory of a pod whose process answers.
    fn answering(&self, ordinal: u32) -> Option<&Disk> {
        let pod = self.pods.get(&ordinal).filter(|_| !self.nodeless.contains_key(&ordinal))?;
        let works = pod.container_image.as_deref().and_then(self.fate).is_none() && !self.down.contains(&pod.uid);
        self.disks
            .get(&ordinal)
            .filter(|_| works && pod.state == PodState::Running && !pod.deleting)
    }

    fn is_live(&self, seat: &Seat) -> bool {
        self.answering(seat.ordinal)
            .is_some_and(|disk| disk.id == seat.id && !disk.quarantined)
    }

    fn is_caught_up(&self, seat: &Seat) -> bool {
        self.is_live(seat) && self.disks.get(&seat.ordinal).is_some_and(|disk| disk.behind == 0)
    }

    fn voters(&self) -> impl Iterator<Item = &Seat> {
        self.group.iter().filter(|seat| seat.voter)
    }
}
