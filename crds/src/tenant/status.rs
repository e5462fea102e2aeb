//! The status of a Tenant.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{grant::GrantStatus, policy::Access};
use crate::quantity::Quantity;

/// The observed state of the tenant. It holds no values that change with traffic.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct TenantStatus {
    /// The generation of the spec that this status describes; -1 until the operator has seen the object.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// Ready, Accepted and CredentialsReady; Reconciling or Stalled while it is not Ready; QuotaPressure near or at a quota.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,

    /// The tenant's name in URLs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tenant_name: Option<String>,

    /// The KvCluster that holds the tenant, with its namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "ResolvedClusterRef")]
    pub cluster_ref: Option<ResolvedClusterRef>,

    /// The shard that the tenant is placed on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shard: Option<u32>,

    /// The tenant's URL inside the Kubernetes cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,

    /// The revision from which every member enforces this generation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub applied_revision: Option<u64>,

    /// The access stored in the cluster. The KvCluster's `maintenance.readOnly` and `tenancy.overrides` can make it stricter than the spec.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Access")]
    pub access: Option<Access>,

    /// The quota stored in the cluster, with defaults resolved.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "ResolvedQuota")]
    pub quota: Option<ResolvedQuota>,

    /// Each limit that the cluster stores, with its source and its ceiling. A tenant that is not created yet has only the ceilings.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub limits: Vec<LimitStatus>,

    /// The tenant's usage.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "TenantUsage")]
    pub usage: Option<TenantUsage>,

    /// The Secret that holds the tenant's name, endpoint and token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub credentials_secret: Option<String>,

    /// A hash of the KvCluster's `status.tls` as last written to the Secrets. A change of TLS waits for it. Absent without TLS.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls_hash: Option<String>,

    /// The token that was last written to the Secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "CredentialsStatus")]
    pub credentials: Option<CredentialsStatus>,

    /// The state of each grant.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub grants: Vec<GrantStatus>,

    /// The uid of an earlier Tenant of this namespace and name whose tokens stay valid. It is set after a restore, or after a deletion
    /// that left the Secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub predecessor_uid: Option<String>,
}

/// A tenant's quota, with defaults resolved.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ResolvedQuota {
    /// Bytes of keys, values and metadata.
    pub storage: Quantity,

    /// Number of keys.
    pub keys: u64,
}

/// One limit of a tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LimitStatus {
    /// The field of the spec, such as `quota.storage`. `access` is listed only while an override restricts it.
    pub name: String,

    /// The stored value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,

    /// The origin of the value. Earlier means that the members keep it from an earlier configuration, as during a pause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "LimitSource")]
    pub source: Option<LimitSource>,

    /// The highest value that this Tenant can get: its override, or else the cluster's ceiling.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ceiling: Option<String>,
}

/// The origin of a limit's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum LimitSource {
    /// The built-in default.
    BuiltIn,
    /// The KvCluster's `tenancy.defaults`.
    Default,
    /// The Tenant's spec.
    Tenant,
    /// The KvCluster's `tenancy.ceilings`.
    Ceiling,
    /// The KvCluster's `tenancy.overrides`.
    Override,
    /// An earlier configuration.
    Earlier,
}

impl From<kvfleet_policy::LimitSource> for LimitSource {
    fn from(source: kvfleet_policy::LimitSource) -> Self {
        match source {
            kvfleet_policy::LimitSource::BuiltIn => Self::BuiltIn,
            kvfleet_policy::LimitSource::Default => Self::Default,
            kvfleet_policy::LimitSource::Tenant => Self::Tenant,
            kvfleet_policy::LimitSource::Ceiling => Self::Ceiling,
            kvfleet_policy::LimitSource::Override => Self::Override,
        }
    }
}

/// The token in a tenant's Secret.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct CredentialsStatus {
    /// The token's generation. It rises with each rotation.
    pub generation: u64,

    /// The time the token was written. `credentials.rotateEvery` counts from here.
    pub written_at: Time,

    /// The time the previous token is revoked. Absent if only the current token is valid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_valid_until: Option<Time>,
}

/// The KvCluster that holds a tenant, with its namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ResolvedClusterRef {
    /// The KvCluster's name.
    pub name: String,

    /// The KvCluster's namespace.
    pub namespace: String,
}

/// A tenant's usage, in steps of 1% of the quota and updated at most every 30 seconds. The tenant's `/usage` has exact values.
///
/// Below 1%, a value is updated when it has doubled or halved. It is 0 only for a tenant without records.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TenantUsage {
    /// Bytes of keys, values and metadata, with three significant digits, such as `9.6Mi`.
    pub storage: Quantity,

    /// Number of keys.
    pub keys: u64,

    /// `storage` in percent of the quota.
    pub storage_percent: u32,
}
