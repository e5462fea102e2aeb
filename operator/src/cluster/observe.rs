//! What was seen of a cluster in one look, and what it tells.
//!
//! In: objects of the API server and the members' answers, read by [`fetch`]. Out: [`Observed`]; the questions that any step asks of it lie
//! beside it, by what they are about: [`claims`], [`members`], [`pods`], [`set`]. Absent: writes, and what is to be done.

pub mod claims;
pub mod live_claims;
pub mod clocks;
mod previous_id;
pub mod fenced;
pub mod fetch;
pub mod hibernation;
mod labels;
pub mod members;
pub mod missing_nodes;
pub mod nodes;
pub mod blockers;
pub mod pod_state;
pub mod pods;
pub mod release_0_1;
pub mod restored;
pub mod stateful_set;
pub mod sizing;
pub mod volumes;

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc};

use k8s_openapi::{api::core::v1::PersistentVolumeClaim, jiff::Timestamp};
use kube::ResourceExt;
use kvfleet_api::admin::MemberReport;
use kvfleet_client::admin::AdminClient;
use kvfleet_crds::{KvCluster, KvClusterStatus, cluster::Formation, names::ClusterNames};

use self::pod_state::PodState;
use super::shard::shard;
use crate::{
    error::Error,
    runtime::key::{Key, key},
};

pub type Claim = Arc<PersistentVolumeClaim>;

pub struct Observed {
    pub cluster: Arc<KvCluster>,
    /// The shard that was looked at. Claims and members are those of this shard alone.
    pub shard: u32,
    /// The other shards of the cluster, as the same pass saw them.
    pub siblings: Vec<SiblingShard>,
    /// The status as last written, which the cache may not show yet, narrowed to this shard.
    pub status: KvClusterStatus,
    /// The volume claims that its pods mount or would mount, by their names; some may be another owner's.
    pub claims: Vec<Claim>,
    pub infra: InfraState,
    /// The members, by ordinal.
    pub members: Vec<Member>,
    /// How many pods there are to be as far as was decided before.
    pub size: u32,
    pub has_stateful_set: bool,
    pub stateful_set: Option<stateful_set::StatefulSetInfo>,
    /// When it was seen. Decisions read no other clock.
    pub now: Timestamp,
    /// The client for the members, once there are certificates.
    pub admin: Option<AdminClient>,
    /// What could not be read of the API server: nothing is decided without it, and status says so.
    pub fetch_error: Option<Error>,
    /// The pod that was restarted last, while its successor is on its way.
    pub restarting: Option<String>,
}

/// What was seen of another shard.
#[derive(Clone)]
pub struct SiblingShard {
    pub shard: u32,
    /// Whether it comes before the observed one, and its rollout is not over.
    pub is_rolling: bool,
    pub members: Vec<Member>,
    pub claims: Vec<Claim>,
}

impl Observed {
    /// The volume claims of all shards.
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

    /// The namespace of all of them.
    pub fn namespace(&self) -> String {
        self.cluster.namespace().unwrap_or_default()
    }

    /// How far the group has come, by what status says.
    pub fn formation(&self) -> Formation {
        shard(&self.status).map(|shard| shard.formation).unwrap_or_default()
    }
}

/// What is known of nodes and volumes beyond the pods and claims themselves.
#[derive(Clone, Debug, Default)]
pub struct InfraState {
    /// The pods whose node is cordoned.
    pub cordoned: Vec<String>,
    /// The pods that do not answer and whose node is gone, and that node.
    pub node_deleted: BTreeMap<String, String>,
    /// The pods that cannot be scheduled because their volume is local to a node that is gone, and that node.
    pub stranded: BTreeMap<String, String>,
    /// The pods that cannot be scheduled because their claim does not exist.
    pub claim_missing: Vec<String>,
    /// For each claim that has lost its labels, the command that puts them back.
    pub relabel_commands: Vec<String>,
    /// Whether leadership was moved off a cordoned node a moment ago.
    pub transfer_cooldown: bool,
    /// Whether a resize failed a moment ago.
    pub resize_backoff: bool,
    /// Why the API server refused the last one.
    pub resize_rejection: Option<String>,
}

/// A member's place, whether or not a pod fills it.
#[derive(Clone, Debug)]
pub struct Member {
    pub pod: String,
    /// The pod, if there is one.
    pub pod_info: Option<PodInfo>,
    /// What the member says, if it answers.
    pub report: Option<MemberReport>,
    /// Why there is no report.
    pub poll_error: Option<PollError>,
    /// Whether the process in this pod was heard a moment ago: one late answer is no news.
    pub responded_recently: bool,
}

impl Member {
    /// A place without a pod.
    pub fn empty(pod: String) -> Self {
        Member {
            pod,
            pod_info: None,
            report: None,
            poll_error: None,
            responded_recently: false,
        }
    }

    /// What is known of the member from itself.
    pub fn poll_result(&self) -> PollResult<'_> {
        match (&self.report, &self.poll_error) {
            (Some(report), _) => PollResult::Report(report),
            (None, Some(PollError::NotPolled(cause))) => PollResult::NotPolled(cause),
            (None, Some(PollError::NoResponse(cause))) => PollResult::NoResponse(cause),
            (None, None) => PollResult::NoResponse("it is not there"),
        }
    }

    /// Whether Kubernetes calls its pod ready.
    pub fn is_pod_ready(&self) -> bool {
        self.pod_info.as_ref().is_some_and(|pod| pod.ready && !pod.deleting)
    }
}

/// Why nothing is known of a member from itself: "it does not answer" and "it could not be asked" are two findings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PollError {
    /// It was asked and did not answer, or there is nothing that could.
    NoResponse(String),
    /// The operator has no way to ask it.
    NotPolled(String),
}

/// What is known of a member from itself.
#[derive(Clone, Copy, Debug)]
pub enum PollResult<'a> {
    Report(&'a MemberReport),
    /// It was asked and did not answer, or there is nothing that could.
    NoResponse(&'a str),
    /// The operator has no way to ask it.
    NotPolled(&'a str),
}

#[derive(Clone, Debug)]
pub struct PodInfo {
    pub uid: Option<String>,
    /// The version of it that was seen.
    pub resource_version: Option<String>,
    /// Since when it has been there.
    pub created: Option<Timestamp>,
    /// Whether it is on its way out.
    pub deleting: bool,
    /// Whether it was deleted by force, so that only a finalizer keeps it.
    pub force_deleted: bool,
    /// How far it has come.
    pub state: PodState,
    /// Whether it has never been ready.
    pub never_ready: bool,
    /// Whether its process has never run.
    pub never_ran: bool,
    /// The node that it is scheduled on.
    pub node: Option<String>,
    /// Where its admin port is.
    pub address: Option<SocketAddr>,
    /// Whether Kubernetes calls it ready.
    pub ready: bool,
    /// The image of its template. None for a pod of an operator that did not record it.
    pub image: Option<String>,
    /// The image of the member's container, which admission may have rewritten.
    pub container_image: Option<String>,
    /// The value of [`pods::ANNOTATION_AMOUNTS`].
    pub amounts: Option<String>,
    /// Whether `kubectl rollout restart` has asked for its restart.
    pub restart_requested: bool,
    /// Whether it carries the primary's label.
    pub labelled_primary: bool,
    /// The hash of the spec that it was made from.
    pub spec_hash: Option<String>,
    pub config_maps: Vec<String>,
}
