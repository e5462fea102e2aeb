//! A tenant's limits, options and state.

use serde::{Deserialize, Serialize};

use super::consistency::DefaultConsistency;

/// Defaults and bounds of the tenant limits.
pub mod bounds {
    /// Default key length limit, in Unicode scalar values.
    pub const KEY_LENGTH_DEFAULT: u32 = 512;
    /// Maximum key length in UTF-8 bytes, unless the tenant's limit is higher.
    pub const KEY_LENGTH_MAX: u32 = 2_048;
    /// Highest key length limit.
    pub const LONG_KEY_LENGTH_MAX: u32 = 8_192;
    /// Returns the limit on the UTF-8 bytes of a key, for a limit on its scalar values.
    pub fn key_bytes(max_key_length: u32) -> u32 {
        max_key_length.clamp(KEY_LENGTH_MAX, LONG_KEY_LENGTH_MAX)
    }
    /// Default value size limit in bytes.
    pub const VALUE_SIZE_DEFAULT: u64 = 1 << 20;
    /// Maximum value size in bytes.
    pub const VALUE_SIZE_MAX: u64 = 8 << 20;
    /// Default limit on the metadata of a key, in bytes.
    pub const METADATA_SIZE_DEFAULT: u64 = 1 << 10;
    /// Maximum metadata of a key in bytes.
    pub const METADATA_SIZE_MAX: u64 = 8 << 10;
    /// Default storage quota in bytes.
    pub const QUOTA_STORAGE_DEFAULT: u64 = 1 << 30;
    /// Default key quota.
    pub const QUOTA_KEYS_DEFAULT: u64 = 1_000_000;
    /// Maximum number of elements in a list.
    pub const LIST_LENGTH_MAX: u64 = 100_000;
    /// Default limit on the elements in a list.
    pub const LIST_LENGTH_DEFAULT: u64 = 10_000;
    /// Default limit on the operations and conditions in a batch. Also the limit on the keys in a multi-key read.
    pub const BATCH_OPERATIONS: usize = 1_000;
    /// Maximum number of operations in a batch.
    pub const BATCH_OPERATIONS_MAX: usize = 10_000;
    /// Default limit on the total size of a batch's values, in bytes.
    pub const BATCH_BYTES: u64 = 4 << 20;
    /// Maximum total size of a batch's values in bytes.
    pub const BATCH_BYTES_MAX: u64 = 16 << 20;
    /// Default request rate, which equals the maximum.
    pub const REQUESTS_PER_SECOND: u64 = REQUESTS_MAX;
    /// Maximum requests per second, and maximum burst.
    pub const REQUESTS_MAX: u64 = 1_000_000;
    /// Default burst, in seconds of the request rate.
    pub const BURST_SECONDS: u64 = 2;
    /// Returns the default burst for a request rate.
    pub const fn burst(requests_per_second: u64) -> u64 {
        let burst = requests_per_second.saturating_mul(BURST_SECONDS);
        if burst < REQUESTS_MAX { burst } else { REQUESTS_MAX }
    }
    /// Lowest configurable limit on bytes per second.
    pub const BYTES_PER_SECOND_MIN: u64 = 1 << 10;
    /// Highest configurable limit on bytes per second.
    pub const BYTES_PER_SECOND_MAX: u64 = 1 << 40;
    /// Default limit on open change feeds per member.
    pub const FEEDS_DEFAULT: u64 = 100;
    /// Maximum number of open change feeds per member.
    pub const FEEDS_MAX: u64 = 1_000;
    /// Minimum TTL in milliseconds.
    pub const TTL_MIN_MS: u64 = 1_000;
    /// Maximum TTL in milliseconds: ten years of 365 days.
    pub const TTL_MAX_MS: u64 = 10 * 365 * 24 * 3_600_000;
}

/// A tenant's access mode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Access {
    /// Reads and writes are allowed.
    #[default]
    ReadWrite,
    /// Every write is rejected. Records still expire.
    ReadOnly,
    /// Every request is rejected.
    Suspended,
}

/// The policy for a write that would exceed the tenant's quota.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Eviction {
    /// Reject the write.
    #[default]
    Reject,
    /// Evict as many least recently used records as the write needs.
    LeastRecentlyUsed,
}

/// A tenant's request and bandwidth limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RateLimit {
    /// Average requests per second. A batch counts as one request.
    pub requests_per_second: u64,
    /// Number of requests allowed at once after an idle period.
    pub burst: u64,
    /// Body bytes per second, requests and responses combined. `None` means unlimited.
    pub bytes_per_second: Option<u64>,
}

impl RateLimit {
    /// The highest allowed limit, which is the default.
    pub const HIGHEST: RateLimit = RateLimit {
        requests_per_second: bounds::REQUESTS_MAX,
        burst: bounds::REQUESTS_MAX,
        bytes_per_second: None,
    };

    /// The limit of a stored tenant that has none. It was the default of release 0.2.0, which did not store it.
    pub const DEFAULT_0_2: RateLimit = RateLimit {
        requests_per_second: 1_000,
        burst: 2_000,
        bytes_per_second: None,
    };
}

impl Default for RateLimit {
    fn default() -> Self {
        RateLimit::HIGHEST
    }
}

fn default_list_length() -> u64 {
    bounds::LIST_LENGTH_DEFAULT
}

fn default_batch_size() -> u64 {
    bounds::BATCH_BYTES
}

fn default_batch_operations() -> u64 {
    bounds::BATCH_OPERATIONS as u64
}

fn default_feeds() -> u64 {
    bounds::FEEDS_DEFAULT
}

/// The limits that members enforce for one tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct TenantLimits {
    /// Storage quota in bytes, counting keys, values and metadata.
    pub quota_storage: u64,
    /// Maximum number of keys.
    pub quota_keys: u64,
    /// Maximum key length in Unicode scalar values.
    pub max_key_length: u32,
    /// Maximum value size in bytes.
    pub max_value_size: u64,
    /// Maximum metadata of a key in bytes.
    pub max_metadata_size: u64,
    /// TTL of a record that is written without one, in milliseconds. `None` means no expiry.
    pub ttl_default_ms: Option<u64>,
    /// Maximum TTL in milliseconds. `None` means unlimited, and allows records that never expire.
    pub ttl_max_ms: Option<u64>,
    /// The access mode.
    pub access: Access,
    /// Maximum number of elements in a list.
    #[serde(default = "default_list_length")]
    pub max_list_length: u64,
    /// Maximum total size of a batch's values in bytes.
    #[serde(default = "default_batch_size")]
    pub max_batch_size: u64,
    /// Maximum number of operations and conditions in a batch.
    #[serde(default = "default_batch_operations")]
    pub max_batch_operations: u64,
    /// The request and bandwidth limits.
    #[serde(default)]
    pub rate_limit: RateLimit,
    /// The policy for a write that would exceed the quota.
    #[serde(default)]
    pub eviction: Eviction,
    /// Maximum number of open change feeds per member.
    #[serde(default = "default_feeds")]
    pub max_feeds: u64,
}

impl TenantLimits {
    /// Returns the defaults of a cluster with the Redis port. An application cannot shorten the keys of its Redis library, or split its
    /// transactions. The port also raises `max_value_size`, but that needs [`TenantOptions::raised_value_size`].
    pub fn default_with_redis() -> Self {
        TenantLimits {
            max_key_length: bounds::LONG_KEY_LENGTH_MAX,
            max_batch_operations: bounds::BATCH_OPERATIONS_MAX as u64,
            ..TenantLimits::default()
        }
    }

    /// Whether the tenant is a cache, in which a write that would exceed the quota evicts other records.
    pub fn evicts(&self) -> bool {
        self.eviction == Eviction::LeastRecentlyUsed
    }
}

impl Default for TenantLimits {
    /// Returns the limits of a Tenant that sets no field.
    fn default() -> Self {
        TenantLimits {
            quota_storage: bounds::QUOTA_STORAGE_DEFAULT,
            quota_keys: bounds::QUOTA_KEYS_DEFAULT,
            max_key_length: bounds::KEY_LENGTH_DEFAULT,
            max_value_size: bounds::VALUE_SIZE_DEFAULT,
            max_metadata_size: bounds::METADATA_SIZE_DEFAULT,
            ttl_default_ms: None,
            ttl_max_ms: None,
            access: Access::ReadWrite,
            max_list_length: default_list_length(),
            max_batch_size: default_batch_size(),
            max_batch_operations: default_batch_operations(),
            rate_limit: RateLimit::default(),
            eviction: Eviction::Reject,
            max_feeds: default_feeds(),
        }
    }
}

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

/// The usage counters of one tenant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Used {
    /// Bytes of keys, values and metadata.
    pub storage: u64,
    /// Number of records, excluding expired ones.
    pub keys: u64,
}

/// The settings of a tenant that are not limits: the object `options` in requests, reports and backups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct TenantOptions {
    /// Whether `maxValueSize` is a default that the Redis port has raised. A hash, set or sorted set is then still paged above 1 MiB.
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
