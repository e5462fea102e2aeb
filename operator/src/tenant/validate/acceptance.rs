//! The states of a Tenant's Accepted condition.

use super::rejection::TenantRejection;

/// Whether the cluster accepts the tenant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Acceptance {
    Accepted,
    Rejected(TenantRejection),
    /// The cluster is unavailable, for this reason.
    Unknown(String),
    /// The cluster is paused, so nothing is written to it.
    Paused,
    /// The cluster is below the floor, so the spec is not written to it. Holds the cause.
    StopRequired(String),
    /// The cluster's members are stopped on purpose.
    Hibernated,
    /// The tenant is not placed until this KvRestore has ended.
    Restoring(String),
    /// The tenant is not placed until this KvRestore has promoted it.
    Standby(String),
    /// A step failed with this error before acceptance was decided.
    Failed(String),
}

impl Acceptance {
    /// Whether the members keep enforcing what they store, while the spec and the Secrets wait.
    pub fn is_deferred(&self) -> bool {
        matches!(self, Acceptance::Paused | Acceptance::StopRequired(_))
    }
}
