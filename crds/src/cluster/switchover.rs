//! `spec.maintenance.switchover`: a request to transfer the leadership of a shard, and its status.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A request to transfer the leadership of one shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Switchover {
    /// The number of the shard, from 0 to 15. Default 0.
    #[serde(default)]
    #[schemars(range(max = 15))]
    pub shard: u32,

    /// The shard's current Raft term, from `status.shards[].term`. The request is refused in any other term.
    pub term: u64,

    /// The pod that becomes the primary. Default: any ready voter that is caught up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub to: Option<String>,
}

/// The status of a switchover request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SwitchoverStatus {
    /// The request being reported on.
    pub request: Switchover,

    /// Accepted, and then Completed or Refused, which are final.
    pub phase: SwitchoverPhase,

    /// Progress, the result, or the reason for the refusal.
    pub message: String,

    /// The time at which the operator first saw the request.
    pub requested_at: Time,

    /// The pod that was asked to give up leadership. Absent if none was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
}

/// The phase of a switchover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum SwitchoverPhase {
    /// The transfer is in progress.
    Accepted,
    /// The requested member is the primary.
    Completed,
    /// The request cannot be executed, or its transfer has failed. It is not tried again.
    Refused,
}
