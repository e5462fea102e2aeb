//! The wait of a new cluster for the KvRestore that `spec.initialRestore` names.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The KvRestore that Tenants and backups wait for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct InitialRestoreStatus {
    /// The name of the KvRestore.
    pub name: String,

    /// The reason for the wait, and its remedy.
    pub message: String,
}
