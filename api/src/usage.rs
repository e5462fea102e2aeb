//! Response types of `GET /usage`.

use serde::{Deserialize, Serialize};

pub use crate::tenant::Used;
use crate::{
    tenant::{DefaultConsistency, TenantLimits},
    tolerant,
};

/// The usage of one resource, and its quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gauge {
    /// The amount in use.
    pub used: u64,
    /// The quota.
    pub provisioned: u64,
}

/// Storage that is retained in addition to the records and does not count toward the quota.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetainedBytes {
    /// Bytes in use.
    pub used: u64,
}

/// Response of `GET /api/v1/tenants/{tenant}/usage`: a tenant's usage and limits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// Storage in bytes.
    pub storage: Gauge,
    /// Number of records.
    pub keys: Gauge,
    /// The change history on the responding member.
    #[serde(default)]
    pub history: RetainedBytes,
    /// Tombstones of deleted records that had a client timestamp.
    #[serde(default)]
    pub tombstones: RetainedBytes,
    /// The tenant's limits.
    #[serde(deserialize_with = "tolerant::deserialize")]
    pub limits: TenantLimits,
    /// The consistency level of a read that names none.
    #[serde(default, deserialize_with = "tolerant::deserialize")]
    pub consistency: DefaultConsistency,
}
