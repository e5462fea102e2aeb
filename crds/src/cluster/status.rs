//! What the operator has observed of a cluster.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::rollout::{Rollout, WindowStatus};
use super::{rebuild::RebuildStatus, trust::TrustStatus};
use crate::quantity::Quantity;

/// What the operator has observed of the cluster. It holds no figure that moves with traffic.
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

    /// The identity of the cluster, a UUID made once. A member of another cluster is refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,

    /// How many member pods a shard has. Where shards differ, the number furthest from `spec.replicas`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicas: Option<i32>,

    /// How many member pods are ready, in the shard that has the fewest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ready_replicas: Option<i32>,

    /// Ready and wanted members of all shards together, for people: `2/3`.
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

    /// The certificates of the peer and admin ports.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trust: Option<TrustStatus>,

    /// The size of the smallest volume of the first shard. `storage.size` can be set back to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub volume_size: Option<Quantity>,

    /// Whether `maintenance.window` is open, and when it opens next. Absent without that field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub maintenance_window: Option<WindowStatus>,

    /// The shards, by index.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["index"]))]
    pub shards: Vec<ShardStatus>,

    /// How many tenants are placed on this cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tenants: Option<u32>,
}

/// One Raft group.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ShardStatus {
    /// The number of the shard, from 0.
    pub index: u32,

    /// How far the Raft group is: Pending, Intended (its members are chosen) or Formed. A group is formed only
    /// once, unless its data was in memory and all of it is lost.
    #[serde(default)]
    pub formation: Formation,

    /// The id of the member that forms the group: a decimal number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootstrap_id: Option<String>,

    /// What became of `spec.rebuild`. Absent without that field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebuild: Option<RebuildStatus>,

    /// The pod that leads the group. Absent while none is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primary: Option<String>,

    /// The Raft term that was last seen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub term: Option<u64>,

    /// The feature level of the group: what its members may use. It never falls.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub level: Option<u32>,

    /// The highest feature level that all members know. Absent unless a member knows more than `level`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub supported_level: Option<u32>,

    /// The image that most of the ready members run, or ran last. A cluster that names no image keeps it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,

    /// How many tenants are placed on it. Only in a cluster of several shards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenants: Option<u32>,

    /// The conditions of this shard alone. Only in a cluster of several shards.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,

    /// How many pods the StatefulSet has while the members run. A set that is scaled by hand is put back to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pods: Option<u32>,

    /// The highest value of `pods` so far; absent until it falls. `whenScaled` deletes no claim beyond it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub most_pods: Option<u32>,

    /// The last good pod template, and how far a rolling restart has come.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<Rollout>,

    /// The members, by pod.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["pod"]))]
    pub members: Vec<MemberStatus>,
}

impl ShardStatus {
    /// A shard of which nothing is known but how far its group has come.
    pub fn new(index: u32, formation: Formation) -> Self {
        ShardStatus {
            index,
            formation,
            ..ShardStatus::default()
        }
    }
}

/// How far a Raft group has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Formation {
    /// Its members are not chosen yet.
    #[default]
    Pending,
    /// Its members are chosen and recorded; one is being told to form the group.
    Intended,
    /// The group runs, and is not formed again while anything may be left of its data.
    Formed,
}

/// One member of a Raft group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MemberStatus {
    /// The pod it runs in.
    pub pod: String,

    /// Its id, made with its data: a decimal number. Absent until the member has answered.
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

    /// How much its volume holds, in steps of 1% of the volume's size. Absent until the member is part of a
    /// group.
    ///
    /// It is updated when it has changed by 5% of the size, or by 1% above 80%.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage_used: Option<Quantity>,

    /// How much is free on its volume above the member's reserve, in the same steps. At 0 it takes no more data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage_room: Option<Quantity>,
}

/// What a member does in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum MemberRole {
    /// It leads: writes pass through it.
    Primary,
    /// It follows, and votes.
    Follower,
    /// It follows, and does not vote.
    Learner,
}
