//! The wait of a new cluster for the KvRestore that `spec.initialRestore` names.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::KvCluster;

/// The KvRestore that Tenants and backups wait for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct InitialRestoreStatus {
    /// The name of the KvRestore.
    pub name: String,

    /// The reason for the wait, and its remedy.
    pub message: String,
}

impl KvCluster {
    /// Returns the name of the KvRestore that must complete before a Tenant is placed or a backup starts. A cluster that the operator has
    /// not seen yet counts as new.
    pub fn awaited_restore(&self) -> Option<&str> {
        let is_waiting = self
            .status
            .as_ref()
            .is_none_or(|status| status.shards.is_empty() || status.initial_restore.is_some());
        self.spec.initial_restore.as_deref().filter(|_| is_waiting)
    }
}
