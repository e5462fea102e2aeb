//! The data of deleted Tenants in status, and `spec.maintenance.purge`, which destroys it.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::quantity::Quantity;

/// The data of a tenant that no Tenant uses: its Tenant was deleted, or has not been applied since a restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RetainedTenant {
    /// The tenant's name in URLs.
    pub name: String,

    /// The namespace and name of its last Tenant, such as `shop/acme`.
    pub owner: String,

    /// The shard that holds the data.
    pub shard: u32,

    /// Bytes of keys, values and metadata, with three significant digits.
    pub storage: Quantity,

    /// The time at which the operator first listed the data.
    pub since: Time,

    /// Identifies the data in `maintenance.purge`. It changes when the data is adopted, restored or moved.
    pub id: String,
}

impl RetainedTenant {
    /// The maximum length of `status.retainedTenants`.
    pub const MAX_LISTED: usize = 100;
}

/// The retained data of one shard, including the tenants that `retainedTenants` omits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RetainedTotal {
    /// The number of tenants.
    pub tenants: u32,

    /// The sum of their sizes, with three significant digits.
    pub storage: Quantity,
}

/// A request to destroy the retained data of one tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Purge {
    /// The tenant's name in URLs.
    #[schemars(length(min = 1, max = 63))]
    pub tenant: String,

    /// The `id` of each entry with this name in `status.retainedTenants`.
    #[schemars(length(min = 1, max = 16), inner(length(max = 16)))]
    pub ids: Vec<String>,

    /// The time of the request. Change it to repeat a refused request.
    pub requested_at: Time,
}

/// The result of a purge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PurgeStatus {
    /// The request being reported on.
    pub request: Purge,

    /// The reason why the data was kept. Absent if the data is gone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<String>,
}
