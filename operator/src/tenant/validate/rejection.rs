//! Why a cluster does not take a tenant.

use kvfleet_crds::conditions::Reason;

/// For programs and for people.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TenantRejection {
    pub reason: Reason,
    /// For people: what is so, and what to do about it.
    pub message: String,
}
