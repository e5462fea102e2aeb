//! `spec.rebuild`: a request to rebuild a group that has lost its quorum, and its status.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A request to rebuild one shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Rebuild {
    /// The shard that has lost its quorum. Default 0.
    #[serde(default)]
    pub shard: u32,

    /// The pods that still hold data. All must respond; the one with the most advanced log is kept.
    #[schemars(length(min = 1, max = 7), inner(length(min = 1, max = 63)))]
    pub survivors: Vec<String>,

    /// The value of `status.clusterId`. It confirms that writes which no survivor has will be lost.
    #[schemars(length(min = 1, max = 64))]
    pub acknowledge_data_loss: String,
}

/// The status of a rebuild request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RebuildStatus {
    /// The request being reported on.
    pub request: Rebuild,

    /// Accepted, Fencing, Rebuilding, Completed; or Refused or Ignored.
    pub phase: RebuildPhase,

    /// Progress, or the reason for none.
    pub message: String,

    /// The member that the group is rebuilt from. Absent until it is chosen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<RebuildSource>,
}

/// The member that a group is rebuilt from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RebuildSource {
    /// The pod name.
    pub pod: String,
    /// The member id in the old group, in decimal.
    pub id: String,
    /// The first Raft term of the new group.
    pub term: u64,
}

/// The phase of a rebuild.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum RebuildPhase {
    /// The request was made during a loss of quorum. Nothing has been changed yet.
    Accepted,
    /// The survivor is chosen, and the other members are being fenced off.
    Fencing,
    /// The survivor is being instructed to start the new group.
    Rebuilding,
    /// The new group is running.
    Completed,
    /// The request is invalid, or the group has a quorum. It is never executed.
    Refused,
    /// The request was in the manifest when the KvCluster was created. It is never executed.
    Ignored,
}
