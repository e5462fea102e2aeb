//! Quota, limits and expiry: what a Tenant asks for, and what a KvCluster gives and bounds.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{duration::Duration, quantity::Quantity, rules};

/// What applies to a tenant. All of it is optional.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TenantPolicy {
    /// How much a tenant may store.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub quota: TenantQuota,

    /// Limits of single records and batches.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub limits: TenantLimits,

    /// When records expire.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub ttl: TenantTtl,

    /// How much a tenant may send.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub rate_limit: TenantRateLimit,
}

/// How much a tenant may store.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TenantQuota {
    /// Bytes of keys, values and metadata together: a quantity such as `1Gi`. Default: the cluster's, or else 1Gi.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-kubernetes-validations" = rules::quantity("quota.storage", "0", "1Pi")))]
    pub storage: Option<Quantity>,

    /// Number of keys. Default: the cluster's, or else 1000000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 1_000_000_000_000_u64))]
    pub keys: Option<u64>,
}

/// Limits of single records and batches.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TenantLimits {
    /// The longest key in characters (Unicode scalar values), from 1 to 2048. Default: the cluster's, or else
    /// 512.
    ///
    /// A key is never longer than 2048 bytes of UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 2_048))]
    pub max_key_length: Option<u32>,

    /// The largest value in bytes, from 0 to 8Mi: a quantity such as `16Ki`. Default: the cluster's, or else 1Mi.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-kubernetes-validations" = rules::quantity("limits.maxValueSize", "0", "8Mi")))]
    pub max_value_size: Option<Quantity>,

    /// The most metadata of one record in bytes, names and values together, from 0 to 8Ki. Default: the
    /// cluster's, or else 1Ki.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-kubernetes-validations" = rules::quantity("limits.maxMetadataSize", "0", "8Ki")))]
    pub max_metadata_size: Option<Quantity>,

    /// The most elements of a list, from 1 to 100000. Their bytes are bounded by maxValueSize. Default: the cluster's, or else 10000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100_000))]
    pub max_list_length: Option<u64>,

    /// How many requests for changes (`GET /changes`) may be open at each member, from 1 to 1000. Default: the cluster's, or else 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000))]
    pub max_feeds: Option<u64>,

    /// The most bytes that the values of one batch may have together, from 0 to 16Mi: a quantity such as `8Mi`. Default: the
    /// cluster's, or else 4Mi.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-kubernetes-validations" = rules::quantity("limits.maxBatchSize", "0", "16Mi")))]
    pub max_batch_size: Option<Quantity>,

    /// The most operations of one batch, and conditions and operations of one transaction, from 1 to 10000. Default: the
    /// cluster's, or else 1000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 10_000))]
    pub max_batch_operations: Option<u64>,
}

/// How much a tenant may send. Above it, requests are answered with 429.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TenantRateLimit {
    /// Requests per second on average, through all members together, from 1 to 1000000. Default: the cluster's, or else 1000000.
    ///
    /// A batch counts as one. Reads with `consistency=any` or `bounded` count on each member by themselves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000))]
    pub requests_per_second: Option<u64>,

    /// How many requests may come at once after a pause, from 1 to 1000000. Default: the cluster's, or else twice requestsPerSecond, up to 1000000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000))]
    pub burst: Option<u64>,

    /// Bytes of request and answer bodies per second, both directions together, from 1Ki to 1Ti: a quantity such as `10Mi`.
    /// Default: the cluster's, or else no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-kubernetes-validations" = rules::quantity("rateLimit.bytesPerSecond", "1Ki", "1Ti")))]
    pub bytes_per_second: Option<Quantity>,
}

/// When records expire.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = rules::duration_order(
    "default",
    "max",
    "ttl.default must not be longer than ttl.max: lower the one or raise the other",
)))]
pub struct TenantTtl {
    /// How long a record lives if its write sets no expiry, from 1s to 87600h (ten years). Default: the
    /// cluster's, or else no expiry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Duration", extend("x-kubernetes-validations" = rules::duration("ttl.default", "1s", "87600h")))]
    pub default: Option<Duration>,

    /// The longest life that a write may ask for, from 1s to 87600h (ten years). Default: the cluster's, or
    /// else no limit.
    ///
    /// With it, every record expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Duration", extend("x-kubernetes-validations" = rules::duration("ttl.max", "1s", "87600h")))]
    pub max: Option<Duration>,
}
