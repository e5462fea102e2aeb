//! Access, quota, limits, expiry, rate limits and weight. A Tenant requests them, and a KvCluster sets their defaults and ceilings.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{duration::Duration, quantity::Quantity, rules};

/// The requests that a tenant accepts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Access {
    /// Reads and writes.
    #[default]
    ReadWrite,
    /// Reads only. Records still expire.
    ReadOnly,
    /// No requests.
    Suspended,
}

/// Tenant settings. All fields are optional.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TenantPolicy {
    /// A tenant's storage quota.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub quota: TenantQuota,

    /// Per-record and per-batch limits.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub limits: TenantLimits,

    /// Record expiry.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub ttl: TenantTtl,

    /// A tenant's rate limits.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub rate_limit: TenantRateLimit,

    /// A tenant's share of contended capacity, from 1 to 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100), extend("x-kubernetes-validations" = weight_rules()))]
    pub weight: Option<u32>,
}

/// Repeats the schema's bounds, whose messages name only the bound that was violated.
pub(super) fn weight_rules() -> rules::Rules {
    rules::rule(
        "self >= 1 && self <= 100",
        "weight must be a whole number from 1 to 100; 1 is the smallest weight and the default",
    )
}

/// A tenant's storage quota.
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

/// Per-record and per-batch limits.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TenantLimits {
    /// The longest key in characters (Unicode scalar values), from 1 to 8192. Default: the cluster's, or else
    /// 512, or 8192 with the Redis port.
    ///
    /// A key has at most 2048 bytes of UTF-8, or as many as this limit if that is higher.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 8_192))]
    pub max_key_length: Option<u32>,

    /// The largest value in bytes, from 0 to 8Mi: a quantity such as `16Ki`. Default: the cluster's, or else
    /// 1Mi, or 8Mi with the Redis port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-kubernetes-validations" = rules::quantity("limits.maxValueSize", "0", "8Mi")))]
    pub max_value_size: Option<Quantity>,

    /// The maximum metadata bytes per record, counting names and values, from 0 to 8Ki. Default: the cluster's, or else 1Ki.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-kubernetes-validations" = rules::quantity("limits.maxMetadataSize", "0", "8Ki")))]
    pub max_metadata_size: Option<Quantity>,

    /// The maximum list length, from 1 to 100000. maxValueSize limits the total bytes. Default: the cluster's, or else 10000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100_000))]
    pub max_list_length: Option<u64>,

    /// The maximum number of open `GET /changes` requests per member, from 1 to 1000. Default: the cluster's, or else 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000))]
    pub max_feeds: Option<u64>,

    /// The maximum total size of the values in a batch, from 0 to 16Mi: a quantity such as `8Mi`. Default: the cluster's, or else 4Mi.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-kubernetes-validations" = rules::quantity("limits.maxBatchSize", "0", "16Mi")))]
    pub max_batch_size: Option<Quantity>,

    /// The maximum operations per batch, or conditions plus operations per transaction, from 1 to 10000. Default: the cluster's, or else
    /// 1000, or 10000 with the Redis port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 10_000))]
    pub max_batch_operations: Option<u64>,
}

/// A tenant's rate limits. Requests above them fail with 429.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TenantRateLimit {
    /// Average requests per second across all members, from 1 to 1000000. Default: the cluster's, or else 1000000.
    ///
    /// A batch counts as one. Reads with `consistency=any` or `bounded` are counted per member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000))]
    pub requests_per_second: Option<u64>,

    /// The maximum burst of requests after an idle period, from 1 to 1000000. Default: the cluster's, or else twice requestsPerSecond, up
    /// to 1000000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000))]
    pub burst: Option<u64>,

    /// Bytes of request and response bodies per second, combined, from 1Ki to 1Ti: a quantity such as `10Mi`. Default: the cluster's, or
    /// else no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-kubernetes-validations" = rules::quantity("rateLimit.bytesPerSecond", "1Ki", "1Ti")))]
    pub bytes_per_second: Option<Quantity>,
}

/// Record expiry.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = rules::duration_order(
    "default",
    "max",
    "ttl.default must not be longer than ttl.max: lower the one or raise the other",
)))]
pub struct TenantTtl {
    /// The TTL of a record whose write sets no expiry, from 1s to 87600h (ten years). Default: the cluster's, or else no expiry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Duration", extend("x-kubernetes-validations" = rules::duration("ttl.default", "1s", "87600h")))]
    pub default: Option<Duration>,

    /// The highest TTL that a write may set, from 1s to 87600h (ten years). Default: the cluster's, or else no limit.
    ///
    /// If set, every new or replaced record expires. Older records keep their expiry until you run `kubectl kv apply-max-ttl`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Duration", extend("x-kubernetes-validations" = rules::duration("ttl.max", "1s", "87600h")))]
    pub max: Option<Duration>,
}
