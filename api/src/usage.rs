//! `GET /usage`.

use serde::{Deserialize, Serialize};

use crate::{tenant::TenantLimits, tolerant};

/// Counters of one tenant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Used {
    /// Bytes: keys, values and metadata.
    pub storage: u64,
    /// Records, those past their expiry not counted.
    pub keys: u64,
}

/// One figure against its quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gauge {
    /// In use.
    pub used: u64,
    /// Allowed.
    pub provisioned: u64,
}

/// What is kept beside the records, outside the quota.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetainedBytes {
    /// Bytes in use.
    pub used: u64,
}

/// The answer of `GET /api/v1/tenants/{tenant}/usage`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// Bytes.
    pub storage: Gauge,
    /// Records.
    pub keys: Gauge,
    /// Changes of records, for those who follow them, at the member that answers.
    #[serde(default)]
    pub history: RetainedBytes,
    /// Tombstones: what is left of deleted records with a client's timestamp.
    #[serde(default)]
    pub tombstones: RetainedBytes,
    /// What the tenant's configuration allows.
    #[serde(deserialize_with = "tolerant::deserialize")]
    pub limits: TenantLimits,
}
