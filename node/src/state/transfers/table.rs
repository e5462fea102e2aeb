//! The staged transfers of a shard, as rows and in memory.

use std::{collections::BTreeMap, sync::Arc};

use crate::state::{codec::numbered::message, tenants::TenantId};

/// Identifies a transfer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransferName {
    /// Chosen by the caller.
    pub id: String,
    /// The name of the target tenant.
    pub tenant: String,
}

message!(TransferName { 1 = id, 2 = tenant });

/// A transfer that accepts loads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StagedTransfer {
    pub name: TransferName,
    /// Shard time of the last stage or load, in Unix milliseconds.
    pub active_at_ms: u64,
}

message!(StagedTransfer { 1 = name, 2 = active_at_ms });

/// Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Transfers {
    /// By storage id.
    pub(crate) staged: Arc<BTreeMap<TenantId, StagedTransfer>>,
}
