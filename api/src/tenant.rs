//! A tenant's configuration as it travels from the operator through the log to every member: everything resolved, nothing optional.

use serde::{Deserialize, Serialize};

use crate::tolerant;

/// Ceilings and defaults of `api.md`, Limits.
pub mod bounds {
    /// Default longest key, Unicode scalar values.
    pub const KEY_LENGTH_DEFAULT: u32 = 512;
    /// Ceiling of the key length in scalar values, and of its UTF-8 bytes.
    pub const KEY_LENGTH_MAX: u32 = 2_048;
    /// Default largest value, bytes.
    pub const VALUE_SIZE_DEFAULT: u64 = 1 << 20;
    /// Ceiling of the value size, bytes.
    pub const VALUE_SIZE_MAX: u64 = 8 << 20;
    /// Default metadata per key, bytes.
    pub const METADATA_SIZE_DEFAULT: u64 = 1 << 10;
    /// Ceiling of metadata per key, bytes.
    pub const METADATA_SIZE_MAX: u64 = 8 << 10;
    /// Default storage quota, bytes.
    pub const QUOTA_STORAGE_DEFAULT: u64 = 1 << 30;
    /// Default key quota.
    pub const QUOTA_KEYS_DEFAULT: u64 = 1_000_000;
    /// Ceiling of the elements of a list.
    pub const LIST_LENGTH_MAX: u64 = 100_000;
    /// Default of the elements of a list.
    pub const LIST_LENGTH_DEFAULT: u64 = 10_000;
    /// Operations and conditions of one batch.
    /// Default operations and conditions of one batch, and the keys of one read of several.
    pub const BATCH_OPERATIONS: usize = 1_000;
    /// Ceiling of the operations of one batch.
    pub const BATCH_OPERATIONS_MAX: usize = 10_000;
    /// Default bytes of all values of one batch.
    pub const BATCH_BYTES: u64 = 4 << 20;
    /// Ceiling of the bytes of all values of one batch.
    pub const BATCH_BYTES_MAX: u64 = 16 << 20;
    /// Default requests per second: the ceiling.
    pub const REQUESTS_PER_SECOND: u64 = REQUESTS_MAX;
    /// Ceiling of the requests per second, and of the burst.
    pub const REQUESTS_MAX: u64 = 1_000_000;
    /// How many seconds' requests may come at once, unless configured.
    pub const BURST_SECONDS: u64 = 2;
    /// The burst that goes with so many requests per second, unless configured.
    pub const fn burst(requests_per_second: u64) -> u64 {
        let burst = requests_per_second.saturating_mul(BURST_SECONDS);
        if burst < REQUESTS_MAX { burst } else { REQUESTS_MAX }
    }
    /// Least bytes per second, where they are limited.
    pub const BYTES_PER_SECOND_MIN: u64 = 1 << 10;
    /// Most bytes per second, where they are limited.
    pub const BYTES_PER_SECOND_MAX: u64 = 1 << 40;
    /// Default open feeds of changes, at each member.
    pub const FEEDS_DEFAULT: u64 = 100;
    /// Ceiling of open feeds.
    pub const FEEDS_MAX: u64 = 1_000;
    /// Shortest TTL, milliseconds.
    pub const TTL_MIN_MS: u64 = 1_000;
    /// Longest TTL, milliseconds: ten years of 365 days.
    pub const TTL_MAX_MS: u64 = 10 * 365 * 24 * 3_600_000;
}

/// Who may do what.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Access {
    /// Reads and writes.
    #[default]
    ReadWrite,
    /// Every write is refused; expiry goes on.
    ReadOnly,
    /// Everything is refused.
    Suspended,
}

/// What a write does that the tenant's quota has no room for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Eviction {
    /// It is refused.
    #[default]
    Reject,
    /// It removes the records that were used least recently, as many as it needs.
    LeastRecentlyUsed,
}

/// How much a tenant may send and be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RateLimit {
    /// Requests per second, on average. A batch is one.
    pub requests_per_second: u64,
    /// Requests at once, after a pause.
    pub burst: u64,
    /// Bytes of bodies per second, in both directions together; none = no limit.
    pub bytes_per_second: Option<u64>,
}

impl RateLimit {
    /// The highest allowed limit, which is the default.
    pub const HIGHEST: RateLimit = RateLimit {
        requests_per_second: bounds::REQUESTS_MAX,
        burst: bounds::REQUESTS_MAX,
        bytes_per_second: None,
    };

    /// The default of release 0.2.0. Its programs assume it for JSON without a rate limit, and all releases for a stored tenant without one.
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

/// What a member enforces for one tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct TenantLimits {
    /// Storage quota, bytes (what counts: `api.md`, Quota).
    pub quota_storage: u64,
    /// Key quota.
    pub quota_keys: u64,
    /// Longest key, Unicode scalar values.
    pub max_key_length: u32,
    /// Largest value, bytes.
    pub max_value_size: u64,
    /// Metadata per key, bytes.
    pub max_metadata_size: u64,
    /// TTL of a record that names none, milliseconds; none = never expires.
    pub ttl_default_ms: Option<u64>,
    /// Longest TTL, milliseconds; none = no ceiling, and "never" is allowed.
    pub ttl_max_ms: Option<u64>,
    /// Who may do what.
    pub access: Access,
    /// Elements of a list.
    #[serde(default = "default_list_length")]
    pub max_list_length: u64,
    /// All values of one batch, bytes.
    #[serde(default = "default_batch_size")]
    pub max_batch_size: u64,
    /// Operations and conditions of one batch.
    #[serde(default = "default_batch_operations")]
    pub max_batch_operations: u64,
    /// How much it may send.
    #[serde(default)]
    pub rate_limit: RateLimit,
    /// What a write above the quota does.
    #[serde(default)]
    pub eviction: Eviction,
    /// Feeds of changes that may be open at each member.
    #[serde(default = "default_feeds")]
    pub max_feeds: u64,
}

impl TenantLimits {
    /// Whether the tenant is a cache: a write above its quota makes room for itself.
    pub fn evicts(&self) -> bool {
        self.eviction == Eviction::LeastRecentlyUsed
    }
}

impl Default for TenantLimits {
    /// The defaults of `api.md`, Limits: what a Tenant without any field gets.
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

/// `PUT /admin/tenants/{name}`: the whole configuration. For the same `uid` no generation may go down (409 `conflict`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct TenantConfig {
    /// The Tenant object's uid; `standalone` where there is no Kubernetes.
    pub uid: String,
    /// `<namespace>/<name>` of the Tenant object: a released tenant is adopted again only by the same one.
    pub owner: String,
    /// The Tenant's generation.
    pub generation: u64,
    /// The KvCluster's generation (its defaults and ceilings took part).
    pub cluster_generation: u64,
    /// The credential generation that tokens carry; starts at 1.
    pub credential_generation: u64,
    /// While it is set, tokens of the generation before are accepted too, if they were issued at or after this (Unix seconds): the overlap
    /// of a rotation. Needs feature level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_credential_issued_at: Option<u64>,
    /// What is enforced.
    pub limits: TenantLimits,
}

impl TenantConfig {
    /// Whether a token of this generation and time of issue is in force, when the current generation came at `current_issued_at`. The time
    /// counts because a released tenant that a new object adopts may begin its generations again.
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
    /// Served as its limits say.
    Active,
    /// Its Tenant object is gone and the data is kept: access is refused until the same owner returns.
    Released,
}

/// `GET /admin/tenants/{name}`, the answer of a PUT, and an element of `GET /admin/tenants`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TenantStatus {
    /// The name in URLs.
    pub name: String,
    /// The tenant's id, never used again after it.
    pub id: u32,
    /// Served or released.
    #[serde(deserialize_with = "tolerant::deserialize")]
    pub state: TenantState,
    /// The revision that this configuration took: a member whose `appliedRevision` is at least this enforces it.
    pub revision: u64,
    /// The configuration in force.
    #[serde(deserialize_with = "tolerant::deserialize")]
    pub config: TenantConfig,
    /// Unix seconds of the stamp with which the current credential generation came: the token's `iat`.
    pub credential_issued_at: u64,
    /// What the tenant uses now.
    pub usage: crate::usage::Used,
}

/// `DELETE /admin/tenants/{name}?mode=`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DeleteMode {
    /// Refuse access, keep the data.
    Release,
    /// Destroy the data: invisible at once, its bytes are given back by the sweep.
    Delete,
}
