//! The reason why a cluster rejects a tenant.

use kvfleet_api::{Code, tenant::TenantLimits};
use kvfleet_crds::conditions::Reason;

use crate::error::Error;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TenantRejection {
    pub reason: Reason,
    /// Human-readable description of the problem and its remedy.
    pub message: String,
}

/// Explains why 0.1.0 members reject a Tenant: it sets limits that later releases added.
///
/// Returns a rejection if `error` shows that the members do not support one of these limits.
pub fn unsupported_limits(error: &Error, limits: &TenantLimits) -> Option<TenantRejection> {
    let Error::Member { source, .. } = error else { return None };
    if source.code() != Some(Code::InvalidBody) || !source.to_string().contains("unknown field") {
        return None;
    }
    let defaults = TenantLimits::default();
    let newer = [
        ("limits.maxListLength", limits.max_list_length != defaults.max_list_length),
        ("limits.maxBatchSize", limits.max_batch_size != defaults.max_batch_size),
        (
            "limits.maxBatchOperations",
            limits.max_batch_operations != defaults.max_batch_operations,
        ),
        ("limits.maxFeeds", limits.max_feeds != defaults.max_feeds),
        ("rateLimit", limits.rate_limit != defaults.rate_limit),
        ("eviction", limits.eviction != defaults.eviction),
    ];
    let fields: Vec<&str> = newer.into_iter().filter(|(_, is_set)| *is_set).map(|(field, _)| field).collect();
    (!fields.is_empty()).then(|| TenantRejection {
        reason: Reason::INVALID_SPEC,
        message: format!(
            "the members run kvnode 0.1.0, which does not support {}: remove that from the Tenant and from the cluster's tenancy, or \
             upgrade the members",
            fields.join(", ")
        ),
    })
}
