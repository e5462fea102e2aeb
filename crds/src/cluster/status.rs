//! The status of a KvCluster.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    auth::AuthStatus,
    certificates::CertificateStatus,
    moves::MoveStatus,
    pods::PodDefaults,
    rebuild::RebuildStatus,
    retained::{PurgeStatus, RetainedTenant, RetainedTotal},
    rollout::{Rollout, WindowStatus},
    storage::VolumeChangeStatus,
    switchover::SwitchoverStatus,
    tls::TlsStatus,
};
use crate::quantity::Quantity;

/// The observed state of the cluster. It holds no values that change with traffic.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct KvClusterStatus {
    /// The generation of the spec that this status describes; -1 until the operator has seen the object.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// Available, Progressing, Degraded and Ready; Reconciling or Stalled while it is not Ready.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,

    /// The cluster's identity, a UUID generated once. Members of other clusters are rejected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,

    /// The number of pods per shard. If shards differ, the number furthest from `spec.replicas`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicas: Option<i32>,

    /// The number of ready pods in the shard that has the fewest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ready_replicas: Option<i32>,

    /// Ready and desired members of all shards, for display: `2/3`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ready_members: Option<String>,

    /// The label selector of the member pods, for the scale subresource.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,

    /// The version that every member runs. Absent while they differ.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,

    /// The address of the data port inside the Kubernetes cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,

    /// The defaults of `resources` and `priorityClassName`: Standard, or Minimal for a cluster that was created before 0.8.0.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "PodDefaults")]
    pub pod_defaults: Option<PodDefaults>,

    /// TLS on the data port. Absent while it is off.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsStatus>,

    /// The certificates of the peer and admin ports, and the token signing key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trust: Option<TrustStatus>,

    /// The certificates that the cluster depends on, as last read.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub certificates: Vec<CertificateStatus>,

    /// The size of the smallest volume of the first shard. `storage.size` can be set back to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub volume_size: Option<Quantity>,

    /// The issuers of ServiceAccount and OIDC tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "AuthStatus")]
    pub auth: Option<AuthStatus>,

    /// Whether `maintenance.window` is open, and when it opens next. Absent without that field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub maintenance_window: Option<WindowStatus>,

    /// The KvRestore that Tenants and backups wait for. Absent unless they wait for `spec.initialRestore`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "InitialRestoreStatus")]
    pub initial_restore: Option<InitialRestoreStatus>,

    /// The shards, by index.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["index"]))]
    pub shards: Vec<ShardStatus>,

    /// The highest `spec.shards` since a shard was last removed; absent if that is 1. No shard is emptied while more than these run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub most_shards: Option<u32>,

    /// Up to 100 moves of tenants between shards. An entry disappears when its move has ended.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<MoveStatus>,

    /// The number of tenants on this cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tenants: Option<u32>,

    /// The 100 largest tenants whose data is retained without a Tenant, largest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub retained_tenants: Vec<RetainedTenant>,

    /// The result of the last `maintenance.purge`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub purge: Option<PurgeStatus>,
}

/// One Raft group.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ShardStatus {
    /// The number of the shard, from 0.
    pub index: u32,

    /// The state of the Raft group: Pending, Intended (its members are chosen) or Formed. A group is formed only once, unless its data was
    /// in memory and all of it is lost.
    #[serde(default)]
    pub formation: Formation,

    /// The id of the member that forms the group, in decimal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootstrap_id: Option<String>,

    /// The status of `spec.rebuild`. Absent without that field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebuild: Option<RebuildStatus>,

    /// The status of `maintenance.switchover`. Absent without that field. Shard 0 reports a request for a shard that does not exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub switchover: Option<SwitchoverStatus>,

    /// The pod that leads the group. Absent while none is known, and without a quorum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primary: Option<String>,

    /// The last observed Raft term.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub term: Option<u64>,

    /// The group's feature level, which limits the features in use. It never falls. 0 stands for release 0.1.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub level: Option<u32>,

    /// The highest feature level that all members support. Absent unless one supports more than `level`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub supported_level: Option<u32>,

    /// The image that most ready members run, or last ran. A cluster that specifies no image keeps it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,

    /// The number of tenants on this shard. Set only with several shards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenants: Option<u32>,

    /// The data that this shard retains without a Tenant. Absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retained: Option<RetainedTotal>,

    /// The conditions of this shard. Set only with several shards.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,

    /// The StatefulSet's replica count while the members run. Manual scaling is reverted to this value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pods: Option<u32>,

    /// The highest value of `pods` so far; absent until `pods` falls. `whenScaled` deletes no PVC beyond it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub most_pods: Option<u32>,

    /// The last good pod template, and the progress of a rolling restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<Rollout>,

    /// The replacement of volumes. Absent until a class in `storage` has been changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume_change: Option<VolumeChangeStatus>,

    /// The members, by pod.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["pod"]))]
    pub members: Vec<MemberStatus>,
}

impl ShardStatus {
    /// Creates a status with only the index and the formation state set.
    pub fn new(index: u32, formation: Formation) -> Self {
        ShardStatus {
            index,
            formation,
            ..ShardStatus::default()
        }
    }
}

/// The formation state of a Raft group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Formation {
    /// The members are not chosen yet.
    #[default]
    Pending,
    /// The members are chosen and recorded; one is being instructed to form the group.
    Intended,
    /// The group is running. It is not formed again while any of its data may remain.
    Formed,
}

/// One member of a Raft group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MemberStatus {
    /// The pod name.
    pub pod: String,

    /// The member id, in decimal, created with its data. Absent until it has responded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,

    /// Primary, Follower or Learner. Absent while unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "MemberRole")]
    pub role: Option<MemberRole>,

    /// Whether it votes.
    pub voter: bool,

    /// Whether it serves.
    pub ready: bool,

    /// Space used on the volume, in steps of 1% of its size. Absent until the member is part of a group.
    ///
    /// It is updated after a change of 5% of the size, or of 1% above 80%.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage_used: Option<Quantity>,

    /// Free space on the volume above the member's reserve, in the same steps. At 0 it accepts no more data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage_room: Option<Quantity>,
}

/// A member's role in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum MemberRole {
    /// The Raft leader, which orders all writes.
    Primary,
    /// A voting follower.
    Follower,
    /// A non-voting follower.
    Learner,
}

/// The KvRestore that Tenants and backups wait for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct InitialRestoreStatus {
    /// The name of the KvRestore.
    pub name: String,

    /// The reason for the wait, and its remedy.
    pub message: String,
}

/// The certificates of the peer and admin ports, and the token signing key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TrustStatus {
    /// The expiry of the certificate authority. It is replaced after two thirds of its lifetime.
    pub authority_expires_at: Time,

    /// The earliest expiry of the members' and the operator's certificates. They are renewed after a third of their lifetime.
    pub certificates_expire_at: Time,

    /// The step that a CA rotation is waiting for. Absent if none is running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rotation: Option<String>,

    /// The key that signs the tokens in Tenants' Secrets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "SigningKeyStatus")]
    pub signing_key: Option<SigningKeyStatus>,
}

/// The key that signs the tokens in Tenants' Secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SigningKeyStatus {
    /// The key id, as in the `kid` of a token's header.
    pub id: String,

    /// The step that a rotation of the key is waiting for. Absent if none is running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rotation: Option<String>,

    /// The end of `auth.keyOverlap`, when the previous key is dropped. Set only during the overlap.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_valid_until: Option<Time>,
}
