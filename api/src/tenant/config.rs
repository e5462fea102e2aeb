//! A tenant's configuration, options and state.

use kvfleet_policy::{TenantLimits, bounds};
use serde::{Deserialize, Serialize};

use super::consistency::DefaultConsistency;

/// A tenant's identity, generations and limits. For the same `uid`, no generation may decrease (409 `conflict`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct TenantConfig {
    /// The Tenant object's uid, or `standalone` without Kubernetes.
    pub uid: String,
    /// `<namespace>/<name>` of the Tenant object. Only the same owner can adopt a released tenant.
    pub owner: String,
    /// The Tenant's generation.
    pub generation: u64,
    /// The generation of the KvCluster whose defaults and ceilings were applied.
    pub cluster_generation: u64,
    /// The credential generation that tokens carry; starts at 1.
    pub credential_generation: u64,
    /// Set during the overlap of a rotation: tokens of the previous generation are also accepted if they were issued at or after this time
    /// (Unix seconds).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_credential_issued_at: Option<u64>,
    /// The enforced limits.
    pub limits: TenantLimits,
}

impl TenantConfig {
    /// Whether a token with this generation and issue time is valid, given that the current generation was issued at `current_issued_at`.
    /// The time matters because generations may restart when a new object adopts a released tenant.
    pub fn accepts_token(&self, current_issued_at: u64, generation: u64, issued_at: u64) -> bool {
        let earliest = match self.credential_generation.checked_sub(generation) {
            Some(0) => Some(current_issued_at),
            Some(1) => self.previous_credential_issued_at,
            _ => None,
        };
        earliest.is_some_and(|earliest| issued_at >= earliest)
    }
}

/// Whether a tenant is served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TenantState {
    /// The tenant is served within its limits.
    Active,
    /// The Tenant object was deleted and the data is retained. Access is rejected until the same owner adopts the tenant again.
    Released,
}

/// The `mode` parameter of `DELETE /admin/tenants/{name}`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DeleteMode {
    /// Reject access, but retain the data.
    Release,
    /// Delete the data. It is invisible at once, and the sweep frees its space.
    Delete,
}

/// The settings of a tenant that are not limits: the object `options` in requests, reports and backups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct TenantOptions {
    /// Whether `maxValueSize` is a default that the Redis port has raised. A collection is then still scanned in parts above 1 MiB.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub raised_value_size: bool,
    /// The consistency level of a read that names none, on both ports.
    #[serde(skip_serializing_if = "DefaultConsistency::is_default")]
    pub consistency: DefaultConsistency,
}

impl TenantOptions {
    /// Returns the options of a tenant with these limits, if nobody has set its `maxValueSize`.
    pub fn for_default_value_size(limits: &TenantLimits) -> Self {
        TenantOptions {
            raised_value_size: limits.max_value_size > bounds::VALUE_SIZE_DEFAULT,
            ..TenantOptions::default()
        }
    }

    /// Whether every option has its default.
    pub fn is_default(&self) -> bool {
        *self == TenantOptions::default()
    }

    /// Returns `maxValueSize` as it would be without the higher default of the Redis port.
    pub fn base_value_size(&self, limits: &TenantLimits) -> u64 {
        if self.raised_value_size {
            return limits.max_value_size.min(bounds::VALUE_SIZE_DEFAULT);
        }
        limits.max_value_size
    }
}
