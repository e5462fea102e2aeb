//! The [`Observed`] state of a shard in one reconcile: its Kubernetes objects and its members' reports.
//!
//! [`fetch`] reads it. The other submodules, such as [`claims`], [`members`], [`pods`] and [`sizing`], derive facts from it and write
//! nothing.

pub mod admission;
pub mod blockers;
pub mod claims;
pub mod class_change;
pub mod classes;
pub mod clocks;
pub mod colocation;
pub mod data_loss;
pub mod fenced;
pub mod fetch;
pub mod floor;
pub mod hibernation;
pub mod live_claims;
pub mod members;
pub mod missing_nodes;
pub mod nodes;
pub mod pod_defaults;
pub mod pod_state;
pub mod pods;
pub mod sizing;
pub mod stateful_set;
pub mod volumes;

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc};

use k8s_openapi::{
    api::core::v1::{LimitRangeItem, PersistentVolumeClaim},
    jiff::Timestamp,
};
use kube::ResourceExt;
use kvfleet_api::{access::AccessReport, admin::MemberReport};
use kvfleet_client::admin::AdminClient;
use kvfleet_crds::{
    KvCluster, KvClusterStatus,
    cluster::{Formation, PodDefaults, TlsMode},
    names::ClusterNames,
};

use self::pod_state::PodState;
use super::shard::shard;
use crate::{
    error::Error,
    runtime::key::{Key, key},
};

pub type Claim = Arc<PersistentVolumeClaim>;

pub struct Observed {
    pub cluster: Arc<KvCluster>,
    /// The shard's index. `claims` and `members` cover only this shard.
    pub shard: u32,
    /// The cluster's other shards, as observed in the same reconcile.
    pub siblings: Vec<SiblingShard>,
    /// The status as last written, which the cache may not show yet, narrowed to this shard.
    pub status: KvClusterStatus,
    /// The PVCs whose names match this shard's pods. Some may belong to another owner.
    pub claims: Vec<Claim>,
    pub infra: InfraState,
    /// The members, by ordinal.
    pub members: Vec<Member>,
    /// The number of pods according to earlier decisions.
    pub size: u32,
    pub has_stateful_set: bool,
    pub stateful_set: Option<StatefulSetInfo>,
    /// The time of the observation. Decisions read no other clock.
    pub now: Timestamp,
    /// The admin client for the members. `None` until the certificates exist.
    pub admin: Option<AdminClient>,
    /// A failed read from the API server. If it is set, nothing is decided, and status reports the error.
    pub fetch_error: Option<Error>,
    /// The pod that was restarted last, until its replacement is ready.
    pub restarting: Option<String>,
    /// The result of [`floor::stop_required`] for all shards. While it is set, the plan is not executed.
    pub stop_required: Option<String>,
}

/// The observed state of another shard.
#[derive(Clone)]
pub struct SiblingShard {
    pub shard: u32,
    /// Whether it has a lower index than the observed shard, and an unfinished rollout.
    pub is_rolling: bool,
    /// Whether a member has yet to get a volume of a new StorageClass.
    pub is_changing_class: bool,
    pub members: Vec<Member>,
    pub claims: Vec<Claim>,
}

impl Observed {
    /// Returns the admin client and the address of `member`, or `None` if either is missing.
    pub fn admin_for(&self, member: &Member) -> Option<(&AdminClient, SocketAddr)> {
        let admin = self.admin.as_ref()?;
        let address = member.pod_info.as_ref()?.address?;
        Some((admin, address))
    }

    /// Whether changes of the spec wait, because the cluster is paused or below the floor. Certificates are still renewed.
    pub fn defers_changes(&self) -> bool {
        self.cluster.spec.maintenance.paused || self.stop_required.is_some()
    }

    /// The PVCs of all shards.
    pub fn all_claims(&self) -> Vec<Claim> {
        let others = self.siblings.iter().flat_map(|other| &other.claims);
        self.claims.iter().chain(others).cloned().collect()
    }

    /// The members of all shards.
    pub fn all_members(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().chain(self.siblings.iter().flat_map(|other| &other.members))
    }

    pub fn key(&self) -> Key {
        key(&*self.cluster)
    }

    /// The names of the cluster's objects.
    pub fn names(&self) -> ClusterNames {
        ClusterNames::new(self.cluster.name_any()).in_shard(self.shard)
    }

    pub fn namespace(&self) -> String {
        self.cluster.namespace().unwrap_or_default()
    }

    /// The TLS mode that status advertises. `None` until status describes the cluster's Secrets, as for a new or a restored cluster.
    pub fn advertised_tls_mode(&self) -> Option<TlsMode> {
        let mode = self.status.tls.as_ref().map(|tls| tls.mode);
        mode.or(self.status.trust.as_ref().map(|_| TlsMode::Off))
    }

    /// The formation phase that status records.
    pub fn formation(&self) -> Formation {
        shard(&self.status).map(|shard| shard.formation).unwrap_or_default()
    }
}

/// State of nodes, volumes and the namespace that the pods and PVCs do not show.
#[derive(Clone, Debug, Default)]
pub struct InfraState {
    /// The pods whose node is cordoned.
    pub cordoned: Vec<String>,
    /// The node that runs a majority of the members, if the cluster has another one for them.
    pub shared_node: Option<SharedNode>,
    /// The sum of the storage quotas that the volumes must hold. `None` until the Tenants have been listed.
    pub quota_bytes: Option<u64>,
    /// Unresponsive pods whose node was deleted, with the name of that node.
    pub node_deleted: BTreeMap<String, String>,
    /// Pods that cannot be scheduled because their volume is local to a deleted node, with the name of that node.
    pub stranded: BTreeMap<String, String>,
    /// Pods that cannot be scheduled because their PVC does not exist.
    pub claim_missing: Vec<String>,
    /// For each PVC that has lost its labels, the command that restores them.
    pub relabel_commands: Vec<String>,
    /// Whether leadership was recently moved off a cordoned node.
    pub transfer_cooldown: bool,
    /// Whether a resize failed recently.
    pub resize_backoff: bool,
    /// The API server's reason for rejecting the last resize.
    pub resize_rejection: Option<String>,
    /// The reason why the classes of the spec cannot be used. Checked only while the volumes differ from them.
    pub class_problem: Option<classes::ClassProblem>,
    pub limit_ranges: Vec<LimitRangeItem>,
    /// The reason why Kubernetes would reject a pod of the desired template. Checked only while a pod is outdated.
    pub pod_rejection: Option<String>,
}

/// The members that share a node, and are enough to take the quorum with them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharedNode {
    pub node: String,
    pub pods: Vec<String>,
}

#[derive(Clone, Debug, Default)]
pub struct StatefulSetInfo {
    pub uid: Option<String>,
    pub generation: Option<i64>,
    pub deleting: bool,
    pub replicas: u32,
    /// The size in the PVC template, which is immutable.
    pub claim_size: Option<String>,
    /// The classes in the PVC template, before admission.
    pub claim_classes: Option<classes::VolumeClasses>,
    pub created: Option<Timestamp>,
    /// Whether the spec has fields that the operator did not apply. Another apply would not remove them.
    pub edited: bool,
    /// The value of [`stateful_set::ANNOTATION_RESTARTED_AT`], if another field manager has set it.
    pub restarted_at: Option<String>,
    /// The spec hash in the pod template.
    pub spec_hash: Option<String>,
    /// The image in the pod template. If an operator release without the image annotation applied it, admission may have rewritten it.
    pub image: Option<String>,
    /// The value of [`pods::ANNOTATION_AMOUNTS`] in the pod template.
    pub amounts: Option<String>,
    /// The defaults that the pod template was built with.
    pub pod_defaults: PodDefaults,
    /// The image in the StatefulSet's own annotations, if operator 0.1.0 was the last to apply it.
    pub applied_by_0_1: Option<String>,
}

/// One ordinal of the StatefulSet, with or without a pod.
#[derive(Clone, Debug)]
pub struct Member {
    pub pod: String,
    /// `None` if the pod does not exist.
    pub pod_info: Option<PodInfo>,
    /// The member's status report, if it responded.
    pub report: Option<MemberReport>,
    pub access: LoadedAccess,
    /// The reason why there is no report.
    pub poll_error: Option<PollError>,
    /// Whether the process in this pod responded recently, so that one late response is tolerated.
    pub responded_recently: bool,
}

impl Member {
    /// A member without a pod.
    pub fn empty(pod: String) -> Self {
        Member {
            pod,
            pod_info: None,
            report: None,
            access: LoadedAccess::Unknown,
            poll_error: None,
            responded_recently: false,
        }
    }

    pub fn poll_result(&self) -> PollResult<'_> {
        match (&self.report, &self.poll_error) {
            (Some(report), _) => PollResult::Report(report),
            (None, Some(PollError::NotPolled(cause))) => PollResult::NotPolled(cause),
            (None, Some(PollError::NoResponse(cause))) => PollResult::NoResponse(cause),
            (None, None) => PollResult::NoResponse("it does not exist"),
        }
    }

    /// Whether the pod is ready and not terminating.
    pub fn is_pod_ready(&self) -> bool {
        self.pod_info.as_ref().is_some_and(|pod| pod.ready && !pod.deleting)
    }
}

/// The access files that a member uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoadedAccess {
    Files(Box<AccessReport>),
    /// The member did not report them.
    Unknown,
}

impl LoadedAccess {
    pub fn report(&self) -> Option<&AccessReport> {
        match self {
            LoadedAccess::Files(report) => Some(report),
            LoadedAccess::Unknown => None,
        }
    }
}

/// The reason why a member has no report. Status distinguishes a member that does not respond from one that could not be polled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PollError {
    /// The member did not respond, or has no running pod.
    NoResponse(String),
    /// The operator could not send the request.
    NotPolled(String),
}

/// A member's report, or a borrowed `PollError`.
#[derive(Clone, Copy, Debug)]
pub enum PollResult<'a> {
    Report(&'a MemberReport),
    NoResponse(&'a str),
    NotPolled(&'a str),
}

#[derive(Clone, Debug)]
pub struct PodInfo {
    pub uid: Option<String>,
    pub resource_version: Option<String>,
    pub created: Option<Timestamp>,
    /// The earliest known start of the member's container.
    pub started: Option<Timestamp>,
    pub deleting: bool,
    /// Whether the pod was force-deleted, so that only a finalizer keeps it.
    pub force_deleted: bool,
    pub state: PodState,
    pub never_ready: bool,
    pub never_ran: bool,
    /// Whether a restore tool has yet to fill the volume.
    pub filling: bool,
    /// Whether the pod has run, and still has the init container of its restore.
    pub stale_restore_container: bool,
    /// The node that the pod is scheduled on.
    pub node: Option<String>,
    /// The address of the admin port.
    pub address: Option<SocketAddr>,
    pub ready: bool,
    /// The image in the pod's template. `None` if the operator release that created it did not record it.
    pub image: Option<String>,
    /// The image of the member's container, which admission may have rewritten.
    pub container_image: Option<String>,
    /// The value of [`pods::ANNOTATION_AMOUNTS`].
    pub amounts: Option<String>,
    pub defaults: PodDefaults,
    /// Whether `kubectl rollout restart` or the member itself has requested a restart.
    pub restart_requested: bool,
    /// Whether the pod has the primary label.
    pub labelled_primary: bool,
    /// The hash of the spec that the pod was created from.
    pub spec_hash: Option<String>,
    pub config_maps: Vec<String>,
}
