//! The reason why a cluster rejects a tenant.

use kvfleet_crds::conditions::Reason;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TenantRejection {
    pub reason: Reason,
    /// Human-readable description of the problem and its remedy.
    pub message: String,
}
