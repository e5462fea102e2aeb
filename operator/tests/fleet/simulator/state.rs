//! Simulated state of one namespace with one KvCluster: its objects, volumes, processes and Raft groups, and any invariant violations.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use serde_json::Value;
use tokio::sync::watch;

use super::{group::SimGroup, levels};
use crate::objects::{CLUSTER, JsonExt, ObjectKind, POD, PVC, SECRET};

/// The name of every KvCluster.
pub const PROD: &str = "prod";

pub type SharedState = watch::Sender<SimState>;

/// A running member process.
#[derive(Clone, Debug)]
pub struct SimProcess {
    pub name: String,
    pub cluster_id: String,
    pub shard: u64,
    pub version: String,
    /// The UID of the member's PVC.
    pub volume: String,
    /// The data of the TLS Secret, as last mounted.
    pub certificates: Value,
    /// The mounted `jwks.json`.
    pub jwks: String,
}

#[derive(Default)]
pub struct SimState {
    pub objects: BTreeMap<ObjectKind, BTreeMap<String, Value>>,
    /// The member id on each volume, by PVC UID.
    pub volumes: HashMap<String, u64>,
    /// Running processes, by pod UID.
    pub processes: BTreeMap<String, SimProcess>,
    /// The number of process starts so far.
    pub starts: u64,
    /// UIDs of pods whose kubelet has died. Their status is frozen, and their deletion is never confirmed.
    pub unreachable_pods: HashSet<String>,
    /// UIDs of pods whose member asks for a restart, because its memory limit was lowered.
    pub shrunk_pods: HashSet<String>,
    /// Raft groups, by shard.
    pub groups: BTreeMap<u64, SimGroup>,
    /// UIDs of objects that the test has deleted, or has allowed to be deleted.
    pub deletable: HashSet<String>,
    /// UIDs of Tenants that the test has deleted under `deletionPolicy: Delete`.
    pub erasable: HashSet<String>,
    /// UIDs and generations for which `Ready` has been observed.
    pub checked_ready: HashSet<(String, u64)>,
    /// Names of the Tenants whose `Ready` condition has stopped being true.
    pub lost_readiness: HashSet<String>,
    /// The number of reads of a single tenant so far.
    pub tenant_reads: u64,
    /// Tenants that every listing includes, as if they were destroyed just after it.
    pub stale_tenants: Vec<Value>,
    /// The versions whose members serve below the floor, each with its highest level.
    pub old_versions: HashMap<String, u32>,
    /// UIDs of all objects that have existed.
    pub observed: HashSet<String>,
    /// Whether a restore of the namespace is in progress. No wait ends meanwhile.
    pub is_restoring: bool,
    /// Whether that restore is still deleting the objects. No member starts, and no deletion is a violation.
    pub is_terminating: bool,
    /// Whether a restore has stopped the clients, so that a change of TLS needs no overlap.
    pub are_clients_down: bool,
    pub violations: BTreeSet<String>,
}

impl SimState {
    pub fn get(&self, kind: ObjectKind, name: &str) -> Option<&Value> {
        self.objects.get(&kind)?.get(name)
    }

    /// Returns the current state of the object with this UID, ignoring any other of the same name.
    pub fn current(&self, kind: ObjectKind, object: &Value) -> Option<&Value> {
        self.get(kind, object.name()).filter(|current| current.uid() == object.uid())
    }

    pub fn all(&self, kind: ObjectKind) -> impl Iterator<Item = &Value> {
        self.objects.get(&kind).into_iter().flat_map(BTreeMap::values)
    }

    pub fn cluster(&self) -> &Value {
        self.get(CLUSTER, PROD).unwrap_or(&Value::Null)
    }

    pub fn stored_tenant(&self, name: &str) -> &Value {
        self.groups
            .values()
            .filter_map(|group| group.tenants.get(name))
            .max_by_key(|tenant| tenant.number("/origin/moves"))
            .unwrap_or(&Value::Null)
    }

    pub fn id_of(&self, process: &SimProcess) -> u64 {
        self.volumes[&process.volume]
    }

    /// Returns the member's group, or `None` while the member is blank.
    pub fn group_of(&self, process: &SimProcess) -> Option<&SimGroup> {
        self.groups
            .get(&process.shard)
            .filter(|group| group.members.contains_key(&self.id_of(process)))
    }

    pub fn is_serving(&self, process: &SimProcess) -> bool {
        let id = self.id_of(process);
        self.group_of(process)
            .is_some_and(|group| group.leader.is_some() && group.is_voter(id) && group.members[&id].caught_up)
    }

    pub fn start(&mut self, pod: &str, process: SimProcess) {
        self.volumes.entry(process.volume.clone()).or_insert_with(|| fastrand::u64(1..));
        levels::check_start(self, &process);
        self.processes.insert(pod.to_owned(), process);
        self.starts += 1;
        self.advance();
    }

    pub fn advance(&mut self) {
        let running: Vec<u64> = self.processes.values().map(|process| self.id_of(process)).collect();
        for group in self.groups.values_mut() {
            group.advance(&running);
            for id in self.volumes.values_mut().filter(|id| group.removed.contains(id)) {
                *id = fastrand::u64(1..);
            }
        }
        levels::raise(self);
    }

    /// Handles an object that was deleted or marked for deletion.
    pub fn on_deleted(&mut self, kind: ObjectKind, object: &Value) {
        if !self.is_terminating && !self.deletable.contains(object.uid()) {
            self.violations.extend(self.deletion_violation(kind, object));
        }
        if self.processes.remove(object.uid()).is_some() {
            self.advance();
        }
    }

    fn deletion_violation(&self, kind: ObjectKind, object: &Value) -> Option<String> {
        let name = object.name();
        match kind {
            POD if object.at("/metadata/annotations/filling").is_string() => {
                Some(format!("{name} was deleted while its volume was being filled"))
            }
            POD => {
                let process = self.processes.get(object.uid())?;
                let id = self.id_of(process);
                let group = self.group_of(process).filter(|group| group.is_voter(id))?;
                let (_, other) = group.voters().find(|(other, member)| *other != id && !member.caught_up)?;
                Some(format!(
                    "two voters down: {name} was stopped while {} was down or lagging",
                    other.name
                ))
            }
            PVC => {
                let id = self.volumes.get(object.uid())?;
                self.groups
                    .values()
                    .any(|group| group.is_voter(*id))
                    .then(|| format!("the claim {name} of a voter was deleted"))
            }
            SECRET => ["prod-ca", "prod-jwt"]
                .contains(&name)
                .then(|| format!("the Secret {name} was deleted")),
            _ => None,
        }
    }
}
