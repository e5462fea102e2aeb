//! `spec.tenancy.placement` and `status.moves`: the shards that tenants are pinned to, and the moves between shards.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::rules;

/// The shard that a tenant must be on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Pin {
    /// The tenant's name in URLs. The tenant need not exist yet.
    #[schemars(length(max = 63), extend("x-kubernetes-validations" = rules::rule(
        "self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')",
        "tenancy.placement[].tenant must be a tenant's name in URLs, without a namespace: lower-case letters, digits and `-`",
    )))]
    pub tenant: String,

    /// The number of the shard, from 0 and below `shards`.
    pub shard: u32,
}

/// A move of a tenant to another shard.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MoveStatus {
    /// The id of the move in the shards' logs.
    pub id: String,

    /// The tenant's name in URLs.
    pub tenant: String,

    /// The source shard.
    pub from: u32,

    /// The target shard.
    pub to: u32,

    /// Pending, Copying, Switching (the tenant has left the source), Finishing (the target serves it) or Cancelling.
    pub phase: MovePhase,

    /// The bytes of keys, values and metadata when the move was listed.
    #[serde(default)]
    pub bytes: u64,

    /// The part of `bytes` that the target has.
    #[serde(default)]
    pub copied_bytes: u64,

    /// The cause in one word, such as `WritesTooFast`. Set only while the move is blocked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,

    /// The cause and its remedy. Set only while the move is blocked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

impl MoveStatus {
    /// The reason of a move whose source has lost the tenant, so that the copy on the target may be the only one.
    pub const SOURCE_LOST: &str = "SourceLost";

    /// Whether the move has begun or is about to, and can end without a decision by the user.
    pub fn is_active(&self) -> bool {
        let reason = self.reason.as_deref();
        reason.is_none_or(|reason| self.phase != MovePhase::Pending && reason != Self::SOURCE_LOST)
    }
}

/// The phase of a move.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum MovePhase {
    /// The move has not begun.
    #[default]
    Pending,
    /// The source serves the tenant, which is being copied or is queued for that.
    Copying,
    /// The tenant has left the source, and the target does not serve it yet.
    Switching,
    /// The target serves the tenant. The source keeps its copy for a minute.
    Finishing,
    /// The tenant stays on the source, and the target drops its copy.
    Cancelling,
}
